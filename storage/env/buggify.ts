/**
 * Points where a simulation makes production code take a rare but legal way: close a batch early,
 * lose a lease, forget a cached block. Outside of a simulation each costs a comparison.
 *
 * The code behind a point must be correct at any time: it breaks no promise.
 *
 * Source: "buggify" of FoundationDB's simulator (Zhou et al., 2021).
 *
 * @module
 */

/** All points. A simulation reports those that it never reached. */
export const buggifyPoints = [
  /** A memtable is frozen before it is full. */
  "memtable_frozen_early",
  /** An entry spills its writes to disk although they fit into a memtable. */
  "entry_spilled",
  /** A cached block is read again from the disk. */
  "block_forgotten",
  /** The disk counts as slow for a while, so table reads are asynchronous. */
  "read_slow",
  /** A write is slowed down without need. */
  "write_slowed",
  /** A tree is compacted before it has to be. */
  "merge_early",
  /** A command becomes a log entry of its own. */
  "entry_alone",
  /** A command is refused as if too many waited. */
  "proposal_refused",
  /** A follower gets one entry at a time. */
  "append_single",
  /** A leader defers messages although its node is not busy. */
  "deferral_early",
  /** A small wave of entries holds back the next one. */
  "wave_small",
  /** A leader does not trust its lease and asks the other members. */
  "lease_lapsed",
  /** A member promises its vote to nobody. */
  "vote_withheld",
  /** All members wait equally long before they stand for election. */
  "election_time_equal",
  /** The log drops entries that followers still need, so they need a raft snapshot. */
  "log_let_go",
  /** A healthy leader hands its leadership over. */
  "leadership_given_up",
  /** A piece of a raft snapshot is lost. */
  "snapshot_piece_lost",
  /** A raft snapshot is refused for now. */
  "snapshot_refused",
  /** A group falls asleep as early as it may. */
  "sleep_early",
  /** Other work runs between two entries that are applied, or between two steps of one (`steps.ts`). */
  "apply_interrupted",
  /** Other work runs in the middle of a range read. */
  "walk_interrupted",
  /** A watch falls behind although its queue has room. */
  "watch_overtaken",
  /** Versions are reserved for a short time only. */
  "window_short",
  /** The keeper of a cluster skips a round. */
  "keeper_idle",
  /** Versions are asked for by a call, on the node that gives them too. */
  "oracle_asked",
  /** The oracle may give few versions before it has to commit a window. */
  "oracle_window_short",
  /** An attempt to split or merge fails between two pieces. */
  "copy_interrupted",
  /** A transaction with claims does not settle in a shard, which has to ask for the outcome. */
  "claim_settle_lost",
  /** A scan caches and skips even the shortest run of dead keys. */
  "dead_range_short",
  /** A few awake groups count as more than 32, and sleep sooner. */
  "groups_crowded",
  /** A few groups count as more than 128, and renew their leases only under frequent reads. */
  "groups_many",
  /** Reads of a few shards queue for a shared closing, as those of 32 do. */
  "closing_queued",
  /** A transaction over a few shards retries like one over more than 64. */
  "transaction_wide",
  /** The leaders of a few shards are assigned by hash, as those of more than 64 are. */
  "leaders_hashed",
  /** A transaction joins a round although it has met no lock. */
  "round_joined",
  /** A node that receives a transaction coordinates it, although the others are near. */
  "home_nearby",
  /** The coordinator of a round does not settle it in a shard. */
  "round_settle_lost",
  /** A range check searches its two sources in the other order. */
  "range_search_reversed",
  /** Small files are written and synced in pieces, as those above 256 KiB are. */
  "sync_piece_small",
  /** A sweep for lagging watches takes long enough to hand out partial pieces. */
  "watch_sweep_long",
  /** A lease with two members is swept, as one with 64 is. */
  "lease_swept_early",
  /** The records and markers of a queue's jobs are swept after a second, instead of 30. */
  "queue_swept_early",
] as const;

/** One of {@linkcode buggifyPoints}. */
export type BuggifyPoint = typeof buggifyPoints[number];

/** The running simulation, which decides at each point for all nodes of this thread. */
export const simulation: {
  takesRareWay?: (point: BuggifyPoint) => boolean;
  onMark?: (name: string) => void;
  onRaceWindow?: (name: string) => Promise<void> | undefined;
} = {};

/** Marks a rare path. A seed sweep finds the names, which must be literals, and reports those it never reached. */
export function coverageMark(name: string, isReached = true): void {
  if (isReached) simulation.onMark?.(name);
}

/**
 * Stands between a background job's read and the commit that checks it, so that a test can hold the job there. The
 * failed check has the coverage mark `race lost: NAME`, which `tests/sim/races/` must reach.
 */
export function raceWindow(name: string): Promise<void> | undefined {
  return simulation.onRaceWindow?.(name);
}

/** Tells whether to take the rare way now. Always false outside of a simulation. */
export function buggify(point: BuggifyPoint): boolean {
  return simulation.takesRareWay !== undefined && simulation.takesRareWay(point);
}
