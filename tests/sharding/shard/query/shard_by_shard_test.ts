/**
 * Counts and totals that read local shards one by one, compared with a merged walk.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { MergedStore } from "../../../../sharding/router/merged_store.ts";
import type { QueryOptions, QueryResult } from "../../../../sharding/shard/api/database.ts";
import { parseMeasures } from "../../../../sharding/shard/documents/language.ts";
import { entriesOf } from "../../../../sharding/shard/indexes/entries.ts";
import { prefixRange, treeRange } from "../../../../sharding/shard/model/key_codec.ts";
import type { ReadStore, StoreRange } from "../../../../sharding/shard/model/replica_store.ts";
import type { ShardMap } from "../../../../sharding/shard/model/shard_map.ts";
import { encodeHead } from "../../../../sharding/shard/model/value.ts";
import { walkRange } from "../../../../sharding/shard/model/range_walk.ts";
import { StepQueue } from "../../../../sharding/shard/query/run.ts";
import { queryRead } from "../../../../sharding/shard/reads/query.ts";
import { ByteWriter, latin1Decode } from "../../../../storage/env/mod.ts";
import { emptyCatalog, type Engine, noHorizons } from "../../../../storage/mod.ts";
import { applyEntry, memoryDisk, openEngine } from "../../../support/storage/engine_fixture.ts";
import { askedOf, indexOf } from "./indexed_tree.ts";
import { stillClock } from "./lanes.ts";
import { isSweep } from "../../../support/share.ts";

const keyCount = 60;
const index = indexOf("a");
const totals = { groupBy: [], measures: parseMeasures("sum", "n") };

/** Trees over the keys `c/0/x` and up. A shard is named by the last digits of the numbers that it stores. */
class Shards implements AsyncDisposable {
  readonly store = new MergedStore({} as ShardMap, []);
  /** How many cursors were opened on `store`. */
  mergedCount = 0;
  readonly #engines = new Map<string, Engine>();

  static async open(...layouts: string[]): Promise<Shards> {
    const shards = new Shards();
    for (const name of new Set(layouts.join(" ").split(" "))) {
      shards.#engines.set(name, await openShard(name));
    }
    const cursor = shards.store.cursor.bind(shards.store);
    shards.store.cursor = (range: StoreRange) => {
      shards.mergedCount++;
      return cursor(range);
    };
    shards.use(layouts[0]);
    return shards;
  }

  use(layout: string): void {
    const names = layout.split(" ");
    const shardOf = (key: string): number =>
      names.findIndex((name) => name.includes(key.slice(-3, -2)));
    const map = { shardOf, onlyShardOf: () => undefined } as unknown as ShardMap;
    this.store.use(map, names.map((name) => this.#engines.get(name) as ReadStore));
  }

  async sum(conditions: string, options: Partial<QueryOptions>): Promise<QueryResult> {
    const clock = { ...stillClock, defer: queueMicrotask };
    const replica = {
      store: this.store,
      horizons: { ...noHorizons, catalog: { ...emptyCatalog, indexes: [index] } },
      samplesOf: () => undefined,
      recordIndexUse() {},
      hold: () => ({ isEnded: false, release() {} }),
    };
    const query = { ...askedOf(conditions).query, totals } as const;
    const limits = {
      limit: 0,
      sizeBytesMax: 60,
      examinedCountMax: Infinity,
      deadlineMs: Infinity,
    };
    return await queryRead.read({
      range: prefixRange("c/"),
      options: { query, isExplained: true, ...limits, ...options, at: 1, after: undefined },
      steps: new StepQueue(clock),
    }, { replica, clock, deadlineMs: Infinity } as never);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const engine of this.#engines.values()) await engine.close();
  }
}

async function openShard(digits: string): Promise<Engine> {
  const head = new ByteWriter();
  encodeHead(head, { contentType: "application/json" });
  const writes = [{ key: "kother", value: "\0" }];
  for (let n = 0; n < keyCount; n++) {
    if (!digits.includes(String(n % 10))) continue;
    const key = `c/${n}/x`;
    const object = { a: n % 7, n };
    const json = JSON.stringify(object);
    writes.push({ key: `k${key}`, value: latin1Decode(head.view(), 0, head.length) + json });
    for (const entry of entriesOf(index, key, { json, object }).keys) {
      writes.push({ key: entry, value: "\0" });
    }
  }
  const engine = await openEngine({ disk: memoryDisk() });
  applyEntry(engine, writes);
  await engine.flush();
  return engine;
}

const paths: readonly (readonly [conditions: string, options: Partial<QueryOptions>])[] = [
  ["", {}],
  ["", { reverse: true }],
  ["a>1", { index: "" }],
  ["a>1", { index: "a" }],
  ["a:1,3,6", { index: "a" }],
  ["/2:1,3,4,7,10,12,13,15,26,31,38,44,53,59", {}],
];

Deno.test("A total has the result and the plan of a merged walk, wherever its steps end", async () => {
  await using shards = await Shards.open("012 empty 3 456789");
  for (const [conditions, path] of paths) {
    for (const sizeBytesMax of [1, 50, 130, 1e6]) {
      const merged = await shards.sum(conditions, { ...path, sizeBytesMax, isSample: true });
      ok(merged.matchedCount > 0 && shards.mergedCount > 0, conditions);
      equal(merged.plans[0].index?.fields, path.index || undefined);
      shards.mergedCount = 0;
      const found = await shards.sum(conditions, { ...path, sizeBytesMax });
      // The byte count includes each step's partial totals, so it depends on where the steps end.
      deepEqual({ ...found, examinedBytes: 0 }, { ...merged, examinedBytes: 0 });
      equal(shards.mergedCount, 0);
    }
  }
});

Deno.test("The limit on examined entries applies to all local shards together", async () => {
  await using shards = await Shards.open("012 3 456789");
  for (let examinedCountMax = 0; examinedCountMax <= keyCount; examinedCountMax++) {
    const { stoppedBy, examinedCount } = await shards.sum("", { examinedCountMax });
    const expected = examinedCountMax < keyCount
      ? ["examined", examinedCountMax + 1]
      : [undefined, keyCount];
    deepEqual([stoppedBy, examinedCount], expected);
  }
});

Deno.test(
  "A split or a merge after any step leaves a total unchanged",
  { ignore: !isSweep },
  async () => {
    const layouts = [
      "012 345 6789",
      "0 12 345 6789",
      "012 34 5 6789",
      "012345 6789",
      "012 3456789",
    ];
    await using shards = await Shards.open(...layouts);
    for (const [conditions, path] of paths) {
      let stepCount = 0;
      const { totals, examinedCount } = await shards.sum(conditions, {
        ...path,
        onStep: () => stepCount++,
      });
      ok(stepCount > 3);
      for (const layout of layouts) {
        for (let changedAt = 1; changedAt < stepCount; changedAt++) {
          shards.use(layouts[0]);
          let step = 0;
          const onStep = (): void => ++step === changedAt ? shards.use(layout) : undefined;
          const found = await shards.sum(conditions, { ...path, onStep });
          deepEqual([found.totals, found.examinedCount], [totals, examinedCount]);
        }
      }
    }
  },
);

Deno.test("An unordered walk visits each key once, shard by shard, even if the shards change", async () => {
  await using shards = await Shards.open("7 empty 2 5", "7 empty 25");
  const { store } = shards;
  const range = treeRange(prefixRange("c/"));
  const hold = () => ({ isEnded: false, release() {} });
  const walk = { store, range, hold, clock: stillClock, version: 1, deadlineMs: Infinity };
  let digits = "";
  await walkRange({ ...walk, isUnordered: true }, ({ key }) => {
    digits += key.at(-3);
    shards.use("7 empty 25");
    return true;
  });
  equal(digits, "777777222222555555");
});
