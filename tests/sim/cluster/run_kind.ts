/**
 * Kinds of runs of the cluster simulator. A seed draws one, so that no run has to do everything.
 *
 * @module
 */
import { type Random, SeededRandom } from "../../../storage/env/mod.ts";

/** Settings of a run. */
export interface RunKind {
  readonly name: string;
  /** Of 1,000 runs so many are of this kind. */
  readonly share: number;
  /** Time for which faults strike. */
  readonly durationMs: number;
  readonly clientCountMin: number;
  readonly clientCountMax: number;
  /** Longest pause of a client between two requests. */
  readonly thinkMsMax: number;
  /** Longest pause between two main faults, or two of a lane; `Infinity` for a run without any. */
  readonly quietMsMax: number;
  /** Number of keys that clients use as registers. */
  readonly registerCount: number;
  /** Bytes that are written, and members started anew, before the run begins. */
  readonly earlierSizeBytes: number;
  /** Set if the bounds of queues are so small that they fill. */
  readonly isNarrow: boolean;
  /** Latency of sound disks. */
  readonly latencyMs: number;
  /** At the start. */
  readonly shardCount: number;
  /** Set if shards are split and merged all the time. */
  readonly isResharded: boolean;
  /** Set if shards are placed, with so many replicas, and moved all the time. */
  readonly replicaCount?: number;
  /** Set if indexes are made and dropped, and partitions dropped, all the time. */
  readonly isDeclaring?: boolean;
}

/**
 * Five of eight runs begin with several shards, which makes half of all seeds even without the idle ones. Few shards
 * are the most frequent: they cost less, and their transactions meet more often.
 */
const shardCounts = [1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 3, 3, 3, 3, 4, 4, 5, 6, 7, 8];
/** Of so many runs with one shard at the start, and with several, one splits and merges them. */
const reshardedShares = { one: 8, several: 3 };
/** The same for runs with indexes and drops. */
const declaringShares = { one: 4, several: 3 };

/** Half of the runs with several shards place them. With fewer than three replicas no disk is lost. */
const replicaCounts = [3, 3, 3, 3, 2, 1];

const usual: RunKind = {
  name: "run of a new cluster",
  share: 740,
  durationMs: 12_000,
  clientCountMin: 2,
  clientCountMax: 6,
  thinkMsMax: 200,
  quietMsMax: 1_000,
  registerCount: 4,
  earlierSizeBytes: 0,
  isNarrow: false,
  latencyMs: 0.2,
  shardCount: 1,
  isResharded: false,
};

/** All kinds. */
export const runKinds: readonly RunKind[] = [
  usual,
  {
    ...usual,
    name: "long run of a new cluster",
    share: 50,
    durationMs: 45_000,
  },
  {
    ...usual,
    name: "run of a cluster that has lived",
    share: 160,
    // Several times the size of the log.
    earlierSizeBytes: 150_000,
  },
  {
    ...usual,
    name: "run with hundreds of requests in flight",
    share: 48,
    durationMs: 6_000,
    clientCountMin: 150,
    clientCountMax: 300,
    thinkMsMax: 800,
    registerCount: 200,
    isNarrow: true,
    latencyMs: 15,
  },
  {
    ...usual,
    name: "run of an hour",
    share: 2,
    durationMs: 3_600_000,
    thinkMsMax: 30_000,
    quietMsMax: 240_000,
  },
];

/** Without faults, but so busy that transactions over all shards meet all the time. It is never drawn. */
export const busyKind: RunKind = {
  ...usual,
  name: "busy run of several shards",
  share: 0,
  durationMs: 1_500,
  clientCountMin: 1,
  clientCountMax: 2,
  thinkMsMax: 20,
  quietMsMax: Infinity,
  shardCount: 3,
};

/** Faults on sleeping groups, one at a time (`idle/`). It has its own clients, and draws its own layout. */
export const idleKind: RunKind = { ...usual, name: "run of an idle cluster", share: 0 };

/** Every fifth seed is an idle run, so any range of seeds has its part of them, whatever else changes. */
export function isIdleSeed(seed: number): boolean {
  return seed % 5 === 3;
}

/** Draws a kind, each as often as its share says, and for some runs several shards. */
export function drawRunKind(random: Random): RunKind {
  const shards = random.fork("shards");
  const shardCount = shardCounts[shards.below(shardCounts.length)];
  const isResharded = shards.below(reshardedShares[shardCount === 1 ? "one" : "several"]) === 0;
  const isPlaced = (shardCount > 1 || isResharded) && shards.below(2) === 0;
  const replicaCount = isPlaced ? replicaCounts[shards.below(replicaCounts.length)] : undefined;
  const isDeclaring = shards.below(declaringShares[shardCount === 1 ? "one" : "several"]) === 0;
  const drawn = drawListed(random);
  // With several shards, a long or overloaded run costs as much as five others. Two fifths of them remain.
  const isCostly = shardCount > 1 && (drawn.isNarrow || drawn.durationMs > usual.durationMs);
  const listed = isCostly && random.fork("costly").below(5) >= 2 ? usual : drawn;
  return { ...listed, shardCount, isResharded, replicaCount, isDeclaring };
}

/** Draws the number of voters at the start: five in a third of the runs, and otherwise three. */
export function drawFounderCount(random: Random, { replicaCount }: RunKind): number {
  // Three replicas move only among more nodes.
  return random.fork("voters").below(3) < (replicaCount === 3 ? 2 : 1) ? 5 : 3;
}

/** Returns seeds with the longest runs first. One of those at the end of a sweep would leave the other cores idle. */
export function longestFirst(seeds: readonly number[]): number[] {
  const isLong = (seed: number) =>
    !isIdleSeed(seed) && drawRunKind(new SeededRandom(seed)).durationMs >= 600_000;
  return [...seeds.filter(isLong), ...seeds.filter((seed) => !isLong(seed))];
}

/** Returns true if a run has one shard from its start to its end. */
export function hasOneShard({ shardCount, isResharded }: RunKind): boolean {
  return shardCount === 1 && !isResharded;
}

function drawListed(random: Random): RunKind {
  let left = random.below(runKinds.reduce((sum, { share }) => sum + share, 0));
  for (const kind of runKinds) {
    left -= kind.share;
    if (left < 0) return kind;
  }
  return usual;
}
