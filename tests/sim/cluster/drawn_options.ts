/**
 * Options of a simulated member, drawn at each of its starts: no two members need have the same.
 *
 * Small sizes have tables flushed and merged, and logs cut, every few seconds.
 *
 * @module
 */
import type { NodeOptions } from "../../../server/node/options.ts";
import type { Random } from "../../../storage/env/mod.ts";
import { tinyTree } from "../single_node.ts";

/** Settings that all members of a run share. */
export interface CommonOptions {
  /** Shortest time for which old versions stay readable. */
  readonly retentionMs: number;
  /** Set if queues have small bounds. */
  readonly isNarrow: boolean;
  /** Set if members draw samples for the planner. */
  readonly isSampled?: boolean;
  /** Set if the log takes large entries, such as a page of another cluster. */
  readonly isRoomy?: boolean;
  /** Set if groups fall asleep soon. */
  readonly isIdle?: boolean;
}

const kibibyte = 1_024;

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

/** Draws the options of one start. */
export function drawOptions(random: Random, common: CommonOptions): Partial<NodeOptions> {
  const one = <Value>(values: readonly Value[]) => values[random.below(values.length)];
  const segmentSizeBytes = one([8, 8, 16, 64]) * kibibyte;
  const memtableSizeBytesMax = one([16, 16, 32, 64]) * kibibyte;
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
    buildKeyCount: memtableSizeBytesMax / (8 * kibibyte),
    watch: common.isNarrow
      ? { queueEventCountMax: 4, queueSizeBytesMax: 400, queuesSizeBytesMax: 800 }
      : {},
    tree: {
      ...tinyTree,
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
