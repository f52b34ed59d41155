/**
 * Tells whether a cluster was archiving when its standby was promoted, which decides whether it is fenced.
 *
 * A node remembers the periods in which its checks of the archive succeeded without an outage. All times are
 * milliseconds on its monotonic clock, because versions may jump or stand still.
 *
 * @module
 */
import type { PromotionRecord, Span } from "../../../storage/mod.ts";

const periodCountMax = 1_000;
/** The time that the upload of a record may take. */
const uploadMsMax = 3_000;

/** Relates a promotion to the checks of one process. */
export class WatchHistory {
  /** The periods without an outage, each from its first check to its last. Oldest first. */
  readonly #periods: { readonly from: number; to: number; toWallMs: number }[] = [];
  /** True if the next check begins a new period. */
  #isInterrupted = true;
  /** Both clocks when the process began to watch, which may be long before its first successful check. */
  readonly #start: { readonly to: number; readonly toWallMs: number };

  constructor(nowMs: number, wallMs: number) {
    this.#start = { to: nowMs, toWallMs: wallMs };
  }

  get isEmpty(): boolean {
    return this.#periods.length === 0;
  }

  /** Records a check that has found no promotion. */
  noteCheck(nowMs: number, wallMs: number): void {
    const periods = this.#periods;
    if (this.#isInterrupted) periods.push({ from: nowMs, to: nowMs, toWallMs: wallMs });
    else Object.assign(periods[periods.length - 1], { to: nowMs, toWallMs: wallMs });
    if (periods.length > periodCountMax) periods.shift();
    this.#isInterrupted = false;
  }

  noteOutage(): void {
    this.#isInterrupted = true;
  }

  /**
   * Returns the span of local time in which the promotion of a newly found record took place.
   *
   * The record was written between the last check and now, and says how long after the promotion that was. This gives
   * a span without comparing the clocks of the two clusters. The time that the record states replaces the start of the
   * span only if it is consistent with it.
   */
  timeOf(
    { promotedAt, recordedAt = promotedAt }: PromotionRecord,
    { nowMs, versionNow }: { readonly nowMs: number; readonly versionNow: number },
  ): Span {
    const statedMs = nowMs - (versionNow - promotedAt) / 1_000;
    const last = this.#periods.at(-1);
    if (last === undefined) return { from: statedMs, to: nowMs };
    const recordDelayMs = Math.max(0, recordedAt - promotedAt) / 1_000;
    const [from, to] = [last.to - recordDelayMs, nowMs - recordDelayMs];
    const isPlausible = statedMs >= from - uploadMsMax && statedMs <= to;
    return { from: isPlausible ? statedMs : from, to };
  }

  /** Returns how long the monotonic clock may have stood still since `from`, as it does on a suspended machine. */
  uncountedMs(from: number, nowMs: number, wallMs: number): number {
    const { to, toWallMs } = this.#periods.findLast((period) => period.from <= from) ?? this.#start;
    return Math.max(0, wallMs - toWallMs - (nowMs - to));
  }

  /** Tells whether a span had no outage. */
  covers({ from, to }: Span): boolean {
    const period = this.#periods.findLast((period) => period.from <= from);
    if (period === undefined) return false;
    return to <= period.to || (period === this.#periods.at(-1) && !this.#isInterrupted);
  }
}
