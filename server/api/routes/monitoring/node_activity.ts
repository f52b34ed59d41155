/**
 * The recent activity that each data thread reports for `/v1/nodes`.
 *
 * On the wire between nodes: fields are added, and never change their meaning.
 *
 * @module
 */
import { sumBy } from "../../../../storage/env/mod.ts";
import type { NodeActivity } from "../../../node/mod.ts";
import type { RequestServer } from "../../../requests/pipeline/request_server.ts";
import type { ThreadView } from "../../../telemetry/advice.ts";
import { latencyOf, RecentCounts } from "../../../telemetry/recent_counts.ts";

/** The period that rates and latencies cover. */
export const activityWindowMs = 10_000;
/** Fewer syncs say little about a disk, so their period grows until it has this many. */
export const syncCountMin = 3;
/** One minute of the steps of the load chart. */
const sampleCountMax = 31;
/** A step's timer may fire this early. */
const toleranceMs = 500;

/** A memory pool or a cache. */
export interface PoolUse {
  readonly name: string;
  readonly usedBytes: number;
  readonly capacityBytes: number | null;
}

/** The report of one data thread. Those of a node's threads are summed, apart from `process`. */
export interface ActivityReport {
  readonly threads: readonly Pick<
    ThreadView,
    "name" | "kind" | "busyRatio" | "waitRatio" | "delayMs" | "isStopped"
  >[];
  readonly process: {
    readonly uptimeMs: number;
    readonly coreCount: number;
    readonly busyCores: number | null;
    readonly residentBytes: number;
    readonly limitBytes: number | null;
    readonly isUnderPressure: boolean;
    readonly pools: readonly PoolUse[];
  };
  readonly caches: readonly PoolUse[];
  readonly gauges: { readonly lockedKeyCount: number; readonly queuedCount: number };
  /** Absent until the thread has run for one step. */
  readonly recent?: {
    readonly perSecond: Readonly<Record<RateName, number>>;
    /** Histogram buckets. */
    readonly readTimes: readonly number[];
    readonly writeTimes: readonly number[];
    readonly syncTimes: readonly number[];
    readonly syncSumMs: number;
  };
}

export type RateName =
  | "reads"
  | "writes"
  | "shed"
  | "syncs"
  | "readBytes"
  | "writtenBytes"
  | "lockWaits"
  | "failedChecks"
  | "aborts";

/** Samples the counters of one data thread and its HTTP workers. */
export class ActivityMeter {
  readonly #server: RequestServer;
  readonly #startedAtMs: number;
  readonly #counts = new RecentCounts<ReturnType<typeof countsOf>>(sampleCountMax);

  constructor(server: RequestServer) {
    this.#server = server;
    this.#startedAtMs = server.context.clock.monotonicMs();
    this.sample();
  }

  sample(): void {
    this.#counts.add(countsOf(this.#server), this.#server.context.clock.monotonicMs());
  }

  async report(): Promise<ActivityReport> {
    const { context: { clock, meter, node }, fronts, memory } = this.#server;
    await fronts?.gather();
    const activity = node.activity?.();
    const { queuedCount, memoryLimitBytes, memoryPressure } = this.#server.admissionStatus();
    return {
      threads: [
        ...meter ? [{ name: "main", kind: "data", ...meter.load() } as const] : [],
        ...fronts?.threads ?? [],
      ],
      process: {
        uptimeMs: Math.round(clock.monotonicMs() - this.#startedAtMs),
        coreCount: navigator.hardwareConcurrency,
        busyCores: meter?.busyCores() ?? null,
        residentBytes: Deno.memoryUsage().rss,
        limitBytes: memoryLimitBytes,
        isUnderPressure: memoryPressure,
        pools: Object.entries(memory)
          .map(([name, pool]) => poolUse(name, [pool.usedBytes, pool.capacityBytes])),
      },
      caches: activity === undefined ? [] : cachesOf(activity),
      gauges: { lockedKeyCount: activity?.lockedKeyCount ?? 0, queuedCount },
      recent: this.#recent(),
    };
  }

  #recent(): ActivityReport["recent"] {
    const isLongEnough = (spanMs: number): boolean => spanMs >= activityWindowMs - toleranceMs;
    const growth = this.#counts.growth(({ spanMs }) => isLongEnough(spanMs));
    const syncs = this.#counts.growth(({ spanMs, counts }) =>
      isLongEnough(spanMs) && latencyOf(counts.syncTimes).count >= syncCountMin
    );
    if (growth === undefined || syncs === undefined) return undefined;
    const { spanMs, counts } = growth;
    const rate = (count: number): number => count * 1_000 / spanMs;
    return {
      perSecond: {
        reads: rate(counts.readCount),
        writes: rate(counts.writeCount),
        shed: rate(counts.shedCount),
        syncs: rate(latencyOf(counts.syncTimes).count),
        readBytes: rate(counts.readBytes + counts.compactionReadBytes),
        writtenBytes: rate(counts.writtenBytes + counts.compactionWrittenBytes),
        lockWaits: sumBy(this.#server.context.node.lockWaits(), ([, perSecond]) => perSecond),
        failedChecks: rate(counts.failedCheckCount),
        aborts: rate(counts.abortCount),
      },
      readTimes: counts.readTimes,
      writeTimes: counts.writeTimes,
      syncTimes: syncs.counts.syncTimes,
      syncSumMs: syncs.counts.syncSumMs,
    };
  }
}

function countsOf(server: RequestServer) {
  const { counts, disk } = server.context.node.activity?.() ?? {};
  return {
    ...server.counts.data,
    shedCount: server.counts.admission.shedCount,
    readTimes: server.timesOf("read"),
    writeTimes: server.timesOf("write"),
    syncTimes: disk?.syncDuration.bucketCounts ?? [],
    syncSumMs: disk?.syncDuration.sumMs ?? 0,
    readBytes: disk?.readBytes ?? 0,
    writtenBytes: disk?.writtenBytes ?? 0,
    compactionReadBytes: counts?.compactionReadBytes ?? 0,
    compactionWrittenBytes: counts?.compactionWrittenBytes ?? 0,
    failedCheckCount: counts?.failedCheckCount ?? 0,
    abortCount: counts?.abortCount ?? 0,
  };
}

function cachesOf({ memory }: NodeActivity): PoolUse[] {
  return [
    poolUse("memtables", [memory.memtableBytes, memory.memtableBytesMax]),
    poolUse("block_cache", [memory.blockCacheBytes, memory.blockCacheBytesMax]),
    poolUse("metadata_cache", [memory.metadataCacheBytes, memory.metadataCacheBytesMax]),
    poolUse("raft_cache", [memory.raftCacheBytes, memory.raftCacheBytesMax]),
  ];
}

function poolUse(name: string, [usedBytes, capacityBytes]: readonly [number, number]): PoolUse {
  return { name, usedBytes, capacityBytes: Number.isFinite(capacityBytes) ? capacityBytes : null };
}
