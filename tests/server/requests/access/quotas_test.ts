import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { appConfig } from "../../../../server/requests/context/context.ts";
import { hashCount, type UsageQuestion } from "../../../../server/node/mod.ts";
import { mergeType } from "../../../../server/formats/forms.ts";
import { fewOf } from "../../../support/share.ts";
import { placedCluster, unplacedCluster } from "../../../sharding/router/placed_cluster.ts";
import { clientOf } from "../../../support/server/cluster_client.ts";
import { harness, idleNode, problem, usageReport } from "../../../support/server/harness.ts";
import { message, textKey } from "../../api/kv_connect/kv_client.ts";
import { grant } from "./made_tokens.ts";

const path = "/v1/admin/quotas";
const root = { authorization: "Bearer r" };
const half = hashCount / 2;

function json(body: object, headers: Record<string, string> = {}) {
  const type = { "content-type": "application/json" };
  return { body: JSON.stringify(body), headers: { ...type, ...headers } };
}

/** Returns an application whose shards tell the same size for each prefix. */
function measured(...shards: (readonly [start: number, end: number, sizeBytes: number])[]) {
  const told = { shards, roundCount: 0, releaseCount: 0, protocol: 20 };
  const quotaUsage = ({ startsRound }: UsageQuestion) => {
    if (startsRound) told.roundCount++;
    return Promise.resolve(
      told.shards.map(([start, end, sizeBytes]) =>
        usageReport(h.cluster.access.quotas.map(({ prefix }) => [prefix, sizeBytes, 0]), start, end)
      ),
    );
  };
  const prefixBytes = (prefixes: readonly string[]) =>
    Promise.resolve([{ start: 0, end: hashCount, sizesBytes: prefixes.map(() => 77) }]);
  const node = idleNode({
    quotaUsage,
    prefixBytes,
    protocol: () => told.protocol,
    releaseHistory: () => void told.releaseCount++,
  });
  const h = harness({ tokens: [{ name: "root", token: "r" }] }, node);
  const set = (prefix: string, bytes: unknown) =>
    h.send(
      "PUT",
      `${path}?${prefix === "" ? "all=true" : `prefix=${prefix}`}`,
      json({ bytes }, root),
    );
  const list = async (headers = root) =>
    (await (await h.send("GET", path, { headers })).json()).quotas;
  const put = (key: string) => h.send("PUT", `/v1/kv/${key}`, { body: "1", headers: root });
  return { ...h, told, set, list, put };
}

Deno.test("Quotas refuses what adds to a full prefix, and lets deletes, reads and workers go on", async () => {
  const h = measured([0, hashCount, 2_000]);
  const { versionstamp } = await (await h.put("a/b/1")).json();
  const send = (method: string, path: string) => h.send(method, path, { headers: root });
  await send("POST", "/v1/queue/a%2Fq");
  await h.set("a/b/", "1MiB");
  await h.set("db/", 0);
  deepEqual(
    await (await h.set("a/", "1KiB")).json(),
    {
      prefix: "a/",
      kind: "prefix",
      bytes: 1_024,
      used: 2_000,
      live: 2_000,
      retained: 0,
      exceeded: true,
    },
  );
  const { prefix, limit, detail } = await problem(await h.put("a/b/2"), 507, "quota_exceeded");
  deepEqual([prefix, limit], ["a/", 1_024]);
  match(String(detail), /2000 bytes live.*delete keys/);
  const mutations = [{ op: "set", key: "b", value: 1 }, { op: "add", key: "a/n", value: 1 }];
  const mutation = message([1, textKey("a")], [2, message([1, "x"], [2, 3])], [3, 1]);
  const refused = [
    await h.post("/v1/txn", { mutations }, root),
    await h.post("/v1/history/a/b/1", { revertTo: versionstamp }, root),
    await h.send("PATCH", "/v1/kv/a/b/1", json({}, { ...root, "content-type": mergeType })),
    await h.post("/v1/txn", { mutations: [{ ...mutations[1], field: "n" }] }, root),
    await send("PUT", "/v1/kv/a/b/1?keep_ttl"),
    await send("POST", "/v1/queue/a%2Fq"),
    await h.send("POST", "/db/x/v2/atomic_write", { body: message([2, mutation]), headers: root }),
  ];
  deepEqual(refused.map(({ status }) => status), refused.map(() => 507));
  equal((await send("GET", "/v1/kv/b")).status, 404);
  const taken = await (await send("POST", "/v1/queue/a/q/take")).json();
  const kept = await (await send("PUT", `/v1/queue/a/q/${taken.id}`)).json();
  const taking = [
    await send("DELETE", `/v1/queue/a/q/${kept.id}`),
    await send("GET", "/v1/kv/a/b/1"),
    await h.post("/v1/txn", { mutations: [mutations[0], { op: "delete", key: "a/x" }] }, root),
    await send("DELETE", "/v1/kv/a/b/1"),
    await send("DELETE", "/v1/kv?prefix=a/"),
    await h.put("ab"),
  ];
  deepEqual(taking.map(({ status }) => status), [200, 200, 200, 200, 200, 200]);
  match(await (await send("GET", "/metrics")).text(), /^ankylo_quotas_exceeded 2$/m);
  h.closing.abort();
});

Deno.test("Quotas lets workers drain any backlog, but not fill the disk by moving items", async () => {
  const backlogBytes = 1e10;
  const h = measured([0, half, 10]);
  const send = (method: string, path: string) => h.send(method, path, { headers: root });
  const measure = async (sizeBytes: number) => {
    h.told.shards = [[0, half, 10], [half, hashCount, sizeBytes - 10]];
    h.clock.advance(10_000);
    await h.list();
  };
  for (const _ of "12") await send("POST", "/v1/queue/a%2Fq");
  // At first, only one shard answers.
  await h.set("a/", 1);
  await measure(backlogBytes);
  await measure(4 * backlogBytes + 64 * 1_048_576);
  const { id } = await (await send("POST", "/v1/queue/a/q/take?for=1h")).json();
  await measure(4 * backlogBytes + 64 * 1_048_576 + 1);
  await problem(await send("PUT", `/v1/queue/a/q/${id}`), 507, "quota_exceeded");
  await problem(await send("POST", "/v1/queue/a/q/take"), 507, "quota_exceeded");
  equal((await (await send("DELETE", `/v1/queue/a/q/${id}`)).json()).deleted, true);
  h.closing.abort();
});

Deno.test("Quotas lets a holder renew its lock after moves have stopped, up to a bound", async () => {
  const h = measured([0, hashCount, 100]);
  const write = (headers: Record<string, string>, body = "held") =>
    h.send("PUT", "/v1/kv/a/lock?ttl=1h", { body, headers: { ...root, ...headers } });
  let { versionstamp } = await (await write({})).json();
  await h.set("a/", 1);
  await problem(await write({}), 507, "quota_exceeded");
  await problem(
    await write({ "if-match": versionstamp }, "x".repeat(5_000)),
    507,
    "quota_exceeded",
  );
  for (const [sizeBytes, status] of [[100, 200], [1e9, 200], [2e9, 507]]) {
    h.told.shards = [[0, hashCount, sizeBytes]];
    h.clock.advance(10_000);
    await h.list();
    const response = await write({ "if-match": versionstamp });
    equal(response.status, status, `at ${sizeBytes} bytes`);
    ({ versionstamp } = await response.json());
  }
  h.closing.abort();
});

Deno.test("Quotas looks every 10 s, keeps the figure of a silent shard, and rests without quotas", async () => {
  const h = measured([0, half, 100]);
  const usedAfter = async (ms: number) => {
    h.clock.advance(ms);
    return (await h.list())[0]?.used;
  };
  deepEqual([await usedAfter(60_000), h.told.roundCount], [undefined, 0]);
  await h.set("", 150);
  h.told.shards = [[0, half, 100], [half, hashCount, 60]];
  // One shard has not answered yet.
  deepEqual([await usedAfter(1_000), (await h.put("a")).status], [160, 507]);
  h.told.shards = [[0, half, 90]];
  const putAfter = async (ms: number) => {
    h.clock.advance(ms);
    await h.send("GET", "/metrics", { headers: root });
    return (await h.put("a")).status;
  };
  deepEqual([await putAfter(9_000), await putAfter(1_000), await usedAfter(0)], [507, 200, 150]);
  equal((await h.put("a")).status, 200);
  h.told.shards = [[0, hashCount, 170]];
  equal(await usedAfter(10_000), 170);
  for (const deleted of [true, false]) {
    deepEqual(await (await h.send("DELETE", `${path}?all=true`, { headers: root })).json(), {
      deleted,
    });
  }
  await h.list();
  const { roundCount: count } = h.told;
  deepEqual([(await h.put("a")).status, await usedAfter(60_000)], [200, undefined]);
  equal(h.told.roundCount, count);
});

Deno.test("Quotas: a tenant sees its own and sets none, and wrong ones are refused", async () => {
  const h = measured([0, hashCount, 1]);
  for (const prefix of ["", "a/", "a/%FF", "b/"]) await h.set(prefix, 5);
  const tenant = await grant(h.cluster, { name: "shop" }, { "a/": "admin" });
  const figures = { kind: "prefix", bytes: 5, used: 1, live: 1, retained: 0, exceeded: false };
  deepEqual(await h.list(tenant), [
    { prefix: "a/", ...figures },
    { prefixBase64: "YS//", ...figures },
  ]);
  for (const method of ["PUT", "DELETE"]) {
    await problem(
      await h.send(method, `${path}?prefix=a/`, json({ bytes: 9 }, tenant)),
      403,
      "forbidden",
    );
  }
  for (const bytes of ["much", -1, 0.5, undefined]) {
    equal((await problem(await h.set("c", bytes), 400, "invalid_request")).field, "bytes");
  }
  await problem(await h.set("c".repeat(257), 1), 400, "invalid_request");
  await problem(await h.send("PUT", path, json({ bytes: 1 }, root)), 400, "invalid_request");
  await problem(await h.set("t/*/*/", 1), 400, "invalid_request");
  for (let count = 0; count < 64; count++) await h.set(`p${count}/*/`, 1);
  equal((await problem(await h.set("t/*/", 1), 400, "invalid_request")).limit, 64);
  const more = Array.from(
    { length: 20_000 - 4 },
    (_, at) => ({ prefix: `z${100_000 + at}`, sizeBytesMax: 1 }),
  );
  Object.assign(h.cluster, {
    access: { ...h.cluster.access, quotas: [...h.cluster.access.quotas, ...more] },
  });
  equal((await problem(await h.set("c", 1), 400, "invalid_request")).limit, 20_000);
  equal((await h.set("a/", 6)).status, 200);
  h.closing.abort();
});

Deno.test("Quotas counts stored bytes, and takes no pattern, before protocol 20", async () => {
  const h = measured([0, hashCount, 1]);
  h.told.protocol = 19;
  equal((await (await h.set("a/", 76)).json()).used, 77);
  equal(h.told.releaseCount, 1, "etcd's history may be what fills it");
  await problem(await h.put("a/1"), 507, "quota_exceeded");
  await problem(await h.set("t/*/", 1), 503, "upgrading");
  h.closing.abort();
});

Deno.test("Quotas shows the usage of a shared prefix only to a token that can read all of it", async () => {
  const h = measured([0, hashCount, 4_321]);
  await h.set("t/", 1);
  const headers = await grant(h.cluster, { name: "shop" }, { "t/shop/": "write" });
  const refused = await h.send("PUT", "/v1/kv/t/shop/1", { body: "1", headers });
  doesNotMatch(JSON.stringify(await problem(refused, 507, "quota_exceeded")), /4321|live/);
  equal((await problem(await h.put("t/shop/1"), 507, "quota_exceeded")).live, 4_321);
  h.closing.abort();
});

for (const [kind, open] of fewOf(1, Object.entries({ unplacedCluster, placedCluster }))) {
  Deno.test(`Quotas counts one copy of each shard, and answers repeats as before: ${kind}`, async () => {
    await using cluster = await open();
    const closing = new AbortController();
    using stack = new DisposableStack();
    stack.defer(() => closing.abort());
    const [send, other] = cluster.names.map((nodeName) => {
      const { node } = cluster.member(nodeName);
      return clientOf(cluster, {
        ...{ database: node.database, cluster: node.cluster, peers: node.peers },
        node: idleNode({ quotaUsage: (question) => node.quotaUsage(question) }),
        config: appConfig({ nodeName }),
        closing: closing.signal,
      });
    });
    const named = (name: string, body: object) => json(body, { "idempotency-key": name });
    const value = "x".repeat(1_000);
    const sets = [..."01234567"].map((digit) => ({ op: "set", key: `a/${digit}`, value }));
    const repeat = async () => [
      await send("PUT", "/v1/kv/a/0", named("put", {})),
      await send("POST", "/v1/txn", named("txn", { mutations: sets })),
      await send("POST", "/v1/batch", named("batch", { operations: sets })),
    ];
    const answers = await repeat();
    const { used } = (await other("PUT", `${path}?prefix=a/`, json({ bytes: 7_000 }))).body;
    ok(used > 16_000 && used < 17_000, String(used));
    await cluster.run(500);
    deepEqual(await repeat(), answers);
    const operations = [sets[0], { ...sets[1], key: "b" }, sets[2], { op: "delete", key: "a/3" }];
    const batch = async (init = named("later", { operations })) =>
      (await send("POST", "/v1/batch", init)).body.results as { status: number }[];
    const first = await batch();
    for (const results of [first, await batch(json({ operations }))]) {
      deepEqual(results.map(({ status }) => status), [507, 200, 507, 200]);
    }
    equal((await send("PUT", "/v1/kv/a/0", named("other", {}))).body.code, "quota_exceeded");
    await send("DELETE", `${path}?prefix=a/`);
    const second = await batch();
    deepEqual(second.map(({ status }) => status), [200, 200, 200, 200]);
    deepEqual([second[1], second[3]], [first[1], first[3]]);
  });
}
