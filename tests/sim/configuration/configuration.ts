/**
 * The description from which the seed of every simulator draws its configuration.
 *
 * `drawConfiguration` gives the cluster and the workload of a run, `drawNodeOptions` the options of each start of a
 * node, and `drawSubset` the features and kinds of fault. A run with everything enabled spends little time on any one
 * combination, and some features hide the bugs of others: see Groce et al., "Swarm Testing" (ISSTA 2012).
 *
 * @module
 */
import type { NodeOptions } from "../../../server/node/options.ts";
import type { Random } from "../../../storage/env/mod.ts";
import type { TreeOptions } from "../../../storage/mod.ts";

const kibibyte = 1_024;

/** The values of each dimension. A repeated value is more likely, and the expensive extremes are rarer. */
const dimensions = {
  /** Voters at the start. */
  nodeCount: [1, 1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 5],
  /** Shards at the start. */
  shardCount: [1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 3, 3, 3, 3, 4, 4, 5, 6, 7, 8],
  /** Shortest time for which old versions stay readable. */
  retentionMs: [0, 20, 150, 500, 15_000, 120_000],
  /** Bounds the memtables and the results of a node. It is scaled down as the data is. */
  memoryLimitBytes: [512 * kibibyte, 2_048 * kibibyte, Infinity, Infinity],
  keysPerTransactionMax: [1, 2, 3, 4, 4, 6, 12],
  valueSizeBytesMax: [0, 20, 100, 300, 300, 3_000],
  /** Operations of a batch, jobs of a take, or entries of a page. */
  batchSizeMax: [1, 2, 3, 5, 8, 32],
  keyCount: [1, 2, 4, 4, 12, 40, 90, 400, 2_000],
  /** The fraction of the keys that is in use at one time (`key_range.ts`). */
  keyWindowFraction: [0.01, 0.05, 0.3, 1, 1],
} satisfies Record<string, readonly number[]>;

/** The name of a number that a seed draws. */
export type Dimension = keyof typeof dimensions;

/** Inclusive bounds on the dimensions in which a simulator cannot take every value. */
export type Limits = Partial<Record<Dimension, { readonly min?: number; readonly max?: number }>>;

/** The configuration of one run. */
export interface Configuration extends Readonly<Record<Dimension, number>> {
  /** The groups of options that its nodes vary, beyond those that all nodes vary. */
  readonly knobs: readonly Knob[];
}

/** What the nodes of a run have in common. A `Configuration` is one. */
export interface CommonOptions extends Partial<Pick<Configuration, "memoryLimitBytes" | "knobs">> {
  readonly retentionMs: number;
  /** Set if queues have small bounds. */
  readonly isNarrow?: boolean;
  /** Set if members draw samples for the planner. */
  readonly isSampled?: boolean;
  /** Set if the log takes large entries, such as a page of another cluster. */
  readonly isRoomy?: boolean;
  /** Set if groups fall asleep soon. */
  readonly isIdle?: boolean;
  /** Set for memtables of a few writes, where a run writes too little to fill larger ones. */
  readonly isTiny?: boolean;
}

type Options = Partial<NodeOptions>;

/** Each knob draws a group of options, and returns the fields that it replaces. */
const knobs = {
  "tree shape": (random, { tree }) => ({
    // The final check of disk use needs autovacuum at full speed.
    tree: {
      ...drawTreeOptions(random, tree?.memtableSizeBytesMax),
      isAutovacuumOn: true,
      vacuumIoBytesPerSecond: 0,
    },
  }),
  "large caches": () => ({
    blockCacheBytes: 1_024 * kibibyte,
    metadataCacheBytes: 1_024 * kibibyte,
  }),
  "log writes": (random, { log }) => ({
    log: {
      ...log,
      ...random.below(2) === 0 && { frameSizeBytesMax: kibibyte },
      directWriteSizeBytesMax: drawOne(random, [0, 256, 256 * kibibyte]),
      markDelayMs: drawOne(random, [5, 50]),
    },
  }),
  "replication windows": (random, { raft }) => ({
    raft: {
      inFlightEntryCountMax: drawOne(random, [1, 2, 64]),
      entryPaceMs: drawOne(random, [0, 2, 20]),
      appendSizeBytesMax: drawOne(random, [600, 4 * kibibyte, 1_024 * kibibyte]),
      inFlightCountMax: drawOne(random, [1, 2, 64]),
      ...raft,
    },
  }),
  "snapshot chunks": (random) => ({
    snapshots: {
      chunkSizeBytes: drawOne(random, [5_000, 32 * kibibyte]),
      sourceCountMax: drawOne(random, [2, 8]),
    },
  }),
  "watch buffers": (random, { watch }) => ({
    watch: {
      queueEventCountMax: drawOne(random, [1, 4, 4_096]),
      queueSizeBytesMax: drawOne(random, [600, 1_024 * kibibyte]),
      pieceEventCountMax: drawOne(random, [1, 5, 1_024]),
      pieceSizeBytesMax: drawOne(random, [300, 1_024 * kibibyte]),
      ...watch,
    },
  }),
} satisfies Record<string, (random: Random, options: Options) => Options>;

/** The name of a group of options. */
export type Knob = keyof typeof knobs;

/** Draws a configuration. It depends only on the seed of `random`, and each dimension is independent of the others. */
export function drawConfiguration(random: Random, limits: Limits = {}): Configuration {
  const numbers = Object.entries(dimensions).map(([name, values]) => {
    const { min = 0, max = Infinity } = limits[name as Dimension] ?? {};
    const allowed = values.filter((value) => value >= min && value <= max);
    if (allowed.length === 0) throw new RangeError(`No ${name} is between ${min} and ${max}`);
    return [name, drawOne(random.fork(name), allowed)];
  });
  return {
    ...Object.fromEntries(numbers) as Record<Dimension, number>,
    knobs: drawSubset(random.fork("knobs"), Object.keys(knobs) as Knob[]),
  };
}

/**
 * Draws features or kinds of fault: sometimes all, often few, and at least `countMin`. The result depends only on the
 * seed of `random`, so pass a fork. Each name has a stream of its own, so that a new one hardly changes the others.
 */
export function drawSubset<Name extends string>(
  random: Random,
  names: readonly Name[],
  { countMin = 0 }: { readonly countMin?: number } = {},
): Name[] {
  const share = drawOne(random.fork("share"), [0.1, 0.25, 0.25, 0.5, 0.5, 0.5, 0.75, 1]);
  const ranks = names.map((name) => random.fork(name).fraction());
  const rankMax = Math.max(share, ...ranks.toSorted((a, b) => a - b).slice(0, countMin));
  return names.filter((_, at) => ranks[at] <= rankMax);
}

/** Draws one of the values. */
export function drawOne<Value>(random: Random, values: readonly Value[]): Value {
  return values[random.below(values.length)];
}

/** Draws an integer between inclusive bounds, each of which gets at least a quarter of the draws. */
export function drawSize(random: Random, min: number, max: number): number {
  const choice = random.below(4);
  return choice === 0 ? min : choice === 1 ? max : min + random.below(max - min + 1);
}

/** Draws distinct values in a random order: `count`, or all if there are fewer. */
export function drawSome<Value>(random: Random, values: readonly Value[], count: number): Value[] {
  const left = [...values];
  const length = Math.min(count, left.length);
  return Array.from({ length }, () => left.splice(random.below(left.length), 1)[0]);
}

/** Draws the options of a tree around the size of its memtables, which is tiny by default. */
export function drawTreeOptions(
  random: Random,
  memtableSizeBytesMax: number = drawOne(random, [1, 2, 2, 8]) * kibibyte,
): TreeOptions {
  const one = <Value>(values: readonly Value[]): Value => drawOne(random, values);
  const level0FileCountCompact = one([1, 2, 2, 4]);
  const level0FileCountSlow = level0FileCountCompact + one([1, 6]);
  return {
    table: {
      blockSizeBytes: one([128, 256, 1_024, 4_096]),
      restartInterval: one([1, 4, 16]),
      compression: one(["none", "none", "none", "none", "none", "none", "deflate", "zstd"]),
      filterBitsPerKey: one([1, 10]),
    },
    memtableSizeBytesMax,
    frozenMemtableCountMax: one([1, 2, 4]),
    level0FileCountCompact,
    level0FileCountSlow,
    level0FileCountStop: level0FileCountSlow + one([1, 4]),
    level1SizeBytesMax: one([1, 2, 4]) * memtableSizeBytesMax,
    tableSizeBytesTarget: one([0.5, 1, 2]) * memtableSizeBytesMax,
    slowdownMsMax: one([0, 2]),
    isAutovacuumOn: one([true, true, true, false]),
    autovacuumDeadRatio: one([0.05, 0.25, 0.55]),
    vacuumIoBytesPerSecond: one([0, 50_000, 1_000_000]),
  };
}

/**
 * The longest is twice the shortest: with the rates of clocks beside it, a lease still ends before anybody
 * may be elected.
 */
const electionTimeoutsMs = [300, 400, 600];

/** An entry fits the smallest segment, whoever leads. `ankylo serve` refuses settings that break this. */
const entrySizeBytesMax = 7_000;

/** A copy over a link still takes several pages. */
const roomyEntrySizeBytesMax = 24_000;
const roomyLog = {
  segmentSizeBytes: 256 * kibibyte,
  logSizeBytesMax: 1_024 * kibibyte,
  frameSizeBytesMax: 128 * kibibyte,
};

/** Draws the options of one start. The small sizes have tables merged, and logs truncated, every few seconds. */
export function drawNodeOptions(random: Random, common: CommonOptions): Options {
  const { memoryLimitBytes = Infinity } = common;
  const options: Options = {
    ...drawBaseOptions(random, common),
    ...memoryLimitBytes < Infinity &&
      { memoryBudgetBytes: memoryLimitBytes / 8, resultSizeBytesMax: memoryLimitBytes / 8 },
  };
  for (const name of common.knobs ?? []) Object.assign(options, knobs[name](random, options));
  return options;
}

function drawBaseOptions(random: Random, common: CommonOptions): Options {
  const one = <Value>(values: readonly Value[]): Value => drawOne(random, values);
  const segmentSizeBytes = one([8, 8, 16, 64]) * kibibyte;
  const memtableSizeBytesMax = one(common.isTiny ? [2, 2, 4, 16] : [16, 16, 32, 64]) * kibibyte;
  const entryBytes = common.isRoomy === true ? roomyEntrySizeBytesMax : entrySizeBytesMax;
  return {
    retentionMs: common.retentionMs * one([1, 1, 3]),
    upkeepMs: one([500, 1_500, 5_000]),
    sweepEveryMs: 2_000,
    sampleLookMs: common.isSampled === true ? 300 : 0,
    blockCacheBytes: one([0, 16, 1_024]) * kibibyte,
    // About half of the starts evict table metadata, and half evict the entries of other groups.
    metadataCacheBytes: (segmentSizeBytes > 8 * kibibyte ? 4 : 1_024) * kibibyte,
    raftCacheBytes: (memtableSizeBytesMax > 16 * kibibyte ? 16 : 1_024) * kibibyte,
    // A quarter of the starts serve one forwarded request of each kind at a time.
    peerPoolSizeBytes: segmentSizeBytes === 16 * kibibyte ? kibibyte : Infinity,
    handOverMs: one([0, 500, 2_000]),
    // A build takes many steps.
    buildKeyCount: Math.ceil(memtableSizeBytesMax / (8 * kibibyte)),
    watch: common.isNarrow
      ? { queueEventCountMax: 4, queueSizeBytesMax: 400, queuesSizeBytesMax: 800 }
      : {},
    tree: {
      level0FileCountCompact: 2,
      level0FileCountSlow: 3,
      level0FileCountStop: 5,
      slowdownMsMax: 2,
      table: {
        blockSizeBytes: one([256, 1_024, 4_096]),
        restartInterval: 8,
        compression: "none",
        filterBitsPerKey: 10,
      },
      memtableSizeBytesMax,
      level1SizeBytesMax: 4 * memtableSizeBytesMax,
      tableSizeBytesTarget: memtableSizeBytesMax,
    },
    log: common.isRoomy === true ? roomyLog : {
      segmentSizeBytes,
      logSizeBytesMax: one([3, 3, 5]) * segmentSizeBytes,
      frameSizeBytesMax: segmentSizeBytes / 2,
    },
    raft: {
      electionTimeoutMs: one(electionTimeoutsMs),
      isLeaseOn: one([true, true, true, false]),
      // Under full load, a follower for which no entry is kept needs one raft snapshot after the other.
      followerKeptMs: one([common.isNarrow ? 1_000 : 0, 1_000, 1_000, 60_000]),
      cacheSizeBytes: one([0, 4, 64]) * kibibyte,
      quietAfterMs: one(common.isIdle === true ? [300, 500, 700] : [500, 1_500, 10_000]),
      entrySizeBytesMax: entryBytes,
      proposalSizeBytesMax: entryBytes,
      ...common.isNarrow ? narrow : {},
    },
  };
}

/** A few commands fill each of these. */
const narrow = {
  waitingSizeBytesMax: 6_000,
  entrySizeBytesMax: 500,
  inFlightEntryCountMax: 2,
  appendSizeBytesMax: 600,
  inFlightCountMax: 2,
  inFlightSizeBytesMax: 1_500,
};
