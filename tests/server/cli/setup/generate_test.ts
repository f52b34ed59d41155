import { deepEqual, equal, match, notEqual, ok, rejects } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { X509Certificate } from "node:crypto";
import { existsSync, rmSync } from "node:fs";
import { parseNodeAddress } from "../../../../server/cli/setup/addresses.ts";
import { certifiedHosts, createKey } from "../../../../server/cli/setup/certificates.ts";
import { generateCluster } from "../../../../server/cli/setup/generate.ts";
import { setUpLocalCluster } from "../../../../server/cli/setup/local_cluster.ts";
import { readNodes } from "../../../../server/cli/setup/node_settings.ts";
import { readClusterSetup } from "../../../../server/config/cluster_settings.ts";
import { readCredentials } from "../../../../server/config/credentials.ts";
import { findProgram, sh } from "../../../support/programs.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { cli } from "../harness.ts";
import { certificateIn, editSettings, filesIn, generate, settingsIn } from "./generated.ts";

const hosts = ["192.0.2.1", "db2.invalid", "[2001:db8::3]:5000"];
const founders = "node1=192.0.2.1:4513,node2=db2.invalid:4513,node3=[2001:db8::3]:5001";
const dayMs = 86_400_000;

/** Checks that a server accepts each node's files, and that the nodes share their secrets. */
function checkCluster(folder: string, names: readonly string[]): void {
  const nodes = readNodes(folder);
  deepEqual(nodes.map(({ name }) => name), names);
  const first = readCredentials(nodes[0].config);
  for (const { config, directory } of nodes) {
    readClusterSetup(config);
    const { tokens, clusterSecret, peerTls } = readCredentials(config);
    deepEqual([tokens, clusterSecret], [first.tokens, first.clusterSecret]);
    equal(peerTls?.ca, first.peerTls?.ca);
    ok(certificateIn(directory).verify(new X509Certificate(peerTls?.ca ?? "").publicKey));
  }
}

Deno.test("gen cluster writes private directories, and keeps the CA's key apart", () =>
  withFolder(async (folder) => {
    const archives = ["--archive", "s3://bucket/shop?keep=7d", "--archive", "/backup"];
    const { stdout } = await generate(folder, [...hosts, ...archives]);
    checkCluster(folder, ["node1", "node2", "node3"]);
    const { listen, advertise, cluster, archive } = settingsIn(`${folder}/node2`);
    deepEqual([listen, advertise, cluster], ["0.0.0.0:4512", "https://db2.invalid:4512", founders]);
    equal(archive, "s3://bucket/shop?keep=7d,file:///backup");
    const files = filesIn(folder);
    for (const [path, text] of Object.entries(files)) {
      equal((Deno.statSync(`${folder}/${path}`).mode ?? 0) & 0o077, 0, path);
      equal(text.includes(files["ca/ca.key"]), path === "ca/ca.key");
    }
    notEqual(files["node1/node.key"], files["node2/node.key"]);
    ok(!/[\da-f]{64}/.test(stdout), "no secret is printed");
  }));

Deno.test(
  "gen cluster issues certificates that pass OpenSSL's strict checks",
  { ignore: findProgram("openssl") === undefined },
  () =>
    withFolder(async (cwd) => {
      await generate(cwd, hosts);
      const names = ["ip 192.0.2.1", "hostname db2.invalid", "ip 2001:db8::3"];
      const verify = "openssl verify -x509_strict -check_ss_sig -auth_level 3 -CAfile ca.pem";
      for (const [index, name] of names.entries()) {
        for (const purpose of ["sslserver", "sslclient"]) {
          const line = `${verify} -purpose ${purpose} -verify_${name} node${index + 1}/node.pem`;
          match(await sh(line, { cwd }), /: OK/);
        }
      }
      await rejects(sh(`${verify} -verify_${names[0]} node2/node.pem`, { cwd }), /mismatch/);
    }),
);

Deno.test("parseNodeAddress() returns hosts as TLS clients compare them", () => {
  const cases = [
    ["DB1.Example.", "db1.example", 4512],
    ["bücher.example:443", "xn--bcher-kva.example", 443],
    ["FD00:0:0::01", "fd00::1", 4512],
    ["[fd00::4512]", "fd00::4512", 4512],
    ["[::1]:65534", "::1", 65534],
  ] as const;
  for (const [text, host, port] of cases) deepEqual(parseNodeAddress(text), { host, port });
});

Deno.test("gen cluster writes nothing for invalid arguments", () =>
  withFolder(async (folder) => {
    const invalidHosts = [
      ...["", "a,b", "a b", "3", "10.0.0", "10.0.0.256", "010.0.0.1", "0x7f", "10.0.0.0/24"],
      ...["0.0.0.0", "::", "fe80::1%eth0", "::ffff:10.0.0.1", "fd00::1:4512", "[a]", "[::1"],
      ...["a:0", "a:65535", "a:", ":4512", "a:http", "https://a", "me@a", "node1=a", "../a"],
      ...["*.example", "a_b", "a..b", "-a", "a-", "$(a)", "a".repeat(64)],
    ];
    const cases = [
      ...invalidHosts.map((host) => ["invalid_usage", "--", host]),
      ["invalid_usage"],
      ["invalid_usage", "a", "A.:4512"],
      ["invalid_usage", "fd00::1", "[fd00:0::1]"],
      ["invalid_usage", "localhost", "127.0.0.1"],
      ["invalid_usage", "a:5001", "a:5000"],
      ["invalid_usage", "a", "localhost"],
      ["invalid_usage", "a", "--dir", ""],
      ["invalid_usage", "a", "--san", "b:4500"],
      ["invalid_usage", "a", "--archive", "./backup"],
      ["invalid_usage", "a", "--archive", ""],
      ["invalid_config", "a", "--archive", "gs://bucket"],
      ["invalid_config", "a", "--archive", "s3://bucket?keep=long"],
      ["invalid_archive", "a", "--archive", "s3://id:key@bucket"],
      ["invalid_archive", "a", "--archive", "file://host/backup"],
      ["invalid_archive", "a", "--follow", "file://host/backup"],
      ["invalid_usage", "a", "--follow", "./backup"],
      ["invalid_usage", "a", "b", "c", "--zone", "x,y"],
      ["invalid_usage", "a", "b", "--zone", "x,"],
      ["invalid_config", "a", "--zone", "x y"],
      ...["retention", "retention=", "=1", "name=x", "access-token=x", "zone=x", "dataDir=data"]
        .map((setting) => ["invalid_usage", "a", "--set", setting]),
      ...["retension=1h", "retention=long", "etcdDefaultToken=x", "__proto__=x"]
        .map((setting) => ["invalid_config", "a", "--set", setting]),
      ["invalid_usage", "a", "--set", "archive=s3://a", "--archive", "s3://b"],
      ["invalid_usage", "a:5000", "a:6000", "--set", "dataDir=/data"],
      ["invalid_setup", "a", "--set", `encryptionKeyFile=${folder}/missing`],
      ["invalid_config", "a", "--set", `encryptionKeyFile=${import.meta.filename}`],
      ...["UNSET", "KEY=secret", "ANKYLO_ZONE"].map((
        name,
      ) => ["invalid_usage", "a", "--env", name]),
      ["invalid_setup", "a", "--primary", `${folder}/missing`],
    ];
    for (const [code, ...args] of cases) {
      const { stderr } = await cli(["gen", "cluster", "--dir", `${folder}/new`, ...args]);
      ok(stderr.startsWith(`ankylo: ${code}: `), `${args}: ${stderr}`);
      ok(!existsSync(`${folder}/new`));
    }
    Deno.writeTextFileSync(`${folder}/.gitignore`, "mine");
    match((await cli(["gen", "cluster", "--dir", folder, "a"])).stderr, /invalid_setup/);
    deepEqual(filesIn(folder), { ".gitignore": "mine" });
  }));

Deno.test("gen cluster renews only certificates, and keeps their names", () =>
  withFolder(async (folder) => {
    await generate(folder, hosts);
    editSettings(`${folder}/node3`, { advertise: "https://public.invalid" });
    await generate(folder, [hosts[2]]);
    editSettings(`${folder}/node3`, { advertise: undefined, memory_limit: "1GiB" });
    const before = filesIn(folder);
    const { stdout } = await generate(folder, ["[2001:DB8:0::3]:5000", "-o", "json"]);
    deepEqual(JSON.parse(stdout).nodes.map(({ result }: { result: string }) => result), [
      "unchanged",
      "unchanged",
      "renewed",
    ]);
    const after = filesIn(folder);
    deepEqual(Object.keys(after).filter((path) => after[path] !== before[path]), [
      "README.txt",
      "ca/node3.pem",
      "client.env",
      "node3/node.pem",
    ]);
    deepEqual(await certifiedHosts(after["node3/node.pem"]), [
      "2001:db8::3",
      "public.invalid",
      "localhost",
      "127.0.0.1",
    ]);
    rmSync(`${folder}/node1/node.key`);
    await generate(folder, hosts);
    checkCluster(folder, ["node1", "node2", "node3"]);
    rmSync(`${folder}/node1/tokens`);
    await generate(folder, [hosts[0]]);
    equal(filesIn(folder)["client.env"], after["client.env"]);
  }));

Deno.test("gen cluster renews expired certificates, but not beyond the end of the CA", () =>
  withFolder(async (directory) => {
    const request = { directory, addresses: [parseNodeAddress("a")] };
    const endDayAfter = async (day: number): Promise<number> => {
      await generateCluster(request, day * dayMs);
      return certificateIn(`${directory}/node1`).validToDate.getTime() / dayMs;
    };
    equal(await endDayAfter(20_000), 20_365);
    equal(await endDayAfter(21_000), 21_365);
    equal(await endDayAfter(23_600), 23_650);
    await rejects(endDayAfter(23_651), { code: "invalid_setup" });
  }));

Deno.test("gen cluster gives a new node the edited settings and their files", () =>
  withFolder(async (folder) => {
    await generate(folder, [hosts[0], "--archive", "/backup", "--san", "DB.invalid"]);
    const first = `${folder}/node1`;
    editSettings(first, { "encryption-key-file": "${configDir}/keys", ZONE: "a" });
    Deno.writeTextFileSync(`${first}/keys`, "k1");
    for (const [path, text] of Object.entries(filesIn(folder))) {
      const saved = Buffer.from(`\ufeff${text.replaceAll("\n", "\r\n")}`, "utf16le");
      Deno.writeFileSync(`${folder}/${path}`, saved);
    }
    const { stderr } = await generate(folder, [...hosts, "--archive", "file:///backup"]);
    match(stderr, /inherit zone.*"join": "db2.invalid:4513"/s);
    const { join, cluster, zone, archive, encryptionKeyFile } = settingsIn(`${folder}/node3`);
    deepEqual([join, cluster, zone], ["192.0.2.1:4513", undefined, undefined]);
    deepEqual([archive, encryptionKeyFile], ["file:///backup", "${configDir}/keys"]);
    const certified = await certifiedHosts(certificateIn(`${folder}/node2`).toString());
    deepEqual(certified, ["db2.invalid", "db.invalid", "localhost", "127.0.0.1"]);
    deepEqual(Deno.readFileSync(`${folder}/node3/keys`), Deno.readFileSync(`${first}/keys`));
    checkCluster(folder, ["node1", "node2", "node3"]);
  }));

Deno.test("gen cluster uses a CA that was replaced as the runbook describes", () =>
  withFolder(async (cwd) => {
    await generate(`${cwd}/old`, [hosts[0]]);
    await generate(`${cwd}/new`, ["localhost"]);
    await sh("cp new/ca/ca.key old/ca; cp new/ca.pem old", { cwd });
    await sh("cat new/ca.pem >> old/node1/ca.pem; rm old/node1/node.pem", { cwd });
    await generate(`${cwd}/old`, [hosts[0]]);
    equal(certificateIn(`${cwd}/old/node1`).issuer, certificateIn(`${cwd}/new/node1`).issuer);
  }));

Deno.test("the guide's commands create three nodes, add one and renew all", () =>
  withFolder(async (folder) => {
    const guide = Deno.readTextFileSync(new URL("../../../../docs/operations.md", import.meta.url));
    const results: unknown[] = [];
    for (const [, args] of guide.matchAll(/^ankylo gen cluster (.*)/gm)) {
      const { stdout } = await generate(folder, args.split(" "));
      results.push(stdout.match(/(created|renewed)$/gm)?.join(" "));
    }
    deepEqual(results, ["created created created", "created", "renewed renewed renewed renewed"]);
  }));

Deno.test("gen cluster does not reuse the name of a deleted node", () =>
  withFolder(async (folder) => {
    await generate(folder, hosts);
    await generate(folder, ["d"]);
    for (const name of ["node1", "node4"]) rmSync(`${folder}/${name}`, { recursive: true });
    await generate(folder, [hosts[0]]);
    checkCluster(folder, ["node2", "node3", "node5"]);
    equal(settingsIn(`${folder}/node5`).join, "db2.invalid:4513");
  }));

Deno.test("gen cluster completes a run that was interrupted at any write", () =>
  withFolder(async (folder) => {
    const nodes = ["node1", "node2", "node3"];
    const writes = [
      "ca",
      "ca.pem",
      ...nodes.flatMap((name) => [name, `ca/${name}.pem`]),
      "client.env",
    ];
    await generate(folder, hosts);
    for (const [index, interrupted] of writes.entries()) {
      for (const path of writes.slice(index + 1)) rmSync(`${folder}/${path}`, { recursive: true });
      const path = `${folder}/${interrupted}`;
      Deno.renameSync(path, path.replace(/[^/]+$/, ".$&.tmp"));
      const before = filesIn(folder);
      await generate(folder, hosts);
      checkCluster(folder, nodes);
      equal(settingsIn(`${folder}/node3`).cluster, founders);
      for (const [name, text] of Object.entries(filesIn(folder))) {
        ok(!name.includes(".tmp"), name);
        if (name in before && /(key|tokens|secret)$/.test(name)) equal(text, before[name], name);
      }
    }
  }));

Deno.test("concurrent runs of gen cluster create one cluster", () =>
  withFolder(async (folder) => {
    await Promise.all([generate(folder, hosts), generate(folder, hosts)]);
    checkCluster(folder, ["node1", "node2", "node3"]);
  }));

Deno.test("gen cluster changes nothing if a file is missing or does not fit", () =>
  withFolder(async (parent) => {
    const folder = `${parent}/ours`;
    await generate(folder, hosts);
    await generate(`${parent}/other`, [hosts[0]]);
    const [ours, other] = [filesIn(folder), filesIn(`${parent}/other`)];
    const refuses = async (expected: RegExp, flags: readonly string[] = []): Promise<void> => {
      const before = filesIn(folder);
      const { stderr } = await cli(["gen", "cluster", "--dir", folder, ...hosts, "d", ...flags]);
      match(stderr, expected);
      deepEqual(filesIn(folder), before);
    };
    const cases: readonly (readonly [code: string, path: string, text?: string])[] = [
      ["ca_key_missing", "ca/ca.key"],
      ["invalid_setup", "ca/ca.key", ""],
      ["invalid_setup", "ca/ca.key", createKey()],
      ["invalid_setup", "ca.pem"],
      ["invalid_setup", "node1/ca.pem", other["ca.pem"]],
      ["invalid_setup", "node1/secret"],
      ["invalid_setup", "node2/secret", other["node1/secret"]],
      ["invalid_setup", "node3/node.key", "damaged"],
      ["invalid_setup", "node3/node.pem", other["node1/node.pem"]],
      ["invalid_setup", "node3/ankylo.json"],
      ["invalid_setup", "node3/ankylo.json", ours["node3/ankylo.json"].replaceAll("node.", "own.")],
      ["invalid_config", "node3/ankylo.json", "{,}"],
      ["invalid_config", "node3/ankylo.json", '{"lisen":1}'],
    ];
    for (const [code, path, text] of cases) {
      if (text === undefined) rmSync(`${folder}/${path}`);
      else Deno.writeTextFileSync(`${folder}/${path}`, text);
      await refuses(new RegExp(`^ankylo: ${code}: .*${path}`));
      Deno.writeTextFileSync(`${folder}/${path}`, ours[path]);
    }
    await refuses(/invalid_usage: --archive/, ["--archive", "/backup"]);
    for (const { directory } of readNodes(folder)) rmSync(directory, { recursive: true });
    await refuses(/invalid_setup/);
  }));

Deno.test("a local secure cluster keeps its token, can grow, and refuses other ports", () =>
  withFolder(async (folder) => {
    await setUpLocalCluster(folder, [5000]);
    const tokens = filesIn(folder)["secure/node1/tokens"];
    const { configPaths } = await setUpLocalCluster(folder, [5000, 5010]);
    deepEqual(configPaths, [1, 2].map((number) => `${folder}/secure/node${number}/ankylo.json`));
    equal(filesIn(folder)["secure/node2/tokens"], tokens);
    await rejects(setUpLocalCluster(folder, [5010, 5020]), { code: "invalid_usage" });
  }));
