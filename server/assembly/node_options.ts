/**
 * Translates settings into the options of storage, Raft and the shards.
 *
 * @module
 */
import { treeOptionsDefault } from "../../storage/mod.ts";
import type { ServerConfig } from "../config/config.ts";
import { memoryPlan } from "../config/memory_plan.ts";
import { memoryLimitOf } from "../config/memory_settings.ts";
import { type NumberSettingName, settingBounds } from "../config/settings.ts";
import { Node } from "../node/lifecycle.ts";

/** Returns the options of one data thread. Limits of the process are divided among its data threads. */
export function nodeOptions(
  config: ServerConfig,
  overrides: Partial<Record<NumberSettingName, number>> = {},
): Parameters<typeof Node.open>[0]["options"] {
  const perThread = (name: NumberSettingName) =>
    Math.ceil((overrides[name] ?? config.number(name)) / config.number("dataThreads"));
  const { parts, replicationBytes, resultBytes, forwardedBytes, sampleBytes } = memoryPlan(
    memoryLimitOf(config),
  );
  return {
    resultSizeBytesMax: Math.max(resultBytes, config.number("valueSizeMax")),
    peerPoolSizeBytes: forwardedBytes / config.number("dataThreads"),
    sampleMemoryBytes: sampleBytes,
    retentionMs: config.number("retention"),
    historySizeBytesMax: perThread("etcdHistoryMax"),
    keepsLocalSnapshot: config.text("etcdListen") !== undefined,
    upkeepMs: config.number("vacuumInterval"),
    handOverMs: config.number("handOver"),
    clockOffsetMsMax: config.number("clockOffsetMax"),
    raft: {
      heartbeatMs: config.number("heartbeat"),
      electionTimeoutMs: config.number("electionTimeout"),
      isLeaseOn: config.isOn("leaseReads"),
      inFlightSizeBytesMax: replicationBytes,
    },
    watchCountMax: config.number("watchesMax"),
    watch: { queuesSizeBytesMax: parts.watchQueues },
    watchLagMsMax: config.number("watchLagMax"),
    valueSizeBytesMax: config.number("valueSizeMax"),
    memoryBudgetBytes: Math.max(settingBounds("memoryBudget")[0], perThread("memoryBudget")),
    dataThreadCount: config.number("dataThreads"),
    blockCacheBytes: perThread("blockCache"),
    metadataCacheBytes: perThread("metadataCache"),
    raftCacheBytes: perThread("raftCache"),
    tree: {
      table: {
        ...treeOptionsDefault.table,
        blockSizeBytes: config.number("blockSize"),
        compression: config.word("compression"),
      },
      memtableSizeBytesMax: config.number("memtableSize"),
      isAutovacuumOn: config.isOn("autovacuum"),
      autovacuumDeadRatio: config.number("vacuumDeadRatio") / 100,
      vacuumIoBytesPerSecond: perThread("vacuumIoMax"),
    },
    log: {
      logSizeBytesMax: config.number("logSizeMax"),
      segmentSizeBytes: config.number("logSegmentSize"),
    },
  };
}
