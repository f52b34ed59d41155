/**
 * Imports from a real Redis.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { Buffer } from "node:buffer";
import {
  connectRedis,
  type RedisConnection,
} from "../../../../server/cli/import/redis_connection.ts";
import { openRedisServer } from "../../../../server/cli/import/redis_server.ts";
import { certificates } from "../../../support/certificates.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { canUse, startListening } from "../../../support/installed_programs.ts";
import { isLongRun, numbersTo } from "../../../support/share.ts";
import { withNode } from "../harness.ts";
import { expectOutcome, password, sourceContext, stored, writeTlsFiles } from "./live_sources.ts";

const needsRedis = { ignore: !isLongRun || !canUse("redis-server", "openssl") };

async function startRedis(
  folder: string,
  ...flags: string[]
): Promise<AsyncDisposable & RedisConnection & { url: string }> {
  await using stack = new AsyncDisposableStack();
  const [port] = freePorts(1);
  const common = ["--bind", "127.0.0.1", "--port", `${port}`, "--dir", folder, "--save", ""];
  stack.use(await startListening(["redis-server", ...common, ...flags], port));
  const url = `redis://127.0.0.1:${port}`;
  const connection = await connectRedis(new URL(url), sourceContext());
  stack.defer(connection.close);
  return Object.assign(stack.move(), connection, { url });
}

Deno.test(
  "import redis:// previews, copies and verifies each type",
  needsRedis,
  () =>
    withNode(async (run, { url }, folder) => {
      await using redis = await startRedis(folder);
      const load = (...flags: string[]) => run(["import", redis.url, "--ignore", "ttls", ...flags]);
      const binary = Buffer.from([0xff, 0]);
      const many = numbersTo(3_000).map(String);
      const startMs = Date.now();
      for (
        const args of [
          ["MSET", "a[1]*", "Grüße", "a1", "", "count", "41", binary, binary],
          ["HSET", "hash", "zip", "007", "__proto__", "\ufeffx", "raw", binary],
          ["HSET", "pairs", binary, "x"],
          ["HSET", "wide", ...many.flatMap((text) => [`f${text}`, text])],
          ["RPUSH", "list", ...many, ...many],
          ["SADD", "set", ...many],
          ["EXPIRE", "set", "8640000"],
          ["ZADD", "scores", "10", "a", "0.1", "c", "0.1", "b", "-inf", "z"],
          ["MSET", "version", "1.10", "id", "1541815603606036481"],
          ["PEXPIRE", "a1", "9000000000000000"],
          ["XADD", "log", "*", "a", "b"],
        ]
      ) await redis.command(...args);
      await expectOutcome(load("--dry-run"), 1, /would import 12 /, /--ignore stream$/m);
      await expectOutcome(load(), 1, /"log"/, /Nothing was stored.*--ignore .*stream/);
      await expectOutcome(load("--verify"), 1, /12 missing/);
      await expectOutcome(load("--prefix", "a[1]*"), 0, /imported 1 /);
      equal((await stored(url, "a%5B1%5D*"))?.text, "Grüße");
      await expectOutcome(
        load("--max-record-size", "4KiB", "--ignore", "stream", "--keep-going"),
        1,
        /imported 9 /,
        /key list: .*4096/,
      );
      await expectOutcome(
        load("--ignore", "stream"),
        0,
        /imported 12 /,
        /sorted sets.*: 1/,
        /TTL was shortened.*: 1/,
        /JSON numbers.*: 1/,
        /stream: 1/,
        /"log"/,
        /base64: 2/,
      );
      deepEqual((await stored(url, "%FF%00"))?.bytes, [...binary]);
      for (
        const [key, value] of Object.entries({
          count: 41,
          scores: [["z", "-Infinity"], ["b", 0.1], ["c", 0.1], ["a", 10]].map((
            [member, score],
          ) => ({ member, score })),
          hash: { ["__proto__"]: "\ufeffx", raw: { base64: "/wA=" }, zip: "007" },
          pairs: [[{ base64: "/wA=" }, "x"]],
          wide: Object.fromEntries(many.toSorted().map((text) => [`f${text}`, text])),
          list: [...many, ...many],
          set: many.toSorted(),
        })
      ) {
        const found = await stored(url, key);
        deepEqual([found?.text, found?.type], [JSON.stringify(value), "application/json"], key);
      }
      const setAtMs = Number((await stored(url, "set"))?.expiresAtMs) - 8_640_000_000;
      ok(startMs - 1_000 <= setAtMs && setAtMs <= Date.now() + 1_000);
      for (const key of ["version", "id"]) equal((await stored(url, key))?.type, "text/plain");
      await expectOutcome(load("--verify"), 1, /0 missing/, /--ignore stream$/m);
      await expectOutcome(load("--verify", "--ignore", "stream"), 0, /compared 12 /);
      await redis.command("LPOP", "list");
      await redis.command("PERSIST", "set");
      await expectOutcome(load("--verify"), 1, /2 different/);
      await expectOutcome(load("--value-type", "text", "--ignore", "stream"), 0);
      equal((await stored(url, "count"))?.type, "text/plain");
      await redis.command("REPLICAOF", "127.0.0.1", `${freePorts(1)[0]}`);
      await expectOutcome(load("--verify", "--value-type", "text"), 1, /may be stale/);
      await expectOutcome(load("--follow"), 2, /only with etcd/);
    }),
);

Deno.test(
  "import redis:// resumes after a lost connection, in the same process only",
  needsRedis,
  () =>
    withNode(async (run, _server, folder) => {
      await using redis = await startRedis(folder);
      const keys = numbersTo(1_500).map(String);
      await redis.command("MSET", ...keys.flatMap((key) => [key, "x"]));
      const source = await openRedisServer(new URL(redis.url), sourceContext());
      const copied = new Set<string>();
      let resume = "";
      await rejects(async () => {
        for await (const { records, position } of source.chunks()) {
          for (const { key } of records) copied.add(String(key));
          if (position === undefined) continue;
          resume = position;
          await redis.command("CLIENT", "KILL", "TYPE", "normal");
        }
      }, { code: "source_unavailable" });
      await source.close();
      await expectOutcome(run(["import", redis.url, "--resume", resume]), 0, /imported \d{3} /);
      for (const line of (await run(["export"])).stdout.trim().split("\n")) {
        copied.add(JSON.parse(line).key);
      }
      deepEqual(copied, new Set(keys));
      await using other = await startRedis(folder);
      await expectOutcome(run(["import", other.url, "--resume", resume]), 2, /restarted/);
    }),
);

Deno.test(
  "import redis:// takes a database, a password, a read-only user and TLS",
  needsRedis,
  () =>
    withNode(async (run, _server, folder) => {
      const files = await writeTlsFiles(folder);
      const [tlsPort] = freePorts(1);
      await using redis = await startRedis(
        folder,
        ...["--tls-port", `${tlsPort}`, "--tls-ca-cert-file", `${folder}/ca`],
        ...["--tls-cert-file", `${folder}/cert`, "--tls-key-file", `${folder}/key`],
      );
      await redis.command("SELECT", "3");
      await redis.command("SET", "a", "x");
      await redis.command(
        "ACL",
        "SETUSER",
        "reader",
        "on",
        ">s3cret",
        "~*",
        "+@read",
        "+@connection",
      );
      await redis.command(
        "ACL",
        "SETUSER",
        "part",
        "on",
        ">s3cret",
        "~b*",
        "+@read",
        "+@connection",
      );
      await redis.command("CONFIG", "SET", "requirepass", password);
      const login = (text: string) => redis.url.replace("//", `//${text}@`);
      const owner = login(`:${encodeURIComponent(password)}`);
      const authority = Deno.readTextFileSync(`${folder}/ca`);
      Deno.writeTextFileSync(`${folder}/cr`, `# Authority\n${authority}`.replaceAll("\n", "\r"));
      Deno.writeTextFileSync(`${folder}/flat`, authority.replaceAll("\n", " "));
      const secure = `rediss://reader:s3cret@127.0.0.1:${tlsPort}/3`;
      for (
        const [url, code, pattern] of [
          [owner, 1, /database 3.*Nothing was stored.*--ignore databases/s],
          [`${owner}/3`, 0, /imported 1 /],
          [`${login(encodeURIComponent(password))}/3`, 0, /imported 1 /],
          [`${secure}?${files}`, 0, /imported 1 /],
          [secure, 1, /source_unavailable.*(certificate|issuer)/i],
          [secure.replace("rediss", "redis"), 1, /source_unavailable.*rediss:/],
          [`${secure}?${files.replace("windows+ca", "cr")}`, 0, /imported 1 /],
          [`${secure}?cacert=${folder}/flat`, 2, /cacert file .* PEM/],
          [`${secure}?cert=${folder}/cert&key=${folder}/cert`, 2, /key file .* PEM/],
          [`${secure.replace("rediss", "valkeys")}?${files}`, 0, /imported 1 /],
          [`${secure}?${files}&servername=other.test`, 1, /servername=NAME/],
          [`${login("part:s3cret")}/3`, 1, /source_denied.*--prefix/],
          [`${owner}/99`, 1, /out of range/],
          [redis.url, 1, /source_denied/],
          [login(":s3cret"), 1, /source_denied/],
        ] as const
      ) await expectOutcome(run(["import", url]), code, pattern);
      await expectOutcome(run(["import", owner, "--verify"]), 1, /--ignore databases/);
      await expectOutcome(run(["import", `${owner}/0`, "--verify"]), 0);
      const environment = { REDISCLI_AUTH: password };
      await expectOutcome(run(["import", `${redis.url}/3`], { environment }), 0, /imported 1 /);
    }),
);

Deno.test(
  "import rediss:// accepts a certificate for the name in servername",
  needsRedis,
  () =>
    withNode(async (run, _server, folder) => {
      for (const [name, text] of Object.entries(await certificates("source", "DNS:cache.test"))) {
        Deno.writeTextFileSync(`${folder}/${name}`, text);
      }
      const [port] = freePorts(1);
      await using redis = await startRedis(
        folder,
        ...["--tls-port", `${port}`, "--tls-auth-clients", "no"],
        ...["--tls-cert-file", `${folder}/cert`, "--tls-key-file", `${folder}/key`],
      );
      await redis.command("SET", "a", "x");
      const url = `rediss://127.0.0.1:${port}?cacert=${folder}/ca`;
      await expectOutcome(run(["import", url]), 1, /servername=NAME/);
      await expectOutcome(run(["import", `${url}&servername=cache.test`]), 0, /imported 1 /);
    }),
);

Deno.test(
  "import redis:// refuses cluster mode",
  needsRedis,
  () =>
    withNode(async (run, _server, folder) => {
      await using redis = await startRedis(
        folder,
        "--cluster-enabled",
        "yes",
        "--cluster-port",
        `${freePorts(1)[0]}`,
      );
      await redis.command("ACL", "SETUSER", "reader", "on", ">s3cret", "~*", "+@read");
      for (
        const url of [redis.url, `${redis.url}/1`, redis.url.replace("//", "//reader:s3cret@")]
      ) {
        await expectOutcome(run(["import", url]), 1, /source_unsupported.*cluster mode/);
      }
    }),
);

Deno.test(
  "import redis:// stores nothing if the cluster would refuse a value",
  needsRedis,
  () =>
    withNode(async (run, { url }, folder) => {
      await using redis = await startRedis(folder);
      await redis.command("MSET", "small", "1", "large", "x".repeat(2_049));
      await expectOutcome(run(["import", redis.url]), 1, /large: value_too_large.*Nothing was/s);
      equal(await stored(url, "small"), undefined);
      await expectOutcome(run(["import", redis.url, "--keep-going"]), 1, /imported 1 entries/);
    }, { valueSizeMax: "2KiB" }),
);
