import { deepEqual, equal, match, ok } from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { gzipSync } from "node:zlib";
import { until } from "../../../bench/ankylo_node.ts";
import { isLongRun } from "../../../support/share.ts";
import { openKv } from "../../api/kv_connect/kv_client.ts";
import { withNode } from "../harness.ts";
import { launcherFlags } from "../../../support/command_process.ts";

Deno.test("import --verify compares the last record of each key, and writes nothing", () =>
  withNode(async (run) => {
    const stdin = 'key,value\na,1\nb,9007199254740993\nc,x\nd,x\ne,x\nf,"[1.0,\n2]"\na,2\n';
    const verify = () =>
      run(["import", "-", "--verify", "--last-wins", "--batch-size", "2", "-o", "json"], { stdin });
    await run(["import", "-", "--dry-run"], { stdin });
    equal(JSON.parse((await verify()).stdout).missing, 6);
    equal((await run(["list", "--count"])).stdout, "0\n");
    const imported = await run(["import", "-", "--last-wins"], { stdin, isTerminal: true });
    equal(imported.stdout, "imported 7 entries\n");
    match(imported.stderr, new RegExp(`${stdin.length} bytes`));
    equal((await verify()).exitCode, 0);
    await run(["put", "b", "9007199254740992", "-t", "application/json"]);
    await run(["del", "c"]);
    await run(["put", "d", "x", "-t", "text/html"]);
    await run(["put", "e", "x", "--ttl", "1h"]);
    const { stdout, stderr } = await verify();
    deepEqual(JSON.parse(stdout).first.map(({ key }: { key: string }) => key), [..."bcde"]);
    match(stderr, /verify_failed: .*1 missing, 3 different/);
  }));

Deno.test("import moves a file written by Deno KV to Deno.openKv(url)", () =>
  withNode(async (run, { url }, folder) => {
    const path = `${folder}/kv.sqlite3`;
    const contents = (kv: Deno.Kv) =>
      Array.fromAsync(kv.list({ prefix: [] }), ({ key, value }) => [key, value]);
    let expected: unknown;
    {
      using local = await Deno.openKv(path);
      const write = local.atomic()
        .set(["user", 1], { name: "Zoë", tags: new Set([1n]), born: new Date(0) })
        .set([2n ** 70n, true, Uint8Array.of(0, 255)], new Deno.KvU64(2n ** 63n))
        .set(["bytes"], new TextEncoder().encode("{}"))
        .set(["empty"], new Uint8Array())
        .set(["session"], "s", { expireIn: 30 * 86_400_000 })
        .enqueue("later", { delay: 60_000 });
      for (let index = 0; index < 260; index++) {
        write.set(["n", index], {
          index,
          at: new Date([8.64e15, -7e13, 253402300799999][index] ?? 0),
        });
      }
      await write.commit();
      expected = await contents(local);
      // The database is still open, so its rows are in the write-ahead log.
      match((await run(["import", path])).stderr, /Nothing was stored.*--ignore queue$/m);
      equal((await run(["list", "--count"])).stdout, "0\n");
      const { stdout, stderr } = await run(["import", path, "--ignore", "queue"]);
      equal(stdout, "imported 265 entries\n", stderr);
      match(stderr, /queue messages.*: 1\n/);
      match(stderr, /Date outside the years.*: 2\n/);
    }
    const verified = await run(["import", path, "--verify"]);
    equal(verified.exitCode, 1);
    match(verified.stderr, /verify_failed: .*--ignore queue$/m);
    equal((await run(["import", path, "--verify", "--ignore", "queue"])).exitCode, 0);
    match(
      (await run(["import", path, "--dry-run", "--resume", "026f"])).stdout,
      /import 3 entries/,
    );
    const { expiresAt } = JSON.parse((await run(["get", "\x02session\0", "-o", "json"])).stdout);
    ok(Math.abs(Date.parse(expiresAt) - Date.now() - 30 * 86_400_000) < 3_600_000);
    const database = new DatabaseSync(path);
    database.exec("PRAGMA busy_timeout = 5000");
    database.prepare("VACUUM INTO ?").run(`${path}.copy`);
    database.close();
    const stdin = new Uint8Array(gzipSync(await Deno.readFile(`${path}.copy`)));
    const line = ["import", "-", "--key-prefix", "db/shop/", "--ignore", "queue"];
    equal((await run(line, { stdin })).exitCode, 0);
    for (const address of [url, `${url}/db/shop`]) {
      using remote = await openKv(address);
      deepEqual(await contents(remote), expected);
    }
  }));

Deno.test("import restores every export format byte for byte", () =>
  withNode(async (run) => {
    const values = [
      "",
      " a ",
      "'=1",
      "=1+1",
      "-5",
      '"',
      '"a",""',
      "1.0",
      " [1] ",
      "\xf8\0",
      "\xef\xbb\xbfa",
      '"a\r\n"b',
      "a\rb",
    ];
    const stdin = values.flatMap((value) =>
      ["text/plain", "application/json", "+a/b;=c"].map((contentType, index) =>
        JSON.stringify({ keyBase64: btoa(value + index), valueBase64: btoa(value), contentType })
      )
    ).join("\n");
    const exported = async () =>
      (await run(["export"])).stdout.replaceAll(/"versionstamp":"\w+"/g, "");
    equal((await run(["import", "-"], { stdin })).exitCode, 0);
    const before = await exported();
    for (const format of ["csv", "json", "ndjson"]) {
      const { stdout } = await run(["export", "--format", format]);
      await run(["del", "--all", "--yes"]);
      const { exitCode, stderr } = await run(["import", "-"], { stdin: stdout });
      // Some of the values are invalid JSON on purpose.
      deepEqual([exitCode, stderr.replaceAll(/^.* not valid JSON.*\n/gm, "")], [0, ""]);
      deepEqual((await exported()).split("\n"), before.split("\n"));
    }
  }));

Deno.test(
  "an interrupted import drops its partial line and can resume",
  { ignore: !isLongRun },
  () =>
    withNode(async (run, { url }) => {
      const stdin = '{"key":"a","value":1}\n{"key":"b","value":2}\n';
      const main = import.meta.resolve("../../../../server/main.ts");
      await using child = new Deno.Command(Deno.execPath(), {
        args: [
          "run",
          launcherFlags,
          "-A",
          main,
          "import",
          "-",
          "--last-wins",
          "--batch-size",
          "1",
          "--url",
          url,
        ],
        stdin: "piped",
        stdout: "null",
        stderr: "piped",
      }).spawn();
      const writer = child.stdin.getWriter();
      await writer.write(new TextEncoder().encode(stdin.slice(0, -5)));
      await until("the first key", async () => (await run(["get", "a"])).exitCode === 0);
      child.kill("SIGINT");
      const { code, stderr } = await child.output();
      await writer.close();
      equal(code, 130);
      match(new TextDecoder().decode(stderr), /interrupted: .*--skip-lines 1$/m);
      equal(
        (await run(["import", "-", "--skip-lines", "1"], { stdin })).stdout,
        "imported 1 entries\n",
      );
      equal((await run(["import", "-", "--verify"], { stdin })).exitCode, 0);
    }),
);

Deno.test("an expired record replaces earlier records of its key, but not existing data", () =>
  withNode(async (run) => {
    await run(["put", "é\0kept", "x"]);
    const keys = Array.from({ length: 501 }, (_, index) => `é\0${index}`);
    const stdin = [
      ...keys.map((key) => ({ key, value: 1 })),
      ...[keys[0], keys[500], "é\0kept"].map((key) => ({
        key,
        value: 2,
        expiresAt: "2020-01-01T00:00:00Z",
      })),
    ].map((entry) => JSON.stringify(entry)).join("\n");
    match(
      (await run(["import", "-", "--batch-size", "200"], { stdin })).stdout,
      /deleted 2, skipped 3/,
    );
    equal((await run(["list", "--count"])).stdout, "500\n");
    equal((await run(["get", "é\0kept"])).exitCode, 0);
    const verified = await run(["import", "-", "--verify"], { stdin });
    equal(verified.exitCode, 0);
    match(verified.stdout, / 1 only in the cluster/);
    const scoped = await run(["import", "-", "--verify", "--key", "é\x0049{id}"], {
      stdin: '{"id":1}',
    });
    match(scoped.stdout, / 10 only in the cluster/);
  }));

Deno.test("import --verify compares expiry times", () =>
  withNode(async (run) => {
    const expiresAt = new Date(Date.now() + 7_200_000).toISOString();
    const stdin = JSON.stringify({ key: "a", value: "x", expiresAt });
    for (
      const [ttl, expected] of [
        ["1h", /s earlier/],
        ["2h", / 0 different/],
        ["3h", /s later/],
      ] as const
    ) {
      await run(["put", "a", "x", "-t", "text/plain", "--ttl", ttl]);
      match((await run(["import", "-", "--verify"], { stdin })).stdout, expected);
    }
  }));

Deno.test("an expired record replaces a record from before the resume position", () =>
  withNode(async (run) => {
    const expiresAt = "2020-01-01T00:00:00Z";
    const entries = [
      { key: "a", value: 1 },
      { key: "a", value: 2, expiresAt },
      { key: "b", value: 2, expiresAt },
    ];
    const inputs = [
      ["1", entries.map((entry) => JSON.stringify(entry)).join("\n")],
      ["1", JSON.stringify(entries)],
      ["2", `key,value,expiresAt\na,1,\na,2,${expiresAt}\nb,2,${expiresAt}\n`],
    ];
    await run(["put", "b", "kept"]);
    for (const [position, stdin] of inputs) {
      await run(["put", "a", "1"]);
      match(
        (await run(["import", "-", "--resume", position], { stdin })).stdout,
        /deleted 1, skipped 2/,
      );
      equal((await run(["list", "--count"])).stdout, "1\n");
    }
    equal((await run(["get", "b"])).exitCode, 0);
  }));

Deno.test("import names a Deno KV file that lacks its write-ahead log", () =>
  withNode(async (run, _server, folder) => {
    const path = `${folder}/kv.sqlite3`;
    using local = await Deno.openKv(path);
    await local.set(["a"], 1);
    const database = new DatabaseSync(path);
    database.exec("PRAGMA busy_timeout = 5000; PRAGMA wal_checkpoint");
    await local.set(["b"], 2);
    database.prepare("VACUUM INTO ?").run(`${folder}/whole`);
    database.close();
    const stdin = await Deno.readFile(path);
    await Deno.writeFile(`${folder}/copy`, stdin);
    await Deno.writeFile(`${path}.gz`, gzipSync(stdin));
    for (const name of ["-", `${folder}/copy`, `${path}.gz`]) {
      match((await run(["import", name], { stdin })).stderr, /write-ahead log/, name);
    }
    match(
      (await run(["import", `${path}.gz`, "--verify"])).stderr,
      /verify_failed: .*--ignore wal/,
    );
    for (const name of [path, `${folder}/whole`]) {
      const { stdout, stderr } = await run(["import", name]);
      deepEqual([stdout, stderr], ["imported 2 entries\n", ""]);
    }
  }));

Deno.test("import --dry-run rejects the records that the import rejects", () =>
  withNode(async (run) => {
    const stdin = [
      { key: "fits", value: "x".repeat(2_048) },
      { key: "large", value: "x".repeat(2_049) },
      { key: "", value: 1 },
      { key: "type", valueBase64: "", contentType: "no type" },
      { key: "padding", valueBase64: "YQ" },
      { key: "bits", valueBase64: "YR==" },
      { keyBase64: "YQ", value: 1 },
      { key: "ttl", value: 1, ttl: "0s" },
    ].map((entry) => JSON.stringify(entry)).join("\n");
    for (const flags of [["--dry-run"], ["--keep-going"]]) {
      const { exitCode, stderr } = await run(["import", "-", ...flags], { stdin });
      const lines = [...stderr.matchAll(/^line (\d)/gm)].map(([, line]) => line);
      deepEqual([exitCode, lines.sort().join("")], [1, "2345678"], stderr);
      match(stderr, /^line 2: value_too_large: .*2048/m);
    }
  }, { valueSizeMax: "2KiB" }));

Deno.test("import --ignore ttls shortens a TTL that exceeds the limit, and says so", () =>
  withNode(async (run) => {
    const stdin = '{"key":"a","value":1,"expiresAt":"9999-12-31T00:00:00Z"}';
    const { stdout, stderr } = await run(["import", "-", "--ignore", "ttls"], { stdin });
    equal(stdout, "imported 1 entries\n");
    match(stderr, /TTL was shortened.*: 1\n/);
    equal((await run(["import", "-", "--verify", "--ignore", "ttls"], { stdin })).exitCode, 0);
  }));

Deno.test("import --verify fails for a response that announces another page", () =>
  withNode(async (run) => {
    const load = (pages: readonly boolean[], ...flags: string[]) =>
      run(["import", "-", "--records", "data", "--key", "{id}", ...flags], {
        stdin: pages.map((more, id) => JSON.stringify({ data: [{ id }], has_more: more })).join(
          "\n",
        ),
      });
    equal((await load([true, false])).stderr, "");
    equal((await load([true, false], "--verify")).exitCode, 0);
    match((await load([true], "--verify")).stderr, /incomplete.*verify_failed: .*--ignore pages/s);
    equal((await load([true], "--verify", "--ignore", "pages")).exitCode, 0);
  }));

Deno.test("import reads several files as one source, and resumes among them", () =>
  withNode(async (run, _server, folder) => {
    const files = [`${folder}/a.csv`, `${folder}/b.ndjson`];
    await Deno.writeTextFile(files[0], "city\nGraz\nLinz\n");
    await Deno.writeTextFile(files[1], '{"city":"Bern"}\nno\n{"city":"Chur"}\n');
    const load = (...flags: string[]) => run(["import", ...files, "--key", "c/{#}", ...flags]);
    equal((await load("--resume", "2:2")).stdout, "imported 1 entries\n");
    equal(JSON.parse((await run(["get", "c/5"])).stdout).city, "Chur");
    const { stdout, stderr } = await load("--keep-going");
    equal(stdout, "imported 4 entries\n");
    match(stderr, /b\.ndjson: line 2: /);
    equal((await run(["list", "--count"])).stdout, "4\n");
    equal((await load("--resume", "3:1")).exitCode, 2);
  }));
