/**
 * Lets bounded-staleness reads of several shards use the version of an earlier read, without asking another node.
 *
 * A version that the oracle gives after some time is above every write that was acknowledged before that time. So once
 * some shards have closed it, it satisfies their reads for as long as that time is within the bound. While such reads
 * arrive, new versions are closed in the background.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import { FreshnessKeeper } from "../shard/replica/freshness_keeper.ts";

/** A version of the oracle that a shard has closed. */
export interface Snapshot {
  readonly version: number;
  /** A time on this node's monotonic clock before the version was requested. */
  readonly requestedAtMs: number;
}

/** Dependencies of {@linkcode RecentSnapshots}. */
export interface RecentSnapshotsConfig {
  readonly clock: Clock;
  /** Has some shards close a new version of the oracle, and returns it. */
  close(shards: ReadonlySet<number>, deadlineMs: number): Promise<number>;
}

/** An idle shard holds back the version of the others. So a large bound is renewed as often as this one. */
const renewedBoundMsMax = 2_000;
/** A shard that has had no bounded read for this long is no longer renewed, and can become idle. */
const renewedMs = 10_000;

/** The newest snapshot of each shard. */
export class RecentSnapshots {
  readonly #config: RecentSnapshotsConfig;
  readonly #keeper: FreshnessKeeper;
  readonly #byShard = new Map<number, Snapshot>();
  /** The time of each shard's last bounded read. */
  readonly #readAtMs = new Map<number, number>();

  constructor(config: RecentSnapshotsConfig) {
    this.#config = config;
    this.#keeper = new FreshnessKeeper({
      clock: config.clock,
      freshAtMs: () => this.#common(this.#readAtMs.keys())?.requestedAtMs ?? -Infinity,
      refresh: ({ deadlineMs }) => this.#renew(deadlineMs),
    });
  }

  /** Returns a version that the shards have closed, and that is within a bound; undefined if none is known. */
  within(boundMs: number, shards: ReadonlySet<number>): number | undefined {
    const nowMs = this.#config.clock.monotonicMs();
    for (const shard of shards) this.#readAtMs.set(shard, nowMs);
    this.#keeper.wanted(Math.min(boundMs, renewedBoundMsMax), nowMs);
    const snapshot = this.#common(shards);
    return snapshot && nowMs - snapshot.requestedAtMs < boundMs ? snapshot.version : undefined;
  }

  /** Records that some shards have closed a version. */
  record(shards: Iterable<number>, snapshot: Snapshot): void {
    for (const shard of shards) {
      const known = this.#byShard.get(shard)?.version ?? 0;
      if (snapshot.version >= known) this.#byShard.set(shard, snapshot);
    }
  }

  /** Ends the renewals. */
  stop(): void {
    this.#keeper.stop();
  }

  /** Returns the snapshot with the lowest version, which all of the shards have therefore closed. */
  #common(shards: Iterable<number>): Snapshot | undefined {
    let lowest: Snapshot | undefined;
    for (const shard of shards) {
      const snapshot = this.#byShard.get(shard);
      if (snapshot === undefined) return undefined;
      if (lowest === undefined || snapshot.version < lowest.version) lowest = snapshot;
    }
    return lowest;
  }

  async #renew(deadlineMs: number): Promise<void> {
    const requestedAtMs = this.#config.clock.monotonicMs();
    for (const [shard, readAtMs] of this.#readAtMs) {
      if (requestedAtMs - readAtMs > renewedMs) this.#readAtMs.delete(shard);
    }
    const shards = new Set(this.#readAtMs.keys());
    if (shards.size === 0) return;
    this.record(shards, { version: await this.#config.close(shards, deadlineMs), requestedAtMs });
  }
}
