import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { Watch, WatchEvent } from "../../../../sharding/shard/api/database.ts";
import { parseCondition, parseOrder } from "../../../../sharding/shard/documents/language.ts";
import { simulation } from "../../../../storage/env/buggify.ts";
import { ReadPolicy } from "../../../../storage/cache/read_policy.ts";
import { treeOptionsDefault } from "../../../../storage/model/options.ts";
import { keysOf, LinkedData, links, offerOf } from "../../../server/links/linked_data.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { passesThrough, stackNow, TableReads } from "../../../support/storage/table_reads.ts";
import { createIndex, putJson, transaction } from "../../../support/sharding/entry_building.ts";
import { TestNode, tinyOptions } from "../../../support/sharding/test_node.ts";

const keys = keysOf("c/", 60);
const range = { start: "c/", end: "c0" };
const documentOf = (at: number) => ({ n: at * 7 % keys.length, padding: "p".repeat(150) });

/** Opens a node with small blocks and no block cache. */
async function coldNode(
  shardCount: number,
  retentionMs = 86_400_000,
  table = tinyOptions.tree?.table,
) {
  const disk = new MemoryDisk();
  const counts = new TableReads(disk);
  const options = { blockCacheBytes: 0, retentionMs, tree: { table } };
  const test = await TestNode.openOn(disk, { options, layout: { shardCount } });
  const from = await test.commit(putJson("first", 0));
  await Promise.all(keys.map((key, at) => test.commit(putJson(key, documentOf(at)))));
  await test.node.flush();
  return {
    test,
    counts,
    from,
    /** Runs a task while the disk counts as slow, and checks that it reads only asynchronously. */
    async slowly<Result>(
      task: () => Promise<Result>,
      isIgnored = passesThrough(),
    ): Promise<Result> {
      simulation.takesRareWay = (point) => point === "read_slow";
      counts.reset();
      const result = await task();
      equal(counts.blocking.find((stack) => !isIgnored(stack)), undefined);
      ok(counts.asyncCount > 0, String(task));
      return result;
    },
    async [Symbol.asyncDispose]() {
      delete simulation.takesRareWay;
      await test[Symbol.asyncDispose]();
    },
  };
}

async function eventsOf(watch: Watch, count: number): Promise<WatchEvent[]> {
  const events: WatchEvent[] = [];
  while (events.length < count) {
    const batch = await watch.next();
    ok(batch !== undefined && batch.kind !== "reset");
    if (batch.kind === "events") events.push(...batch.events);
  }
  watch.close();
  return events;
}

async function buildIndex(test: TestNode, isUnique: boolean): Promise<void> {
  await test.commit(createIndex("c/", "n", isUnique));
  while ((await test.database.catalog(test.soon)).indexes[0].wholeVersion === 0) {
    await test.clock.yield();
  }
}

/** The write path has its own tests. */
const inCommands = passesThrough("sharding/shard/commands/", "sharding/shard/indexes/");

for (const shardCount of [1, 3]) {
  Deno.test(`Scans of ${shardCount} shards return the same on a slow disk, and never block`, async () => {
    await using cold = await coldNode(shardCount);
    const { test, test: { database, node }, from } = cold;
    const data = await LinkedData.open(test);
    await data.set(keysOf("a/", 12), "ours".repeat(300));
    await data.join(keysOf("a/", 12), offerOf(5, "theirs".repeat(300)));
    for (let n = 0; n < 5; n++) await test.commit(putJson("versions", documentOf(n)));
    await buildIndex(test, false);
    await node.flush();
    const at = await data.present();
    const options = { ...data.soon, at, limit: 50, sizeBytesMax: 1e6, examinedCountMax: 1e6 };
    const linked = { at, links, keyCountMax: 100, sizeBytesMax: 1e6 };
    const changed = { ...linked, prefixes: ["a/"], after: from, known: [] };
    const query = (where: string, order: string) => async () => {
      const query = { where: [parseCondition(where)], order: parseOrder(order) };
      const { entries, examinedCount } = await database.query(range, {
        ...options,
        limit: 20,
        query,
      });
      equal(entries.length, 20);
      return { entries, examinedCount };
    };
    const scans: (() => Promise<unknown>)[] = [
      () => database.scan(range, options),
      () => database.scan(range, { ...options, reverse: true }),
      () => database.count(range, options),
      async () => (await database.history("versions", options)).versions,
      query("n>=35", "n"),
      query("n<25", "-n"),
      query("padding", "padding"),
      () => eventsOf(database.watch({ range, from, withPrevious: true, owner: "" }), keys.length),
      () => database.read("conflicts", { range: {}, limit: 50, sizeBytesMax: 1e6 }, options),
      () => data.reads.records({ ...linked, ranges: [{}] }, options),
      () => data.reads.changes(changed, options),
      () => data.reads.waiting(changed, options),
      () => data.reads.lastCommit(at, options),
      () => node.checkIndexes(),
    ];
    const expected = [];
    for (const scan of scans) expected.push(await scan());
    for (const scan of scans) deepEqual(await cold.slowly(scan), expected.shift(), String(scan));
    await cold.slowly(query("n>=35", "n"));
    ok(cold.counts.inFlightCountMax >= 4, "Rows load in parallel");
  });
}

Deno.test("A page of an index prefetches no documents beyond its limit", async () => {
  const table = { ...treeOptionsDefault.table, blockSizeBytes: 128 };
  await using cold = await coldNode(1, undefined, table);
  const { test, counts, counts: { delay } } = cold;
  await buildIndex(test, false);
  await test.node.flush();
  const inExaminer = passesThrough("sharding/shard/query/examiner.ts");
  let documentCount = 0;
  counts.delay = () => {
    if (inExaminer(stackNow())) documentCount++;
    return delay();
  };
  const page = async (limit: number, where: string[]) => {
    documentCount = 0;
    const query = { where: where.map((text) => parseCondition(text)), order: parseOrder("n") };
    const options = { ...test.soon, query, limit, sizeBytesMax: 1e6, examinedCountMax: 1e6 };
    return (await cold.slowly(() => test.database.query(range, options))).entries.length;
  };
  for (const limit of [1, 20]) {
    equal(await page(limit, ["n>=0"]), limit);
    ok(documentCount >= limit && documentCount <= limit + 2, `${documentCount} for ${limit}`);
  }
  equal(await page(1, ["n>=50", "absent=1"]), 0);
  ok(counts.inFlightCountMax >= 4, "Mismatches widen the prefetch");
});

Deno.test("Index builds, checks and statistics do not block on a slow disk", async () => {
  await using cold = await coldNode(1);
  const { test, test: { node } } = cold;
  await cold.slowly(() => buildIndex(test, true), inCommands);
  await node.flush();
  const { keyCount, entryCount, faultCount } = await cold.slowly(() => node.checkIndexes());
  deepEqual([keyCount, entryCount, faultCount], [keys.length, keys.length, 0]);
  const [{ version }] = (await test.database.catalog(test.soon)).indexes;
  equal((await cold.slowly(() => node.indexFigures([version])))[0].entryCount, keys.length);
  await cold.slowly(() => node.prefixBytes(["c/00002"]));
  await cold.slowly(() => node.analyze("c/"));
});

Deno.test("Builds and writes read ahead whether an attached key is collapsed", async () => {
  // Most lookups of an absent key pass this filter, and read a block.
  const table = { ...treeOptionsDefault.table, blockSizeBytes: 256, filterBitsPerKey: 1 };
  await using cold = await coldNode(1, undefined, table);
  const { test, test: { node } } = cold;
  const request = { id: "00".repeat(16), fingerprint: "00".repeat(16) };
  const granted = await test.database.lease(
    { op: "grant", lease: "00000000", token: "", ttlMs: 3_600_000, request },
    test.soon,
  );
  ok(granted.outcome === "done");
  const bytes = new TextEncoder().encode('{"n":1}');
  const value = { bytes, contentType: "application/json", lease: granted.id };
  await test.commit(transaction({ mutations: keys.map((key) => ({ op: "set", key, value })) }));
  const inCollapse = passesThrough("sharding/shard/indexes/collapse.ts");
  const tasks: (() => Promise<unknown>)[] = [
    () => buildIndex(test, false),
    () => Promise.all(keys.slice(40).map((key) => test.commit(putJson(key, 1)))),
    () =>
      test.commit({ kind: "delete_range", range: { ...range, end: keys[20] }, keyCountMax: 20 }),
    () => test.database.lease({ op: "revoke", lease: granted.id, token: "" }, test.soon),
  ];
  for (const task of tasks) {
    await node.flush();
    await cold.slowly(task, (stack) => !inCollapse(stack));
  }
});

Deno.test("A live watch gets previous values from a slow disk, with or without retention", async () => {
  for (const retentionMs of [86_400_000, 0]) {
    await using cold = await coldNode(1, retentionMs);
    const { test, counts, counts: { delay } } = cold;
    const inWatch = passesThrough("sharding/shard/watch/event.ts");
    const loading: string[] = [];
    counts.delay = () => {
      loading.push(stackNow());
      return delay();
    };
    simulation.takesRareWay = (point) => point === "read_slow";
    const watching = eventsOf(test.database.watch({ range, withPrevious: true, owner: "" }), 10);
    for (const key of keys.slice(0, 10)) await test.commit(putJson(key, 1));
    deepEqual(
      (await watching).map(({ previous }) => JSON.parse(new TextDecoder().decode(previous?.bytes))),
      keys.slice(0, 10).map((_, at) => documentOf(at)),
    );
    ok([...loading, ...counts.blocking].some(inWatch), "the reads of a watch are recognized");
    if (retentionMs > 0) equal(counts.blocking.find(inWatch), undefined);
  }
});

Deno.test("A watch catches up on expiries that span many blocks of a slow disk", async () => {
  await using cold = await coldNode(1);
  const { test } = cold;
  const from = await new LinkedData(test).set(keys, "value", 60_000_000);
  await test.node.flush();
  const events = await cold.slowly(async () => {
    await test.passAnHour();
    await test.commit(putJson("last", 1));
    return await eventsOf(test.database.watch({ range, from, withPrevious: true, owner: "" }), 1);
  }, inCommands);
  deepEqual(events.map(({ kind, key }) => [kind, key]), keys.map((key) => ["expire", key]));
});

Deno.test("A list keeps its version if its keys are overwritten and vacuumed while it waits", async () => {
  await using cold = await coldNode(1, 0);
  const { test, counts, counts: { delay } } = cold;
  const list = async () => (await test.database.scan(range, { ...test.soon, limit: 100 })).entries;
  const expected = await list();
  counts.delay = async () => {
    counts.delay = delay;
    await Promise.all(keys.slice(10).map((key) => test.commit(putJson(key, 1))));
    await test.node.vacuum();
  };
  deepEqual(await cold.slowly(list, inCommands), expected);
});

Deno.test("Scans keep their deadline on a disk that hangs", async () => {
  // If a preempted read counted as slow, background walks would pin the blocks that these scans must miss.
  const { observe } = ReadPolicy.prototype;
  using _restoring = { [Symbol.dispose]: () => ReadPolicy.prototype.observe = observe };
  ReadPolicy.prototype.observe = () => {};
  await using cold = await coldNode(1);
  const { test, test: { database, clock }, counts } = cold;
  await buildIndex(test, false);
  await test.node.flush();
  const hanging = Promise.withResolvers<void>();
  using _ = { [Symbol.dispose]: () => hanging.resolve() };
  counts.delay = () => hanging.promise;
  simulation.takesRareWay = (point) => point === "read_slow";
  const query = { where: [parseCondition("n=1")], order: [] };
  const options = {
    deadlineMs: clock.monotonicMs() + 20,
    limit: 5,
    sizeBytesMax: 1e6,
    examinedCountMax: 1e6,
  };
  const scans = [
    database.scan(range, options),
    database.history(keys[0], options),
    database.query(range, { ...options, query }),
  ];
  await Promise.all(scans.map((scan) => rejects(scan, { code: "deadline_exceeded" })));
  deepEqual(database.holders().filter(({ kind }) => kind === "read"), []);
});

Deno.test("Live watches and the backlog metric read the expiry index without blocking", async () => {
  for (const [shardCount, retentionMs] of [[1, 86_400_000], [3, 86_400_000], [1, 0]]) {
    await using cold = await coldNode(shardCount, retentionMs);
    const { test } = cold;
    // Reads that end without a timer let the count finish before the keys expire. It may share a background read.
    cold.counts.delay = () => Promise.resolve();
    await new LinkedData(test).set(keys, "value", 60_000_000);
    // A transaction is answered before all of its shards have written.
    await test.database.count(range, test.soon);
    await test.node.flush();
    const events = await cold.slowly(async () => {
      const watching = eventsOf(
        test.database.watch({ range, withPrevious: false, owner: "" }),
        keys.length,
      );
      test.clock.pass(61_000_000);
      const backlog = () => test.node.statistics().time.expiryBacklogCount;
      for (let count = 0; backlog() < keys.length; await Promise.resolve()) ok(count++ < 1_000);
      equal(backlog(), keys.length);
      await test.commit(putJson("last", 1));
      return await watching;
    }, retentionMs > 0 ? inCommands : passesThrough("sharding/shard/watch/hub.ts"));
    deepEqual(
      events.map(({ kind, key }) => `${kind} ${key}`).sort(),
      keys.map((key) => `expire ${key}`),
    );
  }
});
