import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { ServerCalls } from "../../../../server/cli/support/server_calls.ts";
import { ImportSender } from "../../../../server/cli/import/sender.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { cli, withNode } from "../harness.ts";

Deno.test("import and export carry every key, value and media type exactly", async () => {
  await withNode(async (run, server, folder) => {
    const values: readonly (readonly [string, string])[] = [
      ["application/json", '{ "n": 1.0, "big": 12345678901234567890 }'],
      ["application/json", '{\r\n  "lines": [1,\n2]\r\n}\n'],
      ["application/json", "not json"],
      ["text/plain; charset=utf-8", 'ä\u0000\n"\\ \u2028 \ud83d\ude00'],
      ["text/plain; charset=latin1", "plain"],
      ["image/png", "\u0001\u0002"],
      ["application/octet-stream", ""],
    ];
    const put = async (key: string, type: string, body: string) => {
      const headers = { "content-type": type };
      const response = await fetch(`${server.url}/v1/kv/${key}`, { method: "PUT", headers, body });
      equal(response.status, 200);
      await response.body?.cancel();
    };
    for (const [index, [type, body]] of values.entries()) {
      if (body !== "not json") await put(`x/%FF%00${index}`, type, body);
      else {
        // Only an import can still store such a value of an earlier release.
        const entry = { keyBase64: btoa(`x/\xff\0${index}`), valueBase64: btoa(body) };
        await run(["import", "-"], { stdin: JSON.stringify({ ...entry, contentType: type }) });
      }
    }
    const file = `${folder}/out.ndjson`;
    equal((await run(["export", "--file", file])).exitCode, 0);
    const before = await run(["export"]);
    equal(await Deno.readTextFile(file), before.stdout);
    await run(["del", "--all", "--yes"]);
    equal((await run(["list", "--count"])).stdout, "0\n");
    const imported = await run(["import", file, "-o", "json"]);
    const { notes, ...counts } = JSON.parse(imported.stdout);
    deepEqual(counts, { imported: values.length, failed: 0, expired: 0 });
    match(JSON.stringify(notes), /^\{"[^"]*not valid JSON[^"]*":1\}$/);
    for (const [index, [type, body]] of values.entries()) {
      const response = await fetch(`${server.url}/v1/kv/x/%FF%00${index}`);
      deepEqual([response.headers.get("content-type"), await response.text()], [type, body]);
    }
    const withoutVersion = (text: string) => text.replaceAll(/"versionstamp":"\w+"/g, "");
    equal(withoutVersion((await run(["export"])).stdout), withoutVersion(before.stdout));
  });
});

Deno.test("import stores nothing from a source with an invalid record", () =>
  withNode(async (run) => {
    const [longKey, longValue] = ["é".repeat(1_025), "é".repeat(600_000)];
    const lines = [{ key: longKey, value: 1 }, { key: "b", value: longValue }].map((one) =>
      JSON.stringify(one)
    );
    for (const line of ["no json", ...lines]) {
      for (const flags of [[], ["--key", "{key}"]]) {
        const stdin = `{"key":"a","value":1}\n${line}\n`;
        const { exitCode, stderr } = await run(["import", "-", ...flags], { stdin });
        equal(exitCode, 1);
        match(stderr, /^line 2: .*Nothing was stored.*--keep-going/s);
      }
    }
    equal((await run(["list", "--count"])).stdout, "0\n");
  }));

Deno.test("import --keep-going names the lines that it could not write, and writes the others", async () => {
  await withNode(async (run) => {
    const stdin = [
      '{"key":"a","value":1}',
      "no json",
      `{"key":"${"k".repeat(2_049)}","value":1}`,
      '{"key":"b","value":2}',
    ].join("\n");
    const outcome = await run(["import", "-", "--keep-going"], { stdin });
    equal(outcome.exitCode, 1);
    match(outcome.stderr, /^line 2: /m);
    match(outcome.stderr, /^line 3: key_too_large: /m);
    match(outcome.stderr, /^ankylo: import_failed: [^\n]*2 of the lines$/m);
    equal((await run(["list", "--count"])).stdout, "2\n");
  });
});

Deno.test("import says from where to go on when the server is not there", async () => {
  const args = ["import", "-", "--url", "http://127.0.0.1:1", "--token", "t"];
  const stdin = `no json\n{"key":"a","value":1}`;
  const pausesMs: number[] = [];
  const { sleep } = SystemClock.prototype;
  using stack = new DisposableStack();
  stack.defer(() => void (SystemClock.prototype.sleep = sleep));
  SystemClock.prototype.sleep = (delayMs) => Promise.resolve(void pausesMs.push(delayMs));
  const outcome = await cli([...args, "--skip-lines", "1"], { stdin });
  const boundsMs = [100, 200, 400, 800, 1_600, 3_200, 5_000];
  // Jitter takes up to half off each delay.
  deepEqual(pausesMs.map((ms, at) => Math.floor(2 * ms / boundsMs[at])), boundsMs.map(() => 1));
  equal(outcome.exitCode, 1);
  match(outcome.stderr, /^ankylo: unreachable: [^\n]*--skip-lines 1$/m);
});

Deno.test("export and import keep the time that a value has left", async () => {
  await withNode(async (run, _server, folder) => {
    await run(["put", "a", "1", "--ttl", "1h"]);
    const { stdout } = await run(["export"]);
    const { expiresAt } = JSON.parse(stdout);
    const over = stdout.replace(expiresAt, "2020-01-01T00:00:00.000000Z");
    await Deno.writeTextFile(`${folder}/a.ndjson`, over + stdout.replace('"a"', '"b"'));
    await run(["del", "a"]);
    const { stdout: told } = await run(["import", `${folder}/a.ndjson`]);
    equal(told, "imported 1 entries, skipped 1 that had expired\n");
    equal((await run(["get", "a"])).exitCode, 1);
    const again = JSON.parse((await run(["get", "b", "-o", "json"])).stdout);
    // Kept to the millisecond, rounded up.
    equal(again.expiresAt >= expiresAt, true);
  });
});

class ImpatientClock extends SystemClock {
  readonly sleptMs: number[] = [];

  override sleep(delayMs: number): Promise<void> {
    this.sleptMs.push(delayMs);
    return Promise.resolve();
  }
}

interface Seen {
  readonly key: string | null;
  readonly operations: readonly { readonly key: string }[];
}

async function sendTo(answer: (seen: readonly Seen[]) => Response) {
  const seen: Seen[] = [];
  const server = Deno.serve({ port: 0, hostname: "127.0.0.1", onListen() {} }, async (request) => {
    if (request.url.endsWith("/livez")) return new Response("{}");
    const { operations } = await request.json();
    seen.push({ key: request.headers.get("idempotency-key"), operations });
    return answer(seen);
  });
  const url = `http://127.0.0.1:${server.addr.port}`;
  const clock = new ImpatientClock();
  const sender = new ImportSender(new ServerCalls({ url }), clock);
  try {
    const results = await sender.send(["a", "b", "c"].map((key) => ({ op: "set", key })));
    const failures = results.flatMap(({ status, code, detail }, index) =>
      status === 200 ? [] : { line: index + 1, reason: `${code}: ${detail}` }
    );
    return { failures, seen, sleptMs: clock.sleptMs };
  } finally {
    await server.shutdown();
  }
}

const passing = { status: 429, code: "overloaded", detail: "later" };
const lasting = { status: 413, code: "value_too_large", detail: "too large" };
const done = { status: 200, versionstamp: "0" };

Deno.test("ImportSender.send() repeats a refused request under the same Idempotency-Key", async () => {
  const { failures, seen } = await sendTo((all) =>
    all.length < 3
      ? Response.json(passing, { status: 429 })
      : Response.json({ results: [done, done, done] })
  );
  deepEqual(failures, []);
  equal(seen.length, 3);
  equal(new Set(seen.map(({ key }) => key)).size, 1);
});

Deno.test("ImportSender.send() sends again only what may still succeed", async () => {
  const { failures, seen } = await sendTo((all) =>
    Response.json({ results: all.length === 1 ? [done, passing, lasting] : [done] })
  );
  deepEqual(failures, [{ line: 3, reason: "value_too_large: too large" }]);
  deepEqual(seen[1].operations, [{ op: "set", key: "b" }]);
  equal(seen[0].key === seen[1].key, false);
});

Deno.test("ImportSender.send() finds the line for which a whole request is refused", async () => {
  const { failures, seen } = await sendTo((all) => {
    const operations = all.at(-1)?.operations ?? [];
    return operations.some(({ key }) => key === "b")
      ? Response.json({ code: "key_too_large", detail: "long" }, { status: 400 })
      : Response.json({ results: operations.map(() => done) });
  });
  deepEqual(failures, [{ line: 2, reason: "key_too_large: long" }]);
  deepEqual(seen.map(({ operations }) => operations.length), [3, 2, 1, 1, 1]);
});

Deno.test("ImportSender.send() gives up after a bounded number of attempts", async () => {
  let count = 0;
  await rejects(
    () =>
      sendTo((all) => (count = all.length, Response.json({ code: "no_leader" }, { status: 503 }))),
    { code: "no_leader" },
  );
  equal(count, 8);
});

Deno.test("ImportSender.send() outlasts a long overload, and honours Retry-After", async () => {
  const shed = { ...passing, retryAfter: 7 };
  const { failures, sleptMs } = await sendTo(({ length }) =>
    length <= 10
      ? Response.json(passing, { status: 429, headers: { "retry-after": "7" } })
      : Response.json({ results: Array(3).fill(length <= 20 ? shed : done) })
  );
  deepEqual(failures, []);
  equal(new Set(sleptMs).size, 20);
  deepEqual(sleptMs.filter((ms) => ms < 7_000 || ms > 12_000), []);
});
