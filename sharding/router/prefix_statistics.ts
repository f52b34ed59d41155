/**
 * The statistics of a prefix over all its shards, whether they are on this node or placed on others.
 *
 * @module
 */
import { type Clock, Slices } from "../../storage/env/mod.ts";
import { fieldsOf, foldsOf } from "../shard/indexes/entries.ts";
import { treeKeyOf } from "../shard/model/key_codec.ts";
import { fieldText } from "../shard/documents/language.ts";
import { countDistinct, cutsOf, type Stretch, valuesIn } from "../shard/statistics/distinct.ts";
import {
  countSample,
  type PrefixStatistics,
  type SampleCounts,
  summarize,
} from "../shard/statistics/summary.ts";
import type { HolderKind } from "./holder_calls.ts";
import type { AskShard } from "./placed_reads.ts";

/** The entries that are counted in all shards together, and at least in each. */
const countedMax = 8_192;
const countedMin = 256;
/** The part of a request's time after which distinct values are scaled up. */
const distinctPart = 0.5;

const countsKind: HolderKind<
  // Release 0.6.0 rounds large integers unless `isExact` is set.
  { readonly prefix: string; readonly countMax: number; readonly isExact: true },
  SampleCounts & { readonly indexes: readonly (readonly [field: string, version: number])[] }
> = {
  name: "sample_counts",
  async answer({ prefix, countMax }, { shard, clock, deadlineMs }) {
    const sample = await shard.sampleOf(prefix, deadlineMs);
    return {
      ...await countSample(sample, { countMax, slices: new Slices(clock) }),
      indexes: shard.replica.catalog.indexes
        .filter((index) =>
          index.prefix === treeKeyOf(prefix) && index.tail === undefined &&
          index.wholeVersion > 0 &&
          index.legacyRules === undefined && !foldsOf(index)[0]
        )
        .map((index) => [fieldText(fieldsOf(index)[0]), index.version]),
    };
  },
};

const cutsKind: HolderKind<number, readonly string[]> = {
  name: "index_cuts",
  answer: (version, { shard }) => cutsOf(shard.engine, version),
};

const valuesKind: HolderKind<readonly Stretch[], readonly string[]> = {
  name: "index_values",
  answer: (stretches, { shard: { replica }, clock }) =>
    valuesIn(stretches, {
      store: replica.store,
      version: Math.max(replica.lastVersion, replica.versionNow),
      slices: new Slices(clock),
    }),
};

/** The calls that holders answer for statistics. */
export const statisticsKinds: readonly HolderKind<never, unknown>[] = [
  countsKind,
  cutsKind,
  valuesKind,
];

/** Returns the statistics of a prefix. @param shards Those that may have keys of it. */
export async function prefixStatistics(
  prefix: string,
  { shards, clock, deadlineMs }: {
    readonly shards: readonly AskShard[];
    readonly clock: Clock;
    readonly deadlineMs: number;
  },
): Promise<PrefixStatistics> {
  const countMax = Math.max(countedMin, Math.floor(countedMax / shards.length));
  const all = await Promise.all(
    shards.map((ask) => ask(countsKind, { prefix, countMax, isExact: true })),
  );
  const statistics = await summarize(all, new Slices(clock));
  const indexes = new Map(
    all[0].indexes.filter(([, version]) =>
      all.every(({ indexes }) => indexes.some(([, other]) => other === version))
    ),
  );
  const sizes = all.map(({ entryCount }) => entryCount);
  const largest = shards[sizes.indexOf(Math.max(...sizes))];
  const eachMs = distinctPart * (deadlineMs - clock.monotonicMs()) / indexes.size;
  const fields = [...statistics.fields];
  for (const [place, field] of fields.entries()) {
    const version = indexes.get(field.field);
    if (version === undefined) continue;
    const distinctCount = await countDistinct({
      clock,
      endMs: clock.monotonicMs() + eachMs,
      cuts: () => largest(cutsKind, version),
      values: (stretches) => Promise.all(shards.map((ask) => ask(valuesKind, stretches))),
    });
    fields[place] = { ...field, distinctCount, isIndexed: true };
  }
  return { ...statistics, fields };
}
