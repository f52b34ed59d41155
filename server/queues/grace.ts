/**
 * The grace period for job leases that have expired while the database was refusing their workers.
 *
 * Such a worker keeps retrying its acknowledgement or release. A request that would redeliver or bury the job waits
 * briefly, so that the retry comes first and the outage costs no attempt. Waiting keeps the order of the queue.
 *
 * Another change of leader interrupts a grace period but does not restart it. Otherwise, the job of one dead worker
 * would block its queue for as long as leaders keep changing.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import type { StoredEntry } from "../node/mod.ts";
import type { ItemName } from "./formats/queue_item.ts";

/** Dependencies of a {@linkcode LeaseGrace}. */
export interface LeaseGraceConfig {
  readonly clock: Clock;
  readonly cluster: { leadershipChangedAtMs?(): number };
  readonly database: { readonly versionNow: number };
}

type DueJob = ItemName & { readonly prefix: string; readonly entry: StoredEntry };

/** The time for which one queue has been available to the workers of its expired job leases. */
interface Availability {
  /** Leases that had expired at this version have had their whole grace period. */
  readonly completedVersion: number;
  /** The version at which `availableMs` was zero. */
  readonly startVersion: number;
  availableMs: number;
  readAtMs: number;
}

/** How often a waiting request reads the queue again. */
export const gracePollMs = 100;
/** Longer than a worker's pause between two requests, and less than half of the default timeout. */
const graceMs = 2_000;
const refusalCountMax = 10_000;

/** The grace periods that one node observes. */
export class LeaseGrace {
  readonly #config: LeaseGraceConfig;
  /** By the key of the item, oldest first. */
  readonly #refusedAtMs = new Map<string, number>();
  /** By the prefix of the queue. It is cleared once the leaders are stable. */
  readonly #availability = new Map<string, Availability>();

  constructor(config: LeaseGraceConfig) {
    this.#config = config;
  }

  /** Notes that the worker of an item could not extend or release it. */
  noteRefusal(key: string): void {
    const refusals = this.#refusedAtMs;
    const nowMs = this.#config.clock.monotonicMs();
    refusals.delete(key);
    refusals.set(key, nowMs);
    for (const [oldest, atMs] of refusals) {
      if (refusals.size <= refusalCountMax && nowMs - atMs < graceMs) break;
      refusals.delete(oldest);
    }
  }

  /**
   * Returns how long some due jobs still have to be left to their workers, at least. Call it after each successful
   * read of their queue, which shows that the queue is available.
   */
  remainingMs(jobs: readonly DueJob[]): number {
    const { clock, cluster, database } = this.#config;
    const changedAtMs = cluster.leadershipChangedAtMs?.() ?? -Infinity;
    const nowMs = clock.monotonicMs();
    const changedVersion = database.versionNow - (nowMs - changedAtMs) * 1_000;
    const isStable = nowMs - changedAtMs >= graceMs;
    if (isStable) this.#availability.clear();
    let startMs = -Infinity;
    for (const { prefix, tryCount, due, entry } of jobs) {
      if (tryCount === 0 || due % 2 !== 0) continue;
      if (!isStable && entry.version < changedVersion) {
        const { completedVersion, availableMs } = this.#noteRead(prefix, nowMs);
        if (due > completedVersion) {
          startMs = Math.max(startMs, Math.min(changedAtMs, nowMs - availableMs));
        }
      }
      startMs = Math.max(startMs, this.#refusedAtMs.get(entry.key) ?? -Infinity);
    }
    return Math.max(0, Math.ceil(startMs + graceMs - nowMs));
  }

  /** Counts the time since a queue was last read. */
  #noteRead(prefix: string, nowMs: number): Availability {
    const current = this.#availability.get(prefix);
    if (current !== undefined) {
      // A longer interval may have been an outage.
      current.availableMs += Math.min(nowMs - current.readAtMs, 2 * gracePollMs);
      current.readAtMs = nowMs;
      if (current.availableMs < graceMs) return current;
    }
    const next = {
      completedVersion: current?.startVersion ?? 0,
      startVersion: this.#config.database.versionNow,
      availableMs: 0,
      readAtMs: nowMs,
    };
    this.#availability.set(prefix, next);
    return next;
  }
}
