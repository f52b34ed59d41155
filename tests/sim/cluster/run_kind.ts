/**
 * Kinds of runs of the cluster simulator. A seed draws one, so that no run has to do everything.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";
import {
  type Configuration,
  drawConfiguration,
  drawOne,
  type Limits,
} from "../configuration/configuration.ts";

/** Settings of a run. */
export interface RunKind extends Configuration {
  readonly name: string;
  /** Of 1,000 runs so many are of this kind. */
  readonly share: number;
  /** Time for which faults strike. */
  readonly durationMs: number;
  /** Multiplies the durations of the main faults; 1 by default. */
  readonly durationScale?: number;
  readonly clientCountMin: number;
  readonly clientCountMax: number;
  /** Longest pause of a client between two requests. */
  readonly thinkMsMax: number;
  /** Longest pause between two main faults, or two of a lane; `Infinity` for a run without any. */
  readonly quietMsMax: number;
  /** Bytes that are written, and members started anew, before the run begins. */
  readonly earlierSizeBytes: number;
  /** Set if the bounds of queues are so small that they fill. */
  readonly isNarrow: boolean;
  /** Latency of sound disks. */
  readonly latencyMs: number;
  /** Set if shards are split and merged all the time. */
  readonly isResharded: boolean;
  /** Set if shards are placed, with so many replicas, and moved all the time. */
  readonly replicaCount?: number;
  /** Set if indexes are made and dropped, and partitions dropped, all the time. */
  readonly isDeclaring?: boolean;
}

/** Requests must meet on the registers, and a read must outlast an election. */
export const clusterLimits: Limits = { keyCount: { min: 2, max: 12 }, retentionMs: { min: 500 } };
/** Hundreds of clients need as many registers, and values that fit the small queues. */
const overloadLimits: Limits = {
  ...clusterLimits,
  keyCount: { min: 400, max: 400 },
  valueSizeBytesMax: { max: 100 },
};

/** The configuration of directed tests, which draw none. */
export const plainConfiguration: Configuration = {
  nodeCount: 3,
  shardCount: 1,
  retentionMs: 120_000,
  memoryLimitBytes: Infinity,
  keysPerTransactionMax: 4,
  valueSizeBytesMax: 200,
  batchSizeMax: 8,
  keyCount: 4,
  keyWindowFraction: 1,
  knobs: [],
};

/** Of so many runs with one shard at the start, and with several, one splits and merges them. */
const reshardedShares = { one: 8, several: 3 };
/** The same for runs with indexes and drops. */
const declaringShares = { one: 4, several: 3 };

/** Half of the runs with several shards place them. With fewer than three replicas no disk is lost. */
const replicaCounts = [3, 3, 3, 3, 2, 1];

const usual: RunKind = {
  ...plainConfiguration,
  name: "run of a new cluster",
  share: 140,
  durationMs: 12_000,
  clientCountMin: 2,
  clientCountMax: 6,
  thinkMsMax: 200,
  quietMsMax: 1_000,
  earlierSizeBytes: 0,
  isNarrow: false,
  latencyMs: 0.2,
  isResharded: false,
};

/** Most runs are short, because another configuration finds more than further faults in the same one. */
const short = { durationMs: 4_000, durationScale: 0.4 };

/** All kinds. */
export const runKinds: readonly RunKind[] = [
  usual,
  { ...usual, name: "short run of a new cluster", share: 620, ...short },
  {
    ...usual,
    name: "long run of a new cluster",
    share: 30,
    durationMs: 45_000,
  },
  {
    ...usual,
    name: "run of a cluster that has lived",
    ...short,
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

/** Draws a kind, each as often as its share says, and its configuration. */
export function drawRunKind(random: Random): RunKind {
  const shards = random.fork("shards");
  const { shardCount, nodeCount } = drawConfiguration(random, clusterLimits);
  const isResharded = shards.below(reshardedShares[shardCount === 1 ? "one" : "several"]) === 0;
  const isPlaced = (shardCount > 1 || isResharded) && shards.below(2) === 0;
  const replicaCount = isPlaced ? Math.min(nodeCount, drawOne(shards, replicaCounts)) : undefined;
  const isDeclaring = shards.below(declaringShares[shardCount === 1 ? "one" : "several"]) === 0;
  const drawn = drawListed(random);
  // With many replicas, a long or overloaded run costs as much as ten others.
  const isCostly = nodeCount * shardCount > 9 &&
    (drawn.isNarrow || drawn.durationMs > usual.durationMs);
  const listed = isCostly ? usual : drawn;
  const configuration = drawConfiguration(random, listed.isNarrow ? overloadLimits : clusterLimits);
  return { ...listed, ...configuration, isResharded, replicaCount, isDeclaring };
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
