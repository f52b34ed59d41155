/**
 * Metrics of key expiry on one replica.
 *
 * A key expires when the replica applies a log entry at or after its expiry time, and nothing is written for it.
 * The meter therefore follows the applied version through the expiry index, in short background steps. It reads
 * nothing while no key is due. It holds no snapshot, so it misses a key that VACUUM removes first.
 *
 * @module
 */
import type { Clock, Logger, Timer } from "../../../storage/env/mod.ts";
import { dropsOf, ReadTask, readWithoutBlocking } from "../../../storage/mod.ts";
import { expiryTreeKey, hasExpired, nextDue, parseExpiryKey } from "../model/expiry_index.ts";
import { firstEntries } from "../model/range_walk.ts";
import { Refresher } from "../model/refresher.ts";
import type { Replica } from "./replica.ts";
import type { ReadStore } from "../model/replica_store.ts";

/** Dependencies of an {@linkcode ExpiryMeter}. */
export interface ExpiryMeterConfig {
  readonly replica: Pick<
    Replica,
    "lastVersion" | "versionNow" | "horizons" | "isServing" | "isFollowing"
  >;
  readonly engine: Pick<ReadStore, "cursor" | "entry">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The shards of a node share the work of one step. */
  readonly shardCount: number;
}

/** Counters since the start of the node. */
export interface ExpiryCounts {
  /** Log entries that expired at least one key. */
  expire: number;
  expired_key: number;
}

/** Expirations whose time has passed, and which no applied entry has reached. */
export interface ExpiryBacklog {
  readonly expiryLagMs: number;
  readonly expiryBacklogCount: number;
}

const stepKeyCount = 512;
/** Checking a key reads its value. This many bytes count as one more key. */
const bytesPerKey = 512;
const pauseMs = 10;
const backlogCountMax = 10_000;
const noBacklog = { lagMs: 0, count: 0 };
/** Beyond it, consecutive entries count as one. */
const pendingCountMax = 4_096;

/** Counts the expired keys of a replica. */
export class ExpiryMeter {
  readonly counts: ExpiryCounts = { expire: 0, expired_key: 0 };
  readonly #config: ExpiryMeterConfig;
  /** The first index key that is not counted yet. */
  #position = "";
  /** A lower bound of the expiry times that are not counted yet. */
  #nextDue = 0;
  /** Last versions of the entries that may have expired such keys. */
  #pending: number[] = [];
  /** Last version of the entry that was counted last. */
  #countedVersion = 0;
  #timer: Timer | undefined;
  /** A step ends if this changes while it waits. */
  #resetCount = 0;
  #running: Promise<void> | undefined;
  #isStopped = false;
  /** The last measured backlog. */
  #backlog = noBacklog;
  readonly #backlogRefresher = new Refresher();

  constructor(config: ExpiryMeterConfig) {
    this.#config = config;
    this.reset();
  }

  /** Continues after the replica's last version, for example after a Raft snapshot. */
  reset(): void {
    this.#resetCount++;
    this.#nextDue = this.#config.replica.lastVersion + 1;
    this.#position = expiryTreeKey(this.#nextDue, "");
    this.#pending = [];
  }

  /** Notes an applied entry. @param earliestDue The earliest expiry time that it wrote. */
  applied(earliestDue: number): void {
    const { lastVersion, isServing } = this.#config.replica;
    // During a split or a merge, the source shard counts.
    if (!isServing) return this.reset();
    this.#nextDue = Math.min(this.#nextDue, earliestDue);
    if (lastVersion < this.#nextDue) return;
    this.#pending[Math.min(this.#pending.length, pendingCountMax)] = lastVersion;
    this.#schedule();
  }

  /**
   * Adds the backlog of this replica to that of others. A standby has none: it is behind by design. On a slow disk,
   * it reports the measurement that the previous call started.
   */
  addBacklog(others: ExpiryBacklog): ExpiryBacklog {
    const { lastVersion, versionNow, isFollowing } = this.#config.replica;
    if (isFollowing || versionNow < this.#nextDue || versionNow <= lastVersion) {
      this.#backlog = noBacklog;
      return others;
    }
    const countMax = backlogCountMax - others.expiryBacklogCount;
    this.#backlogRefresher.refresh(() => this.#measureBacklog(countMax));
    const { lagMs, count } = this.#backlog;
    return {
      expiryLagMs: Math.max(others.expiryLagMs, lagMs),
      expiryBacklogCount: others.expiryBacklogCount + Math.min(count, countMax),
    };
  }

  #measureBacklog(countMax: number): void {
    const { engine, replica: { lastVersion: version, versionNow } } = this.#config;
    if (this.#isStopped || versionNow <= version) return;
    const [start, end] = [version, versionNow].map((after) => expiryTreeKey(after + 1, ""));
    using opened = new DisposableStack();
    const cursor = opened.adopt(engine.cursor({ start, end, version }), (one) => one.close());
    const lagMs = cursor.isValid ? (versionNow - parseExpiryKey(cursor.key).due) / 1_000 : 0;
    let count = 0;
    for (; cursor.isValid && count < countMax; cursor.next()) count++;
    this.#backlog = { lagMs, count };
  }

  /** Waits for a running step, whose cursor keeps tables open. The step logs its own failure. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#resetCount++;
    this.#timer?.cancel();
    await this.#running?.catch(() => {});
  }

  #schedule(): void {
    if (this.#isStopped) return;
    this.#timer ??= this.#config.clock.setTimer(pauseMs, async () => {
      try {
        await (this.#running = this.#step());
      } catch (error) {
        this.#config.logger.log("debug", "expiry_not_counted", { error: String(error) });
        this.reset();
      }
      this.#timer = undefined;
      if (this.#nextDue <= this.#config.replica.lastVersion) this.#schedule();
    });
  }

  async #step(): Promise<void> {
    const { engine, clock, shardCount, replica } = this.#config;
    const { lastVersion: version, horizons } = replica;
    const resetCount = this.#resetCount;
    const drops = dropsOf(horizons);
    const end = expiryTreeKey(version + 1, "");
    let left = stepKeyCount / shardCount;
    const metered: Pick<ReadStore, "entry"> = {
      entry(key, at) {
        const found = engine.entry(key, at);
        if (found !== undefined) left -= (found.valueEnd - found.valueStart) / bytesPerKey;
        return found;
      },
    };
    const range = { start: this.#position, end };
    const { entries, nextKey } = await firstEntries({ store: engine, clock, range, version }, left);
    const expiries = entries.map(({ key }) => parseExpiryKey(key));
    using task = new ReadTask();
    for (const [slot, { due, key }] of expiries.entries()) {
      if (resetCount !== this.#resetCount) return;
      this.#position = entries[slot].key;
      if (left <= 0) return;
      const isExpired = await task.lookup(() => hasExpired(metered, key, due, drops), {
        items: () => expiries.slice(slot),
        read: (one) => hasExpired(engine, one.key, one.due),
      });
      if (isExpired && resetCount === this.#resetCount) this.#count(due);
      left--;
    }
    await readWithoutBlocking(() => {
      if (resetCount !== this.#resetCount) return;
      this.#position = nextKey ?? end;
      if (nextKey !== undefined) return;
      this.#nextDue = nextDue(engine, { after: version, version: replica.lastVersion });
      this.#pending = this.#pending.filter((last) => last >= this.#nextDue);
    });
  }

  #count(due: number): void {
    this.counts.expired_key++;
    if (due <= this.#countedVersion) return;
    this.counts.expire++;
    while (this.#countedVersion < due) this.#countedVersion = this.#pending.shift() ?? due;
  }
}
