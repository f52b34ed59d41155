/**
 * Versions of one shard among several: the oracle gives them, entry by entry.
 *
 * A version is above those of all commits of all shards that were answered before its command came. So the
 * question leaves once the batch takes no more commands, and no answer serves two batches.
 *
 * Several requests may be in flight, and the oracle may serve them in any order. A batch whose versions do not exceed
 * those of the previous entry requests new ones. `tests/models/oracle/` has the model.
 *
 * There are no windows: whoever leads next asks later, and gets more. In their place, an entry carries the
 * version up to which all shards have settled their transactions.
 *
 * @module
 */
import type { PreparedHeader } from "../../../consensus/mod.ts";
import { invariant } from "../../../storage/env/mod.ts";
import type { VersionRun, VersionTime } from "../../../storage/mod.ts";
import type { ReplicaVersionSource } from "./replica_versions.ts";

/**
 * Length of the oracle's window, and so the longest wait of a new oracle on healthy disks. The versions of an oracle
 * before protocol 16 may run ahead of the time by as much.
 */
export const givenWindowMicros = 400_000;

/** Gives versions to all shards. */
export interface VersionGiver {
  /** Largest version that this node knows to be given. */
  readonly known: number;
  /**
   * Returns the first of `count` versions in a row, above all that were given before: at once if no other
   * node is asked.
   *
   * @param above The versions lie above it.
   * @throws {ShardError} `no_leader` after the deadline, or after a second (rejected).
   */
  draw(
    count: number,
    options?: { readonly above?: number; readonly deadlineMs?: number },
  ): number | Promise<number>;
}

/** A source of versions over an oracle. */
export class GivenVersions implements ReplicaVersionSource {
  readonly isShared = true;
  readonly #oracle: VersionGiver;
  readonly #time: VersionTime;
  /** Largest version known here. */
  #last = 0;
  /** Versions for the next entry. */
  #run: { readonly base: number; readonly count: number } | undefined;
  /** Last version of the previous entry. */
  #taken = 0;
  /** Rises whenever earlier requests become invalid. */
  #epoch = 0;

  readonly #settled: () => number;

  /** @param settled Returns the version up to which nothing changes any more in any shard. */
  constructor(oracle: VersionGiver, time: VersionTime, settled: () => number) {
    this.#oracle = oracle;
    this.#time = time;
    this.#settled = settled;
  }

  prepare(count: number): PreparedHeader {
    const epoch = this.#epoch;
    const base = this.#oracle.draw(count, { above: this.#last });
    let given = typeof base === "number" ? base : 0;
    return {
      ready: typeof base === "number" ? undefined : base.then((late) => void (given = late)),
      select: () => {
        const isUsable = epoch === this.#epoch && given > this.#taken;
        this.#run = isUsable ? { base: given, count } : undefined;
        return isUsable;
      },
    };
  }

  take(count: number): VersionRun {
    const run = this.#run;
    this.#run = undefined;
    invariant(
      run !== undefined && run.count >= count,
      () => `An entry of ${count} commands has asked for as many versions: ${run?.count}`,
    );
    this.#last = this.#taken = run.base + count - 1;
    return { base: run.base, windowEnd: Math.min(this.#settled(), run.base) };
  }

  startAbove(version: number): void {
    // What was asked for under an earlier leadership may lie below what others have got since.
    this.#epoch++;
    this.#run = undefined;
    // Taken for the time itself, each change of the oracle would move it ahead by a window.
    this.#time.reached?.(version - givenWindowMicros);
    this.#last = Math.max(this.#last, version);
  }

  now(): number {
    return Math.max(this.#time.wallMicros(), this.#last);
  }

  close(limit: number): number {
    this.#last = Math.max(this.#last, limit);
    return limit;
  }
}
