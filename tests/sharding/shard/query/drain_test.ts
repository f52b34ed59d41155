/**
 * Totals over a cursor that is drained, compared with totals that visit every key.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { MergedStore } from "../../../../sharding/router/merged_store.ts";
import { parseMeasures, type Query } from "../../../../sharding/shard/documents/language.ts";
import type { ReadStore, StoreRange } from "../../../../sharding/shard/model/replica_store.ts";
import type { ShardMap } from "../../../../sharding/shard/model/shard_map.ts";
import {
  encodeHead,
  type EnvelopeHead,
  expiryFlag,
} from "../../../../sharding/shard/model/value.ts";
import { FieldScanner } from "../../../../sharding/shard/query/field_scanner.ts";
import { walkStep } from "../../../../sharding/shard/query/step.ts";
import type { QueryStep, StepResult } from "../../../../sharding/shard/query/step_messages.ts";
import {
  ByteWriter,
  latin1Bytes,
  latin1Decode,
  SeededRandom,
} from "../../../../storage/env/mod.ts";
import { type Engine, noHorizons } from "../../../../storage/mod.ts";
import { treeOptions, treeOptionsDefault } from "../../../../storage/model/options.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import { drop, fill, keysUnder } from "../../../support/storage/drop_fixture.ts";
import { applyEntry, memoryDisk, openEngine } from "../../../support/storage/engine_fixture.ts";
import { stillClock } from "./lanes.ts";
import { RandomJson } from "./random_json.ts";

/** Places every range on all shards. */
const spreadMap = { onlyShardOf: () => undefined } as unknown as ShardMap;
const totals = { groupBy: [], measures: parseMeasures("sum", "a") };
const sum: Query = { where: [], order: [], totals };
const wholeStep: QueryStep = {
  ...{ query: sum, range: {}, at: 1, after: undefined, isReverse: false, isKeysOnly: false },
  ...{ limit: 0, examinedCountMax: Infinity, examinedSizeBytesMax: Infinity },
};

function open(blockSizeBytes: number): Promise<Engine> {
  const table = { ...treeOptionsDefault.table, blockSizeBytes, restartInterval: 3, expiryFlag };
  return openEngine({ disk: memoryDisk(), options: treeOptions({ table, isAutovacuumOn: false }) });
}

function envelope(body: Uint8Array, head: Partial<EnvelopeHead> = {}): string {
  const out = new ByteWriter();
  encodeHead(out, { contentType: "application/json", ...head });
  out.bytes(body);
  return latin1Decode(out.view(), 0, out.length);
}

/** Runs a step, and counts the keys that it visits one by one. */
async function run(
  tree: ReadStore,
  step: QueryStep,
  { mayDrain = true, clock = stillClock } = {},
): Promise<{ result: StepResult; visitCount: number }> {
  let visitCount = 0;
  const cursor = (range: StoreRange) => {
    const opened = tree.cursor(range);
    const next = opened.next.bind(opened);
    opened.next = () => (visitCount++, next());
    if (!mayDrain) opened.drain = undefined;
    return opened;
  };
  const store = { cursor } as ReadStore;
  const replica = { store, horizons: noHorizons, samplesOf: () => undefined, recordIndexUse() {} };
  const hold = () => ({ isEnded: false, release() {} });
  const result = await walkStep({ replica, clock, hold, deadlineMs: Infinity }, step);
  return { result, visitCount };
}

Deno.test(
  "draining a cursor changes neither totals nor the point at which a step ends",
  withShare({ few: 3, sweep: 30 }, async (share) => {
    for (const seed of share.of(numbersTo(2_000))) {
      const random = new SeededRandom(seed);
      const json = new RandomJson(random);
      const isOneIn = (count: number) => random.below(count) === 0;
      // Some keys are prefixes of others.
      const keys = numbersTo(400).map((number) => number.toString(4)).sort();
      const engines = [await open(json.pick([256, 2_048])), await open(512)];
      const stores = [engines[0], engines[0], new MergedStore(spreadMap, engines)];
      let drainedCount = 0;
      for (let version = 1; version <= 10; version++) {
        const valueOf = () =>
          envelope(isOneIn(6) ? json.document() : latin1Bytes(`{"a":${random.below(1e6) / 100}}`), {
            ...isOneIn(20) && { expiry: version + random.below(4) },
            ...isOneIn(20) && { contentType: json.pick(["text/plain", "application/geo+json"]) },
            ...isOneIn(20) && { lease: "lease", writer: "node/token" },
          });
        for (const [shard, engine] of engines.entries()) {
          const [first, rarity] = [random.below(400), json.pick([1, 5, 30])];
          const chosen = version === 1 ? keys : keys.slice(first, first + 99);
          const writes = chosen.filter(() => version === 1 || isOneIn(rarity)).map((key) => (
            { key: `k${key}${"+".repeat(shard)}`, value: isOneIn(12) ? undefined : valueOf() }
          ));
          if (version === 8) drop(engine, `k${json.pick(keys).slice(0, 3)}`);
          else applyEntry(engine, writes);
          if (isOneIn(3)) await engine.flush();
        }
        for (const _ of numbersTo(8)) {
          const { where, totals: { measures, groupBy } = totals } = isOneIn(3) ? json.query() : sum;
          const [start, end] = [json.pick(keys), json.pick(keys)].sort();
          const step: QueryStep = {
            ...wholeStep,
            query: { ...sum, where, totals: { measures, groupBy: isOneIn(4) ? groupBy : [] } },
            at: isOneIn(2) ? version : 1 + random.below(version),
            isReverse: isOneIn(10),
            ...isOneIn(2) && { range: { start, end } },
            ...isOneIn(4) && { examinedCountMax: 1 + random.below(200) },
            ...isOneIn(4) && { examinedSizeBytesMax: 1 + random.below(4_000) },
          };
          const store = json.pick<ReadStore>(stores);
          const drained = await run(store, step);
          const visited = await run(store, step, { mayDrain: false });
          deepEqual(drained.result, visited.result);
          drainedCount += visited.visitCount - drained.visitCount;
        }
      }
      for (const engine of engines) await engine.close();
      ok(drainedCount > 0, `seed ${seed}`);
    }
  }),
);

Deno.test("a sum drains memtables and tables, pauses, and ignores writes during its pauses", async () => {
  for (const isFlushed of [false, true]) {
    const engine = await open(1_048_576);
    const keys = keysUnder("k", 2_000);
    const value = envelope(latin1Bytes(`{"a":1,"b":"${"x".repeat(100)}"}`));
    fill(engine, keys, value);
    if (isFlushed) await engine.flush();
    let [nowMs, pauseCount] = [0, 0];
    const write = () => {
      const added = keys.filter((_, at) => at % 97 === pauseCount).map((key) => `${key}+`);
      fill(engine, added, value);
      return Promise.resolve(void pauseCount++);
    };
    ok((await run(engine, wholeStep)).visitCount < 300);
    const clock = { monotonicMs: () => nowMs += 5, yield: write };
    const { result } = await run(engine, wholeStep, { clock });
    await engine.close();
    deepEqual(result.totals?.rows, [[[], 2_000, [[2_000, "2000", 0, 1]]]]);
    // One pause for each 16 KiB.
    ok(pauseCount >= 14, `${pauseCount} pauses`);
  }
});

Deno.test("FieldScanner.scan() judges a document without the bytes around it", () => {
  const bytes = latin1Bytes('x {"a":1}  }');
  const scanner = new FieldScanner([["a"]]);
  for (let end = 1; end <= bytes.length; end++) {
    equal(scanner.scan(bytes, 1, end), end >= 9 && end <= 11, `${end}`);
  }
});
