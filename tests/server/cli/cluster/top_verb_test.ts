import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Top } from "../../../../server/cli/support/responses.ts";
import { Caller, rootToken, until } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { isLongRun } from "../../../support/share.ts";
import { Gateway, prefix } from "../../api/etcd/gateway_client.ts";
import { message, textKey } from "../../api/kv_connect/kv_client.ts";
import { withNode, withStub } from "../harness.ts";

const orderCount = 2_000;
const scanCount = 100;
const setups: Readonly<Record<string, Record<string, string>>> = {
  "one thread": {},
  "HTTP workers and data threads": {
    shards: "2",
    httpWorkersAlways: "true",
    httpWorkers: "2",
    dataThreads: "2",
  },
};

for (const [setup, flags] of Object.entries(setups)) {
  Deno.test(`top finds the load, with ${setup}`, { ignore: !isLongRun }, async (test) => {
    await using nodes = new Nodes();
    const { root, etcdUrl } = await nodes.start({
      ...flags,
      logLevel: "error",
      etcdListen: "127.0.0.1:0",
    });
    const top = async (): Promise<Top> =>
      JSON.parse(await root.cli(["top", "--limit", "100", "-o", "json"]));
    /** A busy thread may report late. */
    const untilRow = (name: string, test: (row: Top["requests"][number]) => boolean) =>
      until(async () =>
        (await top()).requests.some((row) => `${row.operation} ${row.shape}` === name && test(row))
      );
    const application = async (name: string, prefix: string): Promise<Caller> => {
      const body = { name, rights: [{ prefix, can: "write" }] };
      return new Caller(root.url, (await root.http("POST /v1/admin/tokens", { body })).token);
    };
    await root.client((db) => times(orderCount, (at) => db.set(`order/${at}`, { state: at })));

    await test.step("of three applications, the one that scans without an index is first", async () => {
      const shop = await application("shop", "user/");
      const ingest = await application("ingest", "event/");
      const reports = await application("reports", "order/");
      await Promise.all([
        shop.client((db) => times(2_000, (at) => db.get(`user/${at}`))),
        ingest.client((db) => times(1_000, (at) => db.set(`event/${at}`, at))),
        reports.client(async (db) => {
          for (let at = 0; at < scanCount; at++) {
            await Array.fromAsync(db.list({ prefix: "order/" }, { where: [["state", "=", at]] }));
          }
        }),
      ]);
      await untilRow(
        "listKeys order/* where state=?",
        // The client repeats a read that takes long.
        ({ examined, advice }) => examined >= scanCount * orderCount && advice !== null,
      );
      await untilRow("runBatch user/* get", ({ token }) => token === "shop");
      await untilRow("runBatch event/* set", ({ token }) => token === "ingest");
      const { requests, tokens } = await top();
      deepEqual([tokens[0].token, requests[0].token], ["reports", "reports"]);
      const text = await root.cli(["top"]);
      match(text, /reports .* order\/\* where state=\?.*ankylo index create order\/ state\n/s);
      ok(!/reports|order/.test(await shop.cli(["top"])));
    });
    await test.step("the advice disappears once the index exists", async () => {
      await root.cli(["index", "create", "order/", "state"]);
      await untilRow("listKeys order/* where state=?", ({ advice }) => advice === null);
    });
    const authorization = `Bearer ${rootToken}`;
    await test.step("alternatives, substrings and positions leave no value in a shape", async () => {
      const where = '(nocase(a)*=secret or !b and c:"secret or x",2)';
      const rest = ["--where", "d*=secret", "--order", "e", "--after", '["secret","secret"]'];
      await root.cli(["list", "user/", "--where", where, ...rest]);
      await untilRow(
        "listKeys user/* where (nocase(a)*=? or !b and c:?) and d*=? order e",
        ({ calls }) => calls === 1,
      );
      ok(!JSON.stringify(await top()).includes("secret"));
    });
    await test.step("a stream counts to its end", async () => {
      const headers = { authorization, accept: "application/x-ndjson" };
      const { length } = await (await fetch(`${root.url}/v1/kv?prefix=order/`, { headers })).text();
      await untilRow(
        "listKeys order/*",
        ({ calls, examined, bytes }) => calls === 1 && examined === orderCount && bytes === length,
      );
    });
    await test.step("ranges of etcd and KV Connect count", async () => {
      await new Gateway(etcdUrl, rootToken).call("kv/range", prefix("order/"));
      await untilRow(
        "etcdRange order/* range",
        ({ examined, bytes }) => examined === orderCount && bytes > 50 * orderCount,
      );
      const cart = textKey("cart");
      await root.client((db) => times(50, (at) => db.set(cart + textKey(`${at}`), at)));
      const body = message([1, message([1, `${cart}\0`], [2, `${cart}\x7f`], [3, 100])]);
      await root.http("POST /v2/snapshot_read", { body, type: "application/x-protobuf" });
      await untilRow('readKv ["cart", *] range', ({ examined }) => examined === 50);
    });
    await test.step("all ports and threads record the client's address", async () => {
      deepEqual((await top()).addresses.map(({ address, share }) => [address, share]), [[
        "127.0.0.1",
        1,
      ]]);
    });
  });
}

Deno.test("top escapes control characters, and warns of missing members", async () => {
  const text = "a\x1b[2J\u202e";
  const totals = { cost: 1, share: 1, calls: 1, timeMs: 1, examined: 1, bytes: 1, refusals: 0 };
  const row = { ...totals, token: text, tokenId: "1", operation: "listKeys", shape: text };
  const slow = { time: "", node: "node1", requestId: "r1", status: 200, durationMs: 1_500 };
  const answer = {
    tokens: [row, row],
    requests: [{ ...row, advice: text }],
    slow: [{ ...slow, shape: text }],
    windowMs: 60_000,
    missingNodes: ["node2"],
  };
  await withStub(() => Response.json(answer), async (run, sent) => {
    const { stdout, stderr } = await run(["top", "--window", "1m", "--sort", "time"]);
    equal(sent[0].path, "/v1/top?limit=10&window=1m&sort=time");
    ok(!stdout.includes("\x1b") && !stdout.includes("\u202e"));
    match(stdout, /a\\u\{1b\}.* 1\.5s .* r1 /);
    match(stderr, /^warning: .*node2/);
    equal((await run(["top", "--sort", "size"])).exitCode, 2);
  });
});

function times(count: number, call: (at: number) => Promise<unknown>): Promise<unknown> {
  return Promise.all(Array.from({ length: count }, (_, at) => call(at)));
}

Deno.test("top ranks small edits of a large value above more edits of a small one", () =>
  withNode(async (run, { url }) => {
    const send = async (method: string, path: string, json: object): Promise<void> => {
      const headers = { "content-type": "application/json" };
      const response = await fetch(url + path, { method, headers, body: JSON.stringify(json) });
      equal(response.ok, true, await response.text());
    };
    await send("PUT", "/v1/kv/large/1", { text: "x".repeat(200_000) });
    await send("PUT", "/v1/kv/small/1", {});
    const edits = [{ op: "merge", key: "large/1", value: { at: 1 } }];
    await send("PATCH", "/v1/kv/large/1", { at: 0 });
    await send("POST", "/v1/batch", { operations: edits });
    await send("POST", "/v1/txn", { mutations: edits });
    for (let at = 0; at < 10; at++) await send("PATCH", "/v1/kv/small/1", { at });
    const { requests }: Top = JSON.parse((await run(["top", "--limit", "3", "-o", "json"])).stdout);
    deepEqual(
      requests.map((row) => `${row.operation} ${row.shape}`).sort(),
      ["patchKey large/*", "runBatch large/* merge", "runTransaction large/*"],
    );
  }));
