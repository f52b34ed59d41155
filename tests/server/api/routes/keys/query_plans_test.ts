/**
 * Queries through indexes over HTTP, on real nodes in virtual time.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import type { AppConfig } from "../../../../../server/requests/context/context.ts";
import { versionstampText } from "../../../../../server/formats/times.ts";
import { parseCondition, prefixRange, type QueryOptions } from "../../../../../server/node/mod.ts";
import { PlacedShard } from "../../../../../sharding/router/placed_shard.ts";
import { decodeCommand } from "../../../../../sharding/shard/commands/command.ts";
import { Leader } from "../../../../../sharding/shard/replica/leader.ts";
import { ByteWriter } from "../../../../../storage/env/mod.ts";
import type { ArchivedCluster } from "../../../backup/archive_fixture.ts";
import {
  commit,
  keysIn,
  placedCluster,
  settle,
} from "../../../../sharding/router/placed_cluster.ts";
import { createIndexes, loneNode, putAll } from "../../../../support/sharding/indexed_cluster.ts";
import { clientOf, fetchOf } from "../../../../support/server/cluster_client.ts";
import { harness } from "../../../../support/server/harness.ts";

function rows(length: number, start = 0): [string, { n: number; m: number }][] {
  return Array.from({ length }, (_, at) => start + at)
    .map((at) => [`c/${10_000 + at}`, { n: -at, m: at % 3 }]);
}

/** Returns functions that ask for a list of `c/`: for its answer, and for the keys of its stream. */
function listsOf(cluster: ArchivedCluster, given: Partial<AppConfig> = {}) {
  const context = { config: { ...harness().server.context.config, ...given } };
  const [send, fetch] = [clientOf(cluster, context), fetchOf(cluster, context)];
  const ask = async (query: string) =>
    (await send("GET", `/v1/kv?${query.startsWith("cursor=") ? "" : "prefix=c/&"}${query}`)).body;
  const stream = async (query: string) => {
    const headers = { accept: "application/x-ndjson" };
    const asking = fetch(`http://127.0.0.1/v1/kv?prefix=c/&${query}`, { headers });
    const text = await cluster.world.scheduler.until(asking.then((answer) => answer.text()));
    return text.trim().split("\n").map((line) => JSON.parse(line)).map((one) =>
      one.key ?? one.code
    );
  };
  return { send, ask, stream };
}

function dropIndex(cluster: ArchivedCluster, fields: string): Promise<number> {
  const declaration = { action: "drop_index", prefix: "c/", fields } as const;
  return commit(cluster, { kind: "declare", declaration });
}

for (const [layout, open] of [["one node", loneNode], ["placed shards", placedCluster]] as const) {
  Deno.test(`explain tells the plan and its rivals, and index= forces one, on ${layout}`, async () => {
    await using cluster = await open();
    const { send, ask } = listsOf(cluster);
    const before = versionstampText(await putAll(cluster, rows(60)));
    await createIndexes(cluster, "c/", "n", "m,n");
    const planOf = async (query: string) => (await ask(`explain&${query}`)).plan;
    const { plan, estimated, cost, rivals, examined, matched } = await ask("explain&where=n>-5");
    deepEqual([plan, estimated, cost, examined, matched], ["index n and sort", 5, 15, 5, 5]);
    deepEqual(rivals.map(({ plan }: { plan: string }) => plan), ["scan"]);
    const { node, scheduler, soon } = cluster.member(cluster.names.at(-1));
    const { indexes } = await scheduler.until(node.database.catalog(soon));
    const figures = await scheduler.until(node.indexFigures(indexes.map(({ version }) => version)));
    deepEqual(figures.map(({ usedAt }) => usedAt > 0), [true, false]);
    equal(await planOf("where=m=1&order=-n"), "index m,n");
    equal(await planOf("where=n>-5&index=none"), "scan");
    equal(await planOf('where=n>-5&index="m",n'), "index m,n and sort");
    equal(await planOf(`where=n>-5&index=n&at=${before}`), "scan");
    equal((await ask("index=m")).parameter, "index");
    match((await ask("index=m")).detail, /no index over m;/);
    match((await send("GET", "/v1/kv?index=n")).body.detail, /not inside the prefix/);
    for (const { node } of cluster.members.values()) {
      await cluster.world.scheduler.until(node.analyze("c/"));
    }
    equal(typeof (await ask("explain&where=n>-5")).statistics.changed, "number");
    const { cursor } = await ask("order=n&index=n&limit=59");
    await dropIndex(cluster, "n");
    equal((await ask(`order=n&index=n&cursor=${cursor}`)).entries[0].key, "c/10000");
  });
}

Deno.test("an index answers as a scan does for arrays, objects, long text, and writes between pages", async () => {
  await using cluster = await loneNode();
  const { ask } = listsOf(cluster);
  const long = "x".repeat(300);
  const values = [[1, 9], 5, [2, 3], {}, null, long, `${long}y`, `${long}z`, [0, long], 4, "x", 4];
  await createIndexes(cluster, "", "n");
  const keyed = values.map((n, at) => [`c/${10 + at}`, { n }] as const);
  const queries = ["where=n>4&where=n<2", "where=n>2&order=n", "order=n", "order=-n", "where=n^=x"];
  for (const query of [...queries, "where=n:2,3,4", "where=!n"]) {
    const answerBy = async (index: string) => {
      await putAll(cluster, [...keyed, ["d", { n: 4 }]]);
      const { count } = await ask(`${query}&index=${index}&count_only`);
      const keys: string[] = [];
      let page = await ask(`${query}&index=${index}&limit=1`);
      await putAll(cluster, [["c/21", { n: 7 }]]);
      for (;; page = await ask(`cursor=${page.cursor}`)) {
        keys.push(...page.entries.map(({ key }: { key: string }) => key));
        if (page.cursor === null) return { count, keys };
        ok(keys.length < keyed.length, `The pages of ${query} do not end`);
      }
    };
    deepEqual(await answerBy("n"), await answerBy("none"), query);
  }
});

Deno.test("advice names the index that would help, and the query passes with it", async () => {
  await using cluster = await loneNode();
  const { ask } = listsOf(cluster, { queryEntryCountMax: 10 });
  const version = await putAll(cluster, rows(30));
  const query = "where=m=1&order=-n&limit=2";
  equal((await ask(query)).advice, "An index would help: ankylo index create c/ m n");
  match((await ask('where="x y">1')).advice, / c\/ '"x y"'$/);
  match((await ask("where=x")).advice, /^Narrow/);
  await createIndexes(cluster, "c/", "m,n");
  const { cursor, entries } = await ask(query);
  deepEqual(
    [entries[1].key, (await ask(`cursor=${cursor}`)).entries[0].key],
    ["c/10004", "c/10007"],
  );
  match((await ask(`${query}&index=none`)).advice, /m,n would help: leave out index=/);
  match((await ask(`${query}&at=${versionstampText(version)}`)).advice, /not built at that/);
});

Deno.test("groups that a scan can count are not refused for the entries of a wider index", async () => {
  await using cluster = await placedCluster();
  // Each shard plans with half of the limit, and one of them has more of the 27 keys.
  const { send } = listsOf(cluster, { queryEntryCountMax: 27 });
  await createIndexes(cluster, "c/", "m");
  await putAll(cluster, rows(40));
  for (const index of ["&index=none", ""]) {
    const { body } = await send("GET", `/v1/kv?start=c/10013&end=c/2&group=m${index}`);
    deepEqual(body.groups ?? body, [0, 1, 2].map((value) => ({ value, count: 9 })));
  }
});

Deno.test("conditions on the key leave partitions out", async () => {
  await using cluster = await loneNode(2);
  const { ask } = listsOf(cluster);
  const days = ["01", "02", "03", "04"].map((day) => `c/2026-11-${day}`);
  await putAll(cluster, [...days, "c/2026"].map((start) => [`${start}/a`, {}]));
  const declaration = {
    action: "set_partitions",
    prefix: "c/",
    unit: "day",
    keepMicros: 0,
  } as const;
  await commit(cluster, { kind: "declare", declaration });
  const figures = async (query: string) => {
    const { partitions, examined, matched } = await ask(`explain&${query}`);
    return [partitions.read, partitions.of, examined, matched];
  };
  deepEqual(await figures("where=/2>=2026-11-03"), [2, 4, 3, 2]);
  deepEqual(await figures("where=/2<2026-11-02&reverse"), [1, 4, 2, 2]);
  deepEqual(await figures("where=/2:2026-11-02,2026-11-04&count_only"), [2, 4, 2, 2]);
});

Deno.test("an order that an index gives has any number of results", async () => {
  await using cluster = await loneNode();
  const { ask, stream } = listsOf(cluster);
  await createIndexes(cluster, "c/", "m");
  for (let start = 0; start < 10_002; start += 400) {
    await putAll(cluster, rows(Math.min(400, 10_002 - start), start));
  }
  const { cursor } = await ask("order=-m&limit=10000&keys_only");
  const { entries } = await ask(`cursor=${cursor}`);
  deepEqual(entries.map(({ key }: { key: string }) => key), ["c/19996", "c/19999"]);
  equal((await ask(`cursor=${cursor}&index=none&limit=1000`)).code, "query_too_large");
  equal((await stream("order=-m&keys_only")).at(-1), "c/19999");
  equal((await ask("explain&order=-m&limit=5")).examined, 6);
});

Deno.test("a stream makes progress through an index without the order of keys, however long that is", async () => {
  await using cluster = await loneNode();
  const { stream } = listsOf(cluster);
  await createIndexes(cluster, "c/", "n");
  await putAll(cluster, rows(20));
  const { database } = cluster.member().node;
  const query = database.query.bind(database);
  let pieceCount = 0;
  database.query = (range, options) => {
    ok(++pieceCount < 20);
    return query(range, { ...options, examinedCountMax: 5 });
  };
  deepEqual(await stream("where=n<0&index=n"), rows(19, 1).map(([key]) => key));
});

/** Counts through the index over n in steps of one entry, and has something happen after the first. */
async function countAcross(cluster: ArchivedCluster, happen: () => Promise<unknown>) {
  const { node: { database }, clock, scheduler } = cluster.member();
  const { promise: halted, resolve: halt } = Promise.withResolvers<void>();
  const { promise: resumed, resolve: resume } = Promise.withResolvers<void>();
  const turn = clock.yield;
  let stepCount = 0;
  const options: QueryOptions = {
    ...{ query: { where: [parseCondition("n<1")], order: [] }, index: "n", limit: 0 },
    ...{ sizeBytesMax: 1, examinedCountMax: Infinity, deadlineMs: clock.monotonicMs() + 600_000 },
    onStep() {
      if (stepCount++ === 0) clock.yield = () => (clock.yield = turn, halt(), resumed);
    },
  };
  const counting = database.query(prefixRange("c/"), options);
  await scheduler.until(halted);
  await happen();
  resume();
  return await scheduler.until(counting);
}

// Guarantee: QRY-1
Deno.test("a query begins again if its index is dropped between two steps", async () => {
  await using cluster = await loneNode(2);
  await createIndexes(cluster, "c/", "n");
  await putAll(cluster, rows(9));
  const { matchedCount, plans } = await countAcross(cluster, () => dropIndex(cluster, "n"));
  deepEqual([matchedCount, plans[0].index], [9, undefined]);
});

// Guarantee: QRY-1
Deno.test("a query goes on through its index over a split, and with the arrays that it knew", async () => {
  await using cluster = await loneNode(2);
  await createIndexes(cluster, "c/", "n");
  await putAll(cluster, rows(9));
  const { matchedCount, plans } = await countAcross(cluster, async () => {
    await putAll(cluster, [["c/10001", { n: [-1, -2] }]]);
    await settle(cluster, { kind: "split", shard: 1 });
  });
  deepEqual([matchedCount, plans[0].index?.fields], [9, "n"]);
});

Deno.test("a query through an index fails once its version is not kept", async () => {
  await using cluster = await loneNode(1, { retentionMs: 1_000 });
  const { database } = cluster.member().node;
  await createIndexes(cluster, "c/", "n");
  await putAll(cluster, rows(9));
  const counting = countAcross(cluster, async () => {
    for (const { id, kind } of database.holders()) if (kind === "read") database.releaseHolder(id);
    for (let count = 0; count < 3; count++) {
      await putAll(cluster, rows(9).map(([key]) => [key, { n: 5 + count }]));
      await cluster.run(5_000);
    }
  });
  await rejects(counting, { code: "version_vacuumed" });
});

for (
  const [layout, open] of [
    ["one node", () => loneNode(2)],
    ["placed shards", placedCluster],
  ] as const
) {
  // Guarantee: QRY-1
  Deno.test(`a read through an index waits for the lock of a key that has no entry in its spans yet, on ${layout}`, async () => {
    await using cluster = await open();
    const { send } = listsOf(cluster);
    const keys = [0, 1].map((shard) => keysIn(cluster, shard)[0]);
    await createIndexes(cluster, "", "n");
    await putAll(cluster, keys.map((key) => [key, { n: 1 }]));
    await cluster.run(500);
    const { promise: settling, resolve } = Promise.withResolvers<void>();
    using stack = new DisposableStack();
    for (const prototype of [Leader.prototype, PlacedShard.prototype]) {
      const { runStep } = prototype;
      stack.defer(() => void (prototype.runStep = runStep));
      prototype.runStep = async function (this: unknown, offer, options) {
        const out = new ByteWriter();
        offer.encode(out);
        if (decodeCommand(out.view(), 0, out.length).command.kind === "settle") await settling;
        return await runStep.call(this, offer, options);
      };
    }
    await putAll(cluster, keys.map((key) => [key, { n: 2 }]));
    let isAnswered = false;
    const asking = send.start("GET", "/v1/kv?where=n=2&index=n&count_only")
      .finally(() => isAnswered = true);
    await cluster.run(200);
    equal(isAnswered, false);
    resolve();
    equal((await cluster.world.scheduler.until(asking)).body.count, 2);
  });
}

Deno.test("a sorted list with few matches reads only what follows its position", async () => {
  await using cluster = await loneNode();
  const { ask } = listsOf(cluster);
  for (let start = 0; start < 3000; start += 300) await putAll(cluster, rows(300, start));
  await putAll(cluster, [["c/missing", { m: 0, rare: 1 }]]);
  await createIndexes(cluster, "c/", "n", "m,n");
  for (
    const query of [
      'order=n&after=[-9,"c/10009"]',
      'order=-n&after=[-2990,"c/12990"]',
      'order=-n&after=[null,"c/"]',
      'where=m=0&order=-n&after=[-2990,"c/12990"]',
      'order=-m,n&after=[0,-9,"c/10009"]',
    ]
  ) {
    const { examined, matched } = await ask(`explain&where=rare=1&${query}`);
    deepEqual([matched, examined < 20], [1, true], `${query} examined ${examined}`);
  }
});
