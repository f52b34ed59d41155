import { equal, match, ok, throws } from "node:assert/strict";
import {
  ConfigError,
  type ConfigSources,
  formatBounds,
  formatValue,
  readConfig,
} from "../../../server/config/config.ts";
import { type ConfigField, environmentNameOf, flagOf } from "../../../server/config/field.ts";
import { configFields } from "../../../server/config/fields.ts";

/** Returns a text that fits a field and is not its default. */
function sample(field: ConfigField): string {
  if (field.choices !== undefined) {
    return field.choices.find((choice) => choice !== field.default) ?? "";
  }
  if (field.kind === "switch") return String(field.default !== true);
  if (field.kind === "address") return "127.0.0.1:9999";
  if (field.bounds !== undefined) {
    const [smallest, largest] = field.bounds;
    return formatValue(field, smallest + 16 <= largest ? smallest + 16 : smallest);
  }
  if (field.name === "partitionKey") return "segments=2";
  if (["archive", "follow"].includes(field.name)) return "file:///backup";
  if (field.name === "replaceCluster") return "any";
  if (field.name === "reinstateToken") return "a-1";
  if (field.name === "httpWorkers") return "2";
  if (field.name === "cluster") return "node1=h:1,node2=h:2";
  return ["advertise", "etcdAdvertise", "corsOrigin"].includes(field.name)
    ? "http://a:1"
    : "sample";
}

/** Returns the other fields without which one is refused. */
function togetherWith(name: string): readonly string[] {
  if (name === "etcdAdvertise") return ["etcdListen"];
  if (name === "etcdClientCa") return ["etcdListen", "tlsCert", "tlsKey"];
  if (name === "etcdDefaultToken") return ["etcdListen", "accessToken"];
  if (name === "jwtIssuersFile") return ["accessToken"];
  if (name === "previousClusterSecretFile") return ["clusterSecretFile"];
  if (name === "peerTlsMode") return ["peerTlsCert", "peerTlsKey", "peerTlsCa"];
  const groups = [["tlsCert", "tlsKey"], ["peerTlsCert", "peerTlsKey", "peerTlsCa"]];
  return groups.find((group) => group.includes(name))?.filter((other) => other !== name) ?? [];
}

function refusal(sources: ConfigSources): ConfigError {
  let found: unknown;
  throws(() => readConfig(sources), (error: unknown) => {
    found = error;
    return true;
  });
  ok(found instanceof ConfigError, String(found));
  equal(found.message.includes("\n"), false);
  return found;
}

for (const field of configFields) {
  Deno.test(`readConfig() takes ${field.name} from each source, the nearest first`, () => {
    const more = Object.fromEntries(
      togetherWith(field.name).map((
        name,
      ) => [name, name === "etcdListen" ? "127.0.0.1:0" : "other"]),
    );
    const text = sample(field);
    const file = { path: "a.json", text: JSON.stringify({ ...more, [field.name]: text }) };
    const environment = (name: string) => name === environmentNameOf(field) ? text : undefined;
    const fromFile = readConfig({ file });
    const fromEnvironment = readConfig({ flags: more, environment, file });
    const fromFlag = readConfig({ flags: { ...more, [field.name]: text }, environment, file });
    equal(fromFile.source(field.name), "file a.json");
    equal(fromEnvironment.source(field.name), `environment ${environmentNameOf(field)}`);
    equal(fromFlag.source(field.name), `flag ${flagOf(field)}`);
    equal(readConfig({}).source(field.name), "default");
    for (const config of [fromFile, fromEnvironment, fromFlag]) {
      const { value } = config.settings.find((setting) => setting.field === field) ?? {};
      if (field.isSecret) equal(formatValue(field, value), "***");
      else equal(formatValue(field, value), text);
    }
  });
}

for (const field of configFields.filter(({ bounds }) => bounds !== undefined)) {
  Deno.test(`readConfig() holds ${field.name} to its bounds`, () => {
    const [smallest, largest] = field.bounds ?? [0, 0];
    const unit = field.kind === "duration" ? "ms" : "";
    const read = (value: number) => readConfig({ flags: { [field.name]: `${value}${unit}` } });
    const isOdd = field.name === "logSegmentSize";
    const inner = isOdd ? 16 : 1;
    for (const value of [smallest, smallest + inner, largest - inner, largest]) {
      equal(read(value).number(field.name), value);
    }
    for (const value of [smallest - 1, largest + 1]) {
      const { message, code } = refusal({ flags: { [field.name]: `${value}${unit}` } });
      equal(code, "invalid_config");
      ok(message.includes(`Cannot use ${field.name}=`), message);
      ok(message.includes(`flag ${flagOf(field)}`), message);
      ok(message.includes(formatBounds(field)), message);
    }
  });
}

Deno.test("readConfig() refuses a field that nobody knows, by name and file", () => {
  const { message } = refusal({ file: { path: "a.json", text: '{"dataDirr":"x"}' } });
  match(message, /"dataDirr" \(file a\.json\)/);
});

Deno.test("readConfig() takes several values of a list, which commas divide", () => {
  const text = '{"archive":["file:///a","file:///b"]}';
  const config = readConfig({ file: { path: "a.json", text } });
  equal(config.text("archive"), "file:///a,file:///b");
});

const brokenFiles = ["{", "[]", "null", '"a"', "1"];
for (const text of brokenFiles) {
  Deno.test(`readConfig() refuses the file ${text}`, () => {
    match(refusal({ file: { path: "a.json", text } }).message, /^Cannot read file a\.json: /);
  });
}

const wrong = [
  { name: "retention", value: "10" },
  { name: "retention", value: 10 },
  { name: "retention", value: null },
  { name: "valueSizeMax", value: 1.5 },
  { name: "valueSizeMax", value: "1 000" },
  { name: "accessLog", value: "maybe" },
  { name: "dataDir", value: "" },
  { name: "name", value: "a b" },
  { name: "logLevel", value: "loud" },
  { name: "listen", value: "host" },
];
for (const { name, value } of wrong) {
  Deno.test(`readConfig() refuses ${name}=${JSON.stringify(value)} in a file`, () => {
    const file = { path: "a.json", text: JSON.stringify({ [name]: value }) };
    match(
      refusal({ file }).message,
      new RegExp(`^Cannot use ${name}=.*\\(file a\\.json\\): expected `),
    );
  });
}

Deno.test("readConfig() does not show a secret in its refusal", () => {
  equal(refusal({ flags: { accessToken: "geheim geheim" } }).message.includes("geheim"), false);
});

Deno.test("readConfig() demands token and cluster secret beyond loopback", () => {
  const listen = "0.0.0.0:4512";
  match(refusal({ flags: { listen } }).message, /access-token-file.* and --cluster-secret-file/);
  const withToken = refusal({ flags: { listen, accessToken: "t" } }).message;
  match(withToken, /non-loopback address requires --cluster-secret-file$/);
  const withSecret = refusal({ flags: { listen, clusterSecretFile: "s" } }).message;
  match(withSecret, /requires --access-token-file \(or --access-token\)$/);
  readConfig({ flags: { listen: "[::1]:1" } });
});

Deno.test("readConfig() demands TLS or plaintextTokens for each client port beyond loopback", () => {
  for (const name of ["listen", "etcdListen"]) {
    const flags = { [name]: "0.0.0.0:4512", accessToken: "t", clusterSecretFile: "s" };
    match(refusal({ flags }).message, new RegExp(`${name}=.*--tls-cert.*--plaintext-tokens`));
    readConfig({ flags: { ...flags, tlsCert: "c", tlsKey: "k" } });
    readConfig({ flags: { ...flags, plaintextTokens: true } });
    readConfig({ flags: { ...flags, [name]: "127.0.0.1:4512" } });
    match(
      refusal({ flags: { [name]: "0.0.0.0:4512", plaintextTokens: true } }).message,
      /requires/,
    );
  }
});

Deno.test("readConfig() demands them for peers beyond loopback too", () => {
  const peerListen = "0.0.0.0:4513";
  match(
    refusal({ flags: { peerListen } }).message,
    /peerListen=0\.0\.0\.0:4513.*access-token-file.* and --cluster-secret-file/,
  );
  readConfig({ flags: { peerListen, accessToken: "t", clusterSecretFile: "s" } });
});

Deno.test("readConfig() demands certificate, key and authority of peers together", () => {
  match(refusal({ flags: { peerTlsCert: "c" } }).message, /peerTlsKey is missing/);
  match(refusal({ flags: { peerTlsCa: "c" } }).message, /peerTlsCert is missing/);
});

Deno.test("readConfig() demands certificate and key together", () => {
  match(refusal({ flags: { tlsCert: "c" } }).message, /tlsKey is missing/);
  match(refusal({ flags: { tlsKey: "k" } }).message, /tlsCert is missing/);
});

Deno.test("readConfig() quotes nothing of a file that is not JSON: it may have a token", () => {
  for (
    const text of ['{"accessToken": geheim}', `{\n"name": "node1",\n"accessToken": 'geheim'\n}`]
  ) {
    const { message } = refusal({ file: { path: "a.json", text } });
    match(message, /^Cannot read file a.json: it is not JSON(; use straight double quotes)?$/);
  }
  const { message } = refusal({ file: { path: "a.json", text: '{\n"a": 1,\n}' } });
  match(message, /it is not JSON \(line 3 column 1\); remove the trailing comma$/);
});

Deno.test("formatValue() shows no password of a URL", () => {
  const [field] = configFields.filter(({ name }) => name === "archive");
  equal(formatValue(field, "s3://key:secret@bucket/a@b"), "s3://***@bucket/a@b");
});
