/**
 * The grace period for job leases that have expired while the database was refusing their workers.
 *
 * Such a worker keeps retrying its acknowledgement or release. A request that would redeliver or bury the job waits
 * briefly, so that the retry comes first and the outage costs no attempt. Waiting keeps the order of the queue.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import type { StoredEntry } from "../node/mod.ts";
import type { ItemName } from "../wire/queue_item.ts";

/** Dependencies of a {@linkcode LeaseGrace}. */
export interface LeaseGraceConfig {
  readonly clock: Clock;
  readonly cluster: { leadershipChangedAtMs?(): number };
  readonly database: { readonly versionNow: number };
}

/** Longer than a worker's pause between two requests, and less than half of the default timeout. */
const graceMs = 2_000;
const refusalCountMax = 10_000;

/** The grace periods that one node observes. */
export class LeaseGrace {
  readonly #config: LeaseGraceConfig;
  /** By the key of the item, oldest first. */
  readonly #refusedAtMs = new Map<string, number>();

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

  /** Returns how long some due jobs still have to be left to their workers. */
  remainingMs(jobs: readonly (ItemName & { readonly entry: StoredEntry })[]): number {
    const { clock, cluster, database } = this.#config;
    const changedAtMs = cluster.leadershipChangedAtMs?.() ?? -Infinity;
    const nowMs = clock.monotonicMs();
    const changedVersion = database.versionNow - (nowMs - changedAtMs) * 1_000;
    let startMs = -Infinity;
    for (const { tryCount, due, entry } of jobs) {
      if (tryCount === 0 || due % 2 !== 0) continue;
      if (entry.version < changedVersion) startMs = Math.max(startMs, changedAtMs);
      startMs = Math.max(startMs, this.#refusedAtMs.get(entry.key) ?? -Infinity);
    }
    return Math.max(0, Math.ceil(startMs + graceMs - nowMs));
  }
}
