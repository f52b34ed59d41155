/**
 * Divides the memory limit of a node. The same formulas apply to every limit.
 *
 * @module
 */

const kibibyte = 1_024;
const mebibyte = 1_048_576;
/** Resident size of an idle node. */
const runtimeBytes = 128 * mebibyte;
/** The part of the limit that each optional thread needs, with its buffers and garbage. */
const threadBytes = 256 * mebibyte;
/** The least that an HTTP worker takes under load. */
export const workerBytes: number = 48 * mebibyte;
/** Stands in for a missing limit, so that all sizes are finite. */
const limitBytesMax = 2 ** 50;

/** Peak memory for each byte that a request transfers. */
export const expansions = {
  /** A body is decoded, encoded into commands, logged and stored. Large values that are read take as much. */
  stored: 8,
  /** A body that is forwarded, or consumed in bounded parts. */
  passed: 2,
  /** An etcd result: its entries, their encoding, and the garbage of both. */
  etcdResult: 6,
} as const;

/** The reservation of the largest transaction. Batches and several requests may reserve more, but allocate it gradually. */
export const reservedBytesMax: number = 128 * mebibyte;

/** The percentage of the pooled memory that each pool is guaranteed. It may borrow what the others leave unused. */
const guaranteedPercents = {
  uploads: 8,
  work: 29,
  queries: 4,
  responses: 10,
  http2_responses: 2,
  etcd_connections: 4,
  etcd_watches: 8,
  // Covers its maximum, because a refusal can cost a client its leases.
  etcd_keep_alives: 30,
  etcd_probes: 1,
  etcd_backlog: 2,
  etcd_deleted_keys: 2,
  // These two use what the process has left; see `open_memory.ts`.
  open: 0,
  stream_chunks: 0,
} as const;

/** The name of a pool, as its metrics show it. */
export type PoolName = keyof typeof guaranteedPercents;
export const poolNames = Object.keys(guaranteedPercents) as readonly PoolName[];

/** The sizes for one node, in bytes. */
export interface MemoryPlan {
  readonly limitBytes: number;
  /** These add up to the limit. `storage` is the default of `--storage-memory`, and `headroom` is for garbage. */
  readonly parts: Readonly<
    Record<"runtime" | "storage" | "watchQueues" | "forwarded" | "pools" | "headroom", number>
  >;
  /**
   * The most that each pool may have. That of `work` is also the most that one request may need.
   * `open` and `stream_chunks` may have more, while the resident size allows it.
   */
  readonly poolBytesMax: Readonly<Record<PoolName, number>>;
  /** The pool for one kind of request from other nodes. */
  readonly forwardedBytes: number;
  /** Values that one request may read. */
  readonly resultBytes: number;
  /** Uploads or reads in the admission window of one workload, and the values of one page. */
  readonly windowBytes: number;
  /** Large writes in such a window. Replication copies them several times. */
  readonly writeBytes: number;
  /** The largest body that is parsed without counting its elements. Sixteen may grow 128-fold at once. */
  readonly unscannedBytes: number;
  /** The largest read that reserves nothing, and response that is left to the runtime. That saves a page a third of its cost. */
  readonly uncountedBytes: number;
  /** Unacknowledged entries for each shard and follower. */
  readonly replicationBytes: number;
  /** Each of the four buffers that are kept for a peer. */
  readonly peerBufferBytes: number;
  /** The planner's samples, by an estimate that is about three times their size. */
  readonly sampleBytes: number;
  /** The rate at which etcd's watches may produce garbage. */
  readonly encodedBytesPerMs: number;
  /** The garbage that a thread may accumulate. */
  readonly garbageBytes: number;
  readonly garbageCheckMs: number;
  /** The less memory a node has, the more often it waits for V8's helper threads. The launcher repeats the formula. */
  readonly helperNiceness: number;
  /** The resident sizes from which `garbage_bound.ts` and `memory_guard.ts` act on memory that no pool counts. */
  readonly resident: Readonly<
    Record<"collect" | "reclaim" | "throttle" | "block" | "open" | "displace" | "stop", number>
  >;
  /** Applies to reader threads, and separately to automatic HTTP workers. */
  readonly threadCount: number;
}

/** Returns the plan for a memory limit, which may be `Infinity`. */
export function memoryPlan(limitBytes: number): MemoryPlan {
  const total = Math.min(limitBytes, limitBytesMax);
  // What remains beside the runtime, a quarter for storage and the headroom. Released request limits derive from it.
  const requestBytes = Math.max(16 * mebibyte, 0.65 * total - runtimeBytes);
  const part = (divisor: number): number => Math.floor(requestBytes / divisor);
  // Much of the other memory does not shrink with the limit, so storage gives way.
  const storageBytes = Math.min(total / 4, (total - 384 * mebibyte) / 2.5);
  const fixed = {
    runtime: runtimeBytes,
    storage: clamp(storageBytes - storageBytes % mebibyte, 16 * mebibyte, 1_024 * mebibyte),
    watchQueues: Math.min(total / 32, 64 * mebibyte),
    forwarded: part(6),
    headroom: total / 10,
  };
  const pools = Object.values(fixed).reduce((left, sizeBytes) => left - sizeBytes, total);
  // About 50 MiB of the resident size are pages of the executable, which the kernel reclaims before it kills.
  const stopBytes = Math.min(0.95 * total + 16 * mebibyte, total);
  return {
    limitBytes,
    parts: { ...fixed, pools: Math.max(16 * mebibyte, pools) },
    poolBytesMax: {
      uploads: part(2),
      work: part(1),
      queries: part(2),
      responses: part(2),
      http2_responses: part(8),
      etcd_connections: Math.min(part(4), 2_048 * mebibyte),
      etcd_watches: total / 8,
      etcd_keep_alives: total / 12,
      etcd_probes: total / 64,
      etcd_backlog: Math.min(total / 64, 256 * mebibyte),
      etcd_deleted_keys: total / 20,
      open: total / 8,
      stream_chunks: total / 32,
    },
    // About four kinds are busy at once.
    forwardedBytes: Math.floor(fixed.forwarded / 4),
    resultBytes: part(expansions.stored),
    windowBytes: part(16),
    writeBytes: part(48),
    unscannedBytes: clamp(part(16 * 128), 32 * kibibyte, 512 * kibibyte),
    uncountedBytes: clamp(total / 8_192, 64 * kibibyte, 512 * kibibyte),
    replicationBytes: clamp(part(128), mebibyte / 2, 16 * mebibyte),
    peerBufferBytes: Math.min(part(256), 4 * mebibyte),
    sampleBytes: Math.min(total / 32, 64 * mebibyte),
    encodedBytesPerMs: total / 8_000,
    garbageBytes: total / 16,
    garbageCheckMs: clamp(total / (25 * mebibyte), 20, 100),
    helperNiceness: clamp(total / (50 * mebibyte) - 10, 0, 10),
    resident: {
      collect: total / 2,
      reclaim: Math.min(Math.max(0.6 * total, total - 400 * mebibyte), 0.8 * total),
      throttle: 0.8 * total,
      block: stopBytes - Math.max(total / 12, 48 * mebibyte),
      open: stopBytes - total / 12,
      displace: stopBytes - total / 40,
      stop: stopBytes,
    },
    threadCount: Math.max(0, Math.floor(limitBytes / threadBytes) - 2),
  };
}

/** Returns what the pools have together. HTTP workers beyond those that the plan allows for take from it. */
export function pooledBytes({ parts, threadCount }: MemoryPlan, workerCount: number): number {
  return parts.pools - workerBytes * Math.max(0, workerCount - threadCount);
}

/** Returns the memory that a pool has however much the others use. */
export function guaranteedBytes({ parts, poolBytesMax }: MemoryPlan, name: PoolName): number {
  return Math.min(poolBytesMax[name], guaranteedPercents[name] / 100 * parts.pools);
}

function clamp(value: number, min: number, max: number): number {
  return Math.floor(Math.max(min, Math.min(value, max)));
}
