import { deepEqual, equal, ok } from "node:assert/strict";
import { ShardMap } from "../../../../../server/node/mod.ts";
import { unplacedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { fetchOf } from "../../../../support/server/cluster_client.ts";
import { type Harness, harness, problem } from "../../../../support/server/harness.ts";
import { add, depth, end, json, takeAll } from "../../../../support/server/queue_client.ts";

const enqueue = (value: unknown, more: object = {}) => ({
  op: "enqueue",
  queue: "jobs",
  value,
  ...more,
});
const valuesOf = async (h: Pick<Harness, "send">) => (await takeAll(h)).map(({ value }) => value);

// Guarantee: QUE-1
Deno.test("an enqueue commits with its transaction or not at all", async () => {
  const h = harness();
  const body = {
    checks: [{ key: "order", versionstamp: null }],
    mutations: [enqueue({ order: 1 }), { op: "add", key: "order", value: 5 }],
  };
  const { results, ids } = await json(h, "POST /v1/txn", { body, key: "first" });
  deepEqual([results, ids], [[5], [(await json(h, "GET /v1/queue/jobs?peek=9")).items[0].id]]);
  const { failedChecks } = await problem(await h.post("/v1/txn", body), 409, "check_failed");
  deepEqual([failedChecks, await valuesOf(h)], [[0], [{ order: 1 }]]);
});

Deno.test("items keep the order of their mutations and requests, and wait for their delay", async () => {
  const h = harness();
  const many = Array.from({ length: 300 }, (_, at) => at);
  await add(h, "first");
  const mutations = [enqueue("late", { delay: "5s" }), ...many.map((at) => enqueue(at))];
  await json(h, "POST /v1/txn", { body: { mutations } });
  await json(h, "POST /v1/batch", { body: { operations: many.map((at) => enqueue(-at - 1)) } });
  await add(h, "last");
  deepEqual(await valuesOf(h), ["first", ...many, ...many.map((at) => -at - 1), "last"]);
  h.clock.advance(5_001);
  deepEqual(await valuesOf(h), ["late"]);
});

// Guarantee: QUE-1
Deno.test("a retry through another node enqueues nothing again, and learns the same IDs", async () => {
  await using cluster = await unplacedCluster();
  const [a, b] = ["a", "b"].map((name): Pick<Harness, "send"> => {
    const { node: { database }, clock } = cluster.member(name);
    const fetch = fetchOf(cluster, { database, clock });
    return {
      send: (method, path, init) =>
        cluster.world.scheduler.until(fetch(`http://127.0.0.1${path}`, { ...init, method })),
    };
  });
  const set = { op: "set", key: "order", value: 1 };
  for (
    const [request, body] of [
      ["POST /v1/txn", { mutations: [enqueue(1), enqueue(2)] }],
      ["POST /v1/txn", { mutations: [enqueue(3), { op: "add", key: "n", value: 2 }] }],
      ["POST /v1/batch", { operations: [enqueue(4), set, enqueue(5), enqueue(6)] }],
    ] as const
  ) {
    const first = await json(a, request, { body, key: "once" });
    await cluster.run(200);
    deepEqual(await json(b, request, { body, key: "once" }), first);
  }
  deepEqual(await valuesOf(b), [1, 2, 3, 4, 5, 6]);
  // Two keys, and an item and a record for each running job.
  equal((await json(a, "GET /v1/kv?count_only")).count, 14);
});

Deno.test("the jobs of a transaction lie in the shard of its first key, in order and under their IDs", async () => {
  const h = harness();
  const shardMap = new ShardMap(4, { kind: "tag" });
  Object.assign(h.server.context.cluster, { shardMap });
  const ids: string[] = [];
  let strayCount = 0;
  for (let at = 0; at < 10; at++) {
    const key = `order/${at}`;
    const jobs = [0, 1, 2].map((place) => enqueue(3 * at + place));
    const request = { body: { mutations: [{ op: "set", key, value: 1 }, ...jobs] }, key };
    const first = await json(h, "POST /v1/txn", request);
    ids.push(...first.ids);
    const { shardMap: map } = h.server.context.cluster;
    strayCount +=
      ids.slice(-3).filter((id) => map.shardOf(`jobs/${id}`) !== map.shardOf(key)).length;
    // A retry reports the same IDs after a split.
    Object.assign(h.server.context.cluster, { shardMap: new ShardMap(7, { kind: "tag" }) });
    deepEqual(await json(h, "POST /v1/txn", request), first);
    Object.assign(h.server.context.cluster, { shardMap });
    h.clock.advance(1);
  }
  // One job in 10,000 finds no name in that shard.
  ok(strayCount <= 2, `${strayCount}`);
  const { items } = await json(h, "GET /v1/queue/jobs?peek=99");
  deepEqual(items.map(({ id }: { id: string }) => id), ids);
  deepEqual(await valuesOf(h), [...Array(30).keys()]);
});

Deno.test("a batch returns the IDs of its items, and refuses bad ones alone", async () => {
  const h = harness();
  const operations = [enqueue(1), enqueue(2, { queue: "" }), enqueue(3, { delay: "1m" })];
  const { results } = await json(h, "POST /v1/batch", { body: { operations } });
  equal(results[1].code, "invalid_request");
  equal(await end(h, results[2].id), true);
  deepEqual(await depth(h), [1, 0, 0, 0]);
});

Deno.test("an enqueue never overwrites an item that has drawn the same ID", async () => {
  const h = harness();
  const run = h.database.run.bind(h.database);
  h.database.run = async (command, options) => {
    const last = command.kind === "transaction" ? command.mutations.at(-1) : undefined;
    const value = { bytes: new TextEncoder().encode("other"), contentType: "text/plain" };
    await run({ kind: "put", key: last?.key ?? "", value }, options);
    return run(command, options);
  };
  const refused = await h.post("/v1/txn", { mutations: [enqueue(1)] });
  deepEqual((await problem(refused, 409, "check_failed")).failedChecks, []);
  h.database.run = run;
  deepEqual(await valuesOf(h), ["other"]);
});

Deno.test("an invalid enqueue names its field", async () => {
  const h = harness({ valueSizeBytesMax: 200 });
  const cases: readonly (readonly [string, unknown])[] = [
    ["queue", undefined],
    ["value", undefined],
    ["key", "a"],
    ["ttl", "1m"],
    ["delay", "3651d"],
    ["due", "2030-01-01"],
    ["due", "5m"],
    ...[0, 100, "3"].map((given) => ["attempts", given] as const),
    ...["", [], "1,5", "2d", ["1s", null], Array(11).fill(1)].map((given) =>
      ["backoff", given] as const
    ),
  ];
  for (const [name, given] of cases) {
    const answer = await h.post("/v1/txn", { mutations: [enqueue(1, { [name]: given })] });
    equal((await problem(answer, 400, "invalid_request")).field, `mutations[0].${name}`);
  }
  const large = enqueue("x".repeat(190), { attempts: 2 });
  await problem(await h.post("/v1/txn", { mutations: [large] }), 413, "value_too_large");
  deepEqual(await depth(h), [0, 0, 0, 0]);
});

Deno.test("a delete in a batch acknowledges a job with its record, and a retry says so again", async () => {
  await using cluster = await unplacedCluster();
  const { node: { database }, clock } = cluster.member("b");
  const fetch = fetchOf(cluster, { database, clock });
  const b: Pick<Harness, "send"> = {
    send: (method, path, init) =>
      cluster.world.scheduler.until(fetch(`http://127.0.0.1${path}`, { ...init, method })),
  };
  const batch = async (operations: unknown[], key: string) =>
    (await json(b, "POST /v1/batch", { body: { operations }, key })).results;
  const twice = [enqueue(1, { jobId: "a", attempts: 1 }), enqueue(2, { jobId: "a" })];
  const added = async () => (await batch(twice, "add")).map((one: { added: boolean }) => one.added);
  deepEqual([await added(), await added()], [[true, false], [true, false]]);
  const { id } = await json(b, "POST /v1/queue/jobs/take");
  const deleted = async (key: string) =>
    (await batch([{ op: "delete", key: `jobs/${id}` }], key))[0].deleted;
  deepEqual([await deleted("a"), await deleted("a"), await deleted("b")], [true, true, false]);
  deepEqual(await added(), [true, false]);
  equal((await json(b, "GET /v1/kv?count_only")).count, 0);
});

Deno.test("acknowledgements that share a transaction give a retry the same results", async () => {
  await using cluster = await unplacedCluster();
  const { node: { database }, clock } = cluster.member("b");
  const fetch = fetchOf(cluster, { database, clock });
  const b: Pick<Harness, "send"> = {
    send: (method, path, init) =>
      cluster.world.scheduler.until(fetch(`http://127.0.0.1${path}`, { ...init, method })),
  };
  const mutations = [1, 2, 3, 4].map((value) => enqueue(value, { queue: "{q}", attempts: 1 }));
  await json(b, "POST /v1/txn", { body: { mutations } });
  const { items } = await json(b, "POST /v1/queue/%7Bq%7D/take?limit=4");
  const acknowledge = async (places: number[], key: string) => {
    const operations = places.map((at) => ({ op: "delete", key: `{q}/${items[at].id}` }));
    return (await json(b, "POST /v1/batch", { body: { operations }, key })).results as {
      deleted: boolean;
      versionstamp: string;
    }[];
  };
  const first = await acknowledge([0, 1], "a");
  deepEqual(first, [{ ...first[1], deleted: true }, first[0]]);
  deepEqual(await acknowledge([0, 1], "a"), first);
  for (
    const [places, key, expected] of [
      [[0, 1], "b", "false,false"],
      [[1, 2, 3], "c", "false,true,true"],
    ] as const
  ) {
    for (const _ of [1, 2]) {
      equal((await acknowledge([...places], key)).map(({ deleted }) => deleted).join(), expected);
    }
  }
  equal((await json(b, "GET /v1/kv?count_only")).count, 0);
});

Deno.test("a transaction searches no shard for the jobs of a queue that is confined to one", async () => {
  const h = harness();
  const shardMap = new ShardMap(4, { kind: "tag" });
  Object.assign(h.server.context.cluster, { shardMap });
  const shardOf = shardMap.shardOf.bind(shardMap);
  const key = [..."abcdefgh"].find((one) => shardOf(one) !== shardOf("{q}/1"));
  const tried = new Set<string>();
  shardMap.shardOf = (candidate: string): number => {
    if (candidate.startsWith("{q}/")) tried.add(candidate);
    return shardOf(candidate);
  };
  const mutations = [{ op: "set", key, value: 1 }, enqueue(1, { queue: "{q}" })];
  equal((await json(h, "POST /v1/txn", { body: { mutations } })).ids.length, 1);
  ok(tried.size <= 2, `${tried.size}`);
});

Deno.test("a dated job waits through idle months, and a retry reports the same ID", async () => {
  const h = harness();
  const waitMs = 200 * 86_400_000;
  const due = new Date(h.clock.wallMicros() / 1_000 + waitMs).toISOString();
  const jobs = [{ op: "enqueue", queue: "jobs", value: 1, due }];
  const requests = {
    [`queue/jobs?due=${due}`]: 1,
    txn: { mutations: jobs },
  };
  for (const [path, body] of Object.entries(requests)) {
    const send = (): Promise<unknown> => json(h, `POST /v1/${path}`, { body, key: "dated-job" });
    deepEqual(await send(), await send());
  }
  await json(h, "POST /v1/batch", { body: { operations: jobs } });
  h.clock.jump(waitMs - 10);
  deepEqual(await takeAll(h), []);
  h.clock.advance(20);
  equal((await takeAll(h)).length, 3);
});
