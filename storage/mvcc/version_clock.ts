/**
 * The source of commit versions: a time in microseconds, strictly rising.
 *
 * A version is max(now, last + 1). A batch of n commits takes a run of n versions in one call. Each
 * run has a **window**: until the next run, reads use versions up to the end of the window only.
 * The window goes into the log with the batch. The next leader, or the same node after a restart,
 * starts above it. So no commit ever gets a version at which somebody has already read.
 *
 * Keys expire by versions, so versions must not run ahead of the time. The next leader therefore waits
 * until the time has passed the window, or the part of it that its predecessor reports as used.
 *
 * While the time is behind the last version, versions rise by one. That is short: the time of a cluster
 * runs on from the versions that it has reached, and no jump of a wall clock moves it
 * (`consensus/peers/cluster_time.ts`).
 *
 * Invariants:
 *
 *  1. Each version is above all earlier ones and above the window of the previous leader.
 *  2. The end of the window never falls. It is the last version, or at most `windowMicros` ahead of the time.
 *  3. No version is at or below a closed one, and closed versions never fall. After a restart this
 *     holds as far as the limit of `close` was the end of a window in the log.
 *
 * Source: the timestamp oracles of Percolator (Peng and Dabek, 2010) and of TiKV's placement
 * driver.
 *
 * @module
 */
import { buggify, type Clock, invariant } from "../env/mod.ts";

/** The length of a window beyond the time: 200 ms. */
export const windowMicros = 200_000;

/** Longest wait of a new leader for its time to be synchronized: two rounds of pings. */
const synchronizationMsMax = 2_000;

/** The versions of one batch. */
export interface VersionRun {
  /** The first version. The others follow by ones. */
  readonly base: number;
  /** The last version of the window. */
  readonly windowEnd: number;
}

/** Hands out versions. */
export interface VersionSource {
  /** Returns a run of `count` versions above all earlier ones. */
  take(count: number): VersionRun;
  /** Makes all later runs start above a version. */
  startAbove(version: number): void;
  /** Returns the smallest version that a commit could get now. */
  now(): number;
  /**
   * Closes the past: all later runs start above the returned version. It is the current one, but at
   * most `limit`; or the last version if that is higher.
   *
   * @param limit The end of a window in the log, so that a restart keeps the promise.
   */
  close(limit: number): number;
  /** See {@linkcode takeoverDelayMs}. Absent if a new leader never waits. */
  takeoverDelayMs?(reserved: number, elapsedMs: number): number;
}

/** The time that versions are made of. Any clock will do. */
export interface VersionTime extends Pick<Clock, "wallMicros"> {
  /** Is told what the time has reached at least, going by the versions of others. It runs on from there. */
  reached?(micros: number): void;
  /** Returns the time; undefined while it may be far behind, after a start. `wallMicros` by default. */
  synchronizedMicros?(): number | undefined;
}

/** The start of a leadership. */
export interface Takeover {
  /** Largest version that earlier leaders may have used. */
  readonly reserved: number;
  /** Longest window of an earlier leader. A larger lead comes from a wrong clock, which waiting does not correct. */
  readonly windowMsMax: number;
  /** Time for which the new leader has waited. */
  readonly elapsedMs: number;
}

/**
 * Returns how long a new leader must still wait before it uses versions. Versions ahead of the time would end
 * existing TTLs early, and versions behind it would shorten new ones.
 */
export function takeoverDelayMs(
  time: VersionTime,
  { reserved, windowMsMax, elapsedMs }: Takeover,
): number {
  const nowMicros = time.synchronizedMicros ? time.synchronizedMicros() : time.wallMicros();
  const delayMs = nowMicros === undefined
    ? Math.max(synchronizationMsMax, windowMsMax) - elapsedMs
    : Math.min((reserved - nowMicros) / 1_000, windowMsMax - elapsedMs);
  return Math.max(0, delayMs);
}

/** A {@linkcode VersionSource} over a time. */
export class VersionClock implements VersionSource {
  readonly #time: VersionTime;
  /** The largest version that was handed out, started above, or closed. */
  #last = 0;
  #windowEnd = 0;

  constructor(time: VersionTime) {
    this.#time = time;
  }

  take(count: number): VersionRun {
    invariant(Number.isSafeInteger(count) && count >= 1, () => `A run has 1 or more: ${count}`);
    const nowMicros = this.#time.wallMicros();
    const base = Math.max(nowMicros, this.#last + 1);
    this.#last = base + count - 1;
    const lengthMicros = buggify("window_short") ? 1 : windowMicros;
    // Counted from the last version, the windows of leaders that follow each other quickly would add up.
    this.#windowEnd = Math.max(this.#windowEnd, this.#last, nowMicros + lengthMicros);
    invariant(Number.isSafeInteger(this.#windowEnd), () => `Versions end: ${this.#windowEnd}`);
    return { base, windowEnd: this.#windowEnd };
  }

  startAbove(version: number): void {
    checkVersion(version);
    // Versions run ahead of the time by a window at most. Taken for the time itself, each change of leader
    // would move it ahead by a window.
    this.#time.reached?.(version - windowMicros);
    this.#last = Math.max(this.#last, version);
    this.#windowEnd = Math.max(this.#windowEnd, version);
  }

  now(): number {
    return Math.max(this.#time.wallMicros(), this.#last);
  }

  close(limit: number): number {
    checkVersion(limit);
    this.#last = Math.max(this.#last, Math.min(this.now(), limit));
    return this.#last;
  }

  takeoverDelayMs(reserved: number, elapsedMs: number): number {
    return takeoverDelayMs(this.#time, { reserved, windowMsMax: windowMicros / 1_000, elapsedMs });
  }
}

function checkVersion(version: number): void {
  invariant(
    Number.isSafeInteger(version) && version >= 0,
    () => `A version is a safe integer from 0 up: ${version}`,
  );
}
