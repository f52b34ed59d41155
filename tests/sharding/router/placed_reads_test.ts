import { deepEqual, doesNotReject, equal, ok, rejects, throws } from "node:assert/strict";
import type {
  KeyRange,
  QueryOptions,
  QueryResult,
  ScanOptions,
} from "../../../sharding/shard/api/database.ts";
import { LocalDatabase } from "../../../sharding/shard/database_local.ts";
import { prefixRange } from "../../../sharding/shard/model/key_codec.ts";
import { parseCondition } from "../../../sharding/shard/documents/language.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import type { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { putText, transaction } from "../../support/sharding/entry_building.ts";
import {
  all,
  keys,
  reshard,
  run,
  servingAt,
  setAll,
  text,
  textsAt,
} from "../resharding/resharded_cluster.ts";
import { createIndexes, putAll } from "../../support/sharding/indexed_cluster.ts";
import {
  commit,
  keysIn,
  moveTo,
  place,
  placedCluster,
  textOf,
  unplacedCluster,
} from "./placed_cluster.ts";

Deno.test("PlacedReads gives a node without shards keys, counts and histories, now and in the past", async () => {
  await using cluster = await placedCluster();
  const { node: { database }, soon, scheduler } = cluster.member();
  deepEqual(servingAt(cluster), []);
  const at = await setAll(cluster, "old");
  const [[first], [second]] = [keysIn(cluster, 0), keysIn(cluster, 1)];
  await cluster.member("c").put(first, "new");
  await commit(cluster, { kind: "delete", key: second });
  const asked = [second, first, "none", first];
  for (
    const [options, texts, count] of [
      [soon, [undefined, "new", undefined, "new"], keys.length - 1],
      [{ ...soon, at }, ["old", "old", undefined, "old"], keys.length],
    ] as const
  ) {
    const single = await scheduler.until(
      Promise.all(asked.map((key) => database.get(key, options))),
    );
    deepEqual(single.map(({ value }) => textOf(value)), texts);
    deepEqual((await scheduler.until(database.getMany(asked, options))).values.map(textOf), texts);
    equal((await scheduler.until(database.count({}, options))).count, count);
  }
  equal(database.getNow(first), undefined);
  const historyOf = async (
    options: { limit: number; before?: number; withoutValues?: boolean },
  ) => {
    const found = await scheduler.until(database.history(second, { ...soon, ...options }));
    return [found.hasMore, ...found.versions.map(({ kind, value }) => `${kind} ${textOf(value)}`)];
  };
  deepEqual(await historyOf({ limit: 9 }), [false, "delete undefined", "set old"]);
  deepEqual(await historyOf({ limit: 1 }), [true, "delete undefined"]);
  deepEqual(await historyOf({ limit: 9, before: at + 1, withoutValues: true }), [false, "set "]);
  const ahead = database.get(first, { ...soon, at: at + 3_600_000_000 });
  await rejects(scheduler.until(ahead), { code: "version_to_come" });
});

Deno.test("PlacedReads.scan() gives the pages of one sorted list, however the keys lie", async () => {
  await using cluster = await placedCluster();
  const { node: { database }, soon, scheduler } = cluster.member();
  const random = new SeededRandom(1);
  // The keys of a tag are all in one shard, which has to be asked again.
  const tagged = ["a{x}", "m{y}", "z{z}"].flatMap((tag) => keys.map((key) => tag + key));
  const model = [...keys, ...tagged].sort().map((key) => [key, "v".repeat(random.below(60))]);
  const mutations = model.map(([key, value]) => ({ op: "set" as const, key, value: text(value) }));
  await commit(cluster, transaction({ mutations }));
  const ranges: KeyRange[] = [
    {},
    { start: "key10", end: "z" },
    { start: "m{y}", end: "m{y}~" },
    { start: "n", end: "o" },
  ];
  const bounds: Omit<ScanOptions, "deadlineMs">[] = [
    ...[1, 7, 40, 60, 160, 1_000].map((limit) => ({ limit })),
    ...[1, 300, 3_000].map((sizeBytesMax) => ({ limit: 1_000, sizeBytesMax })),
    { limit: 1_000, sizeBytesMax: 300, keysOnly: true },
  ];
  for (const range of ranges) {
    const { start = "", end = "~" } = range;
    for (const options of bounds.flatMap((one) => [one, { ...one, reverse: true }])) {
      const inside = model.filter(([key]) => start <= key && key < end)
        .map(([key, value]) => [key, options.keysOnly ? "" : value]);
      if (options.reverse) inside.reverse();
      let leftBytes = options.sizeBytesMax ?? Infinity;
      const page = inside.slice(0, options.limit)
        .filter(([key, value], at) => (leftBytes -= key.length + value.length) >= 0 || at === 0);
      const found = await scheduler.until(database.scan(range, { ...soon, ...options }));
      // One holder alone counts the heads of the values too.
      const isAlone = start === "m{y}" && options.sizeBytesMax !== undefined;
      if (isAlone) page.splice(Math.max(1, found.entries.length));
      deepEqual(
        [found.entries.map((entry) => [entry.key, textOf(entry)]), found.hasMore],
        [page, page.length < inside.length],
        JSON.stringify([range, options]),
      );
    }
  }
});

Deno.test("PlacedReads.values() serves the checks and reads of a transaction without mutations", async () => {
  await using cluster = await placedCluster();
  const version = await setAll(cluster, "0");
  const [[first], [second]] = [keysIn(cluster, 0), keysIn(cluster, 1)];
  const checks = [
    { key: first, version },
    { key: second, version },
    { key: "none", version: null },
  ];
  const reading = transaction({ checks, reads: [second, "none", keys[9]] });
  const result = await run(cluster, reading);
  ok(result.outcome === "committed");
  deepEqual(result.reads.map(textOf), ["0", undefined, "0"]);
  await commit(cluster, putText(second, "1"));
  deepEqual(await run(cluster, reading), { outcome: "check_failed", failedChecks: [1] });
});

Deno.test("PlacedReads gives no part of an answer while a shard has no holder, and waits for one", async () => {
  await using cluster = await placedCluster();
  const { node: { database }, clock, scheduler } = cluster.member();
  const at = await setAll(cluster, "0");
  // The transaction is answered before it releases its locks.
  await scheduler.run(100);
  const image = cluster.kill("c");
  const counting = database.count({}, { at, deadlineMs: clock.monotonicMs() + 500 });
  await rejects(scheduler.until(counting), { code: "no_leader" });
  equal(await cluster.member().text(keysIn(cluster, 0)[0]), "0");
  const scanning = database.scan({}, { ...cluster.member().soon, limit: 99 });
  await cluster.start([["c", image]], { isArchiving: false });
  deepEqual((await scheduler.until(scanning)).entries.map(textOf), all("0"));
  deepEqual(await textsAt(cluster, "c"), all("0"));
});

Deno.test("An eventual read of a node without shards takes no version that VACUUM has just passed", async () => {
  await using cluster = await placedCluster({ retentionMs: 100 });
  const { node: { database }, scheduler } = cluster.member();
  for (let count = 0; count < 4; count++) {
    // After a pause the horizons leap, and the node hears of it later.
    await cluster.run(2_000);
    for (const value of ["0", "1"]) {
      await setAll(cluster, value);
      const options = { ...cluster.member().soon, freshness: { kind: "eventual" } } as const;
      await doesNotReject(scheduler.until(database.count({}, options)));
    }
  }
});

Deno.test("PlacedReads shows no value long after its end, though its shard is cut off from the oracle", async () => {
  await using cluster = await placedCluster();
  const [brief, lasting] = keysIn(cluster, 0);
  await commit(cluster, putText(lasting, "stays"));
  await commit(cluster, { kind: "put", key: brief, value: text("goes", 3_000_000) });
  const holder = cluster.member("b");
  const { node: { database }, scheduler } = holder;
  cluster.world.hub.isolate("b");
  equal(await holder.text(brief), "goes");
  await cluster.run(5_000);
  equal(database.getNow(brief), undefined);
  await rejects(holder.text(brief), { code: "no_leader" });
  equal(await holder.text(lasting), "stays");
  const stale = database.get(brief, { ...holder.soon, freshness: { kind: "eventual" } });
  equal(textOf((await scheduler.until(stale)).value), "goes");
  cluster.world.hub.heal();
  equal(await holder.text(brief), undefined);
});

// Guarantee: CON-3
Deno.test("A list inside one partition key goes on after VACUUM has passed it in other shards", async () => {
  await using cluster = await unplacedCluster({ retentionMs: 1_000 });
  const { node: { database }, soon, scheduler } = cluster.member();
  const [[own], [other]] = [keysIn(cluster, 0), keysIn(cluster, 1)];
  const range = prefixRange(`{${own}}`);
  await cluster.put(`{${own}}b`, "1");
  const version = await scheduler.until(Promise.resolve(database.fresh(soon)));
  const snapshot = database.hold({ kind: "cursor", owner: "test" }, { version, range });
  for (let count = 0; count < 4; count++) {
    await cluster.run(1_500);
    await cluster.put(other, "1");
  }
  const rest = { ...range, start: `{${own}}a\0` };
  const page = await scheduler.until(database.scan(rest, { ...soon, limit: 5, snapshot }));
  equal(page.entries.length, 1);
});

// Guarantee: AVL-4
Deno.test("A shard without a leader holds up no read of the keys of another", async () => {
  await using cluster = await placedCluster();
  const { node: { database }, scheduler } = cluster.member();
  const [own] = keysIn(cluster, 0);
  const [first, second] = [`{${own}}a`, `{${own}}b`];
  const range = prefixRange(`{${own}}`);
  cluster.kill("c");
  await cluster.run(4_000);
  await cluster.put(first, "1");
  const at = await commit(cluster, putText(second, "2"));
  const { soon } = cluster.member();
  const until = scheduler.until.bind(scheduler);
  const { values } = await until(database.getMany([first, second], soon));
  deepEqual(values.map(textOf), ["1", "2"]);
  equal((await until(database.count(range, soon))).count, 2);
  for (const options of [soon, { ...soon, at }]) {
    const { entries } = await until(database.scan(range, { ...options, limit: 5 }));
    deepEqual(entries.map(textOf), ["1", "2"]);
  }
  equal((await until(database.run(transaction({ reads: [first] }), soon))).outcome, "committed");
  for (const asked of [[first], [first, second]]) {
    const results = await until(database.batch(asked.map((key) => ({ op: "get", key })), soon));
    deepEqual(results.map(({ kind }) => kind), asked.map(() => "read"));
  }
  await rejects(until(database.count({}, soon)), { code: "no_leader" });
});

Deno.test("All keys are held early at a version that only one placed shard has closed", async () => {
  await using cluster = await placedCluster();
  const { node: { database }, scheduler } = cluster.member();
  cluster.kill("c");
  await cluster.run(4_000);
  const range = prefixRange(`{${keysIn(cluster, 0)[0]}}`);
  const { version } = await scheduler.until(database.count(range, cluster.member().soon));
  const holder = { kind: "cursor", owner: "test" } as const;
  throws(() => database.hold(holder, { version }), { code: "version_to_come" });
  database.hold(holder, { version, isEarly: true }).release();
});

function changesOf(cluster: ArchivedCluster): (() => Promise<unknown>)[] {
  return [
    () => reshard(cluster, { kind: "split", shard: 1 }),
    () => place(cluster, []),
    async () => {
      for (const shard of servingAt(cluster, "b")) await moveTo(cluster, shard, "c");
    },
  ];
}

/** Counts groups in small steps, with a change and some seconds between the first two. */
async function queryAcross(
  cluster: ArchivedCluster,
  asked: Pick<QueryOptions, "query" | "index">,
  change: () => Promise<void>,
): Promise<QueryResult> {
  const { node: { database }, clock, scheduler } = cluster.member();
  const [paused, changed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const { yield: turn } = clock;
  let isPaused = false;
  const onStep = () => {
    if (clock.yield !== turn || isPaused) return;
    // The next turn is that between two steps.
    clock.yield = () => {
      [clock.yield, isPaused] = [turn, true];
      paused.resolve();
      return changed.promise;
    };
  };
  const found = database.query(
    {},
    {
      ...{ ...asked, limit: 0, onStep },
      ...{ sizeBytesMax: 60, examinedCountMax: 100, deadlineMs: clock.monotonicMs() + 300_000 },
    },
  );
  await scheduler.until(paused.promise);
  await change();
  await cluster.run(7_000);
  changed.resolve();
  return await scheduler.until(found);
}

Deno.test("a query goes on at its version while its shards are split, placed or moved", async () => {
  await using cluster = await unplacedCluster({ retentionMs: 1_000 });
  for (const change of changesOf(cluster)) {
    const version = await setAll(cluster, "old");
    const query = { where: [], order: [], group: 2 };
    const { groups, version: at } = await queryAcross(cluster, { query }, async () => {
      await commit(cluster, { kind: "delete", key: keys[keys.length - 1] });
      await change();
    });
    deepEqual([groups, at >= version], [[{ value: null, count: keys.length }], true]);
  }
});

Deno.test("a query through an index goes on while its shards are split, placed or moved", async () => {
  await using cluster = await unplacedCluster({ retentionMs: 1_000 });
  await createIndexes(cluster, "", "a");
  for (const change of changesOf(cluster)) {
    await putAll(cluster, keys.map((key, at) => [key, { a: -at }]));
    const { groups, plans } = await queryAcross(cluster, {
      query: { where: [parseCondition("a<=0")], order: [], group: ["a"] },
      index: "a",
    }, async () => {
      await putAll(cluster, keys.map((key, at) => [key, { a: at - 100 }]));
      await change();
    });
    deepEqual(groups, keys.map((_, at) => ({ value: at + 1 - keys.length, count: 1 })));
    ok(plans.every(({ index }) => index?.fields === "a"));
  }
});

Deno.test("PlacedReads cancels a count or scan on local and remote holders when its client is gone", async () => {
  await using cluster = await placedCluster();
  const { node: { database }, soon, scheduler, clock } = cluster.member("b");
  const { prototype } = LocalDatabase;
  for (const method of ["count", "scan"] as const) {
    const original = prototype.atVersion;
    const read = database[method].bind(database);
    let runningCount = 0;
    let isGone = false;
    const onStep = () => {
      if (isGone) throw new Error("disconnected");
    };
    const reading = rejects(read({}, { ...soon, limit: 1, onStep }), /disconnected/);
    // The holders now read as if their shards were endless.
    const endless = async (_at: number, options: Pick<ScanOptions, "onStep">): Promise<never> => {
      runningCount++;
      try {
        for (;; await clock.sleep(10)) options.onStep?.(0);
      } finally {
        runningCount--;
      }
    };
    prototype.atVersion = function (options) {
      return Reflect.apply(original, this, [options, endless]);
    };
    try {
      await cluster.run(500);
      equal(runningCount, 2);
      isGone = true;
      await cluster.run(200);
      equal(runningCount, 0);
      await scheduler.until(reading);
    } finally {
      prototype.atVersion = original;
    }
  }
});
