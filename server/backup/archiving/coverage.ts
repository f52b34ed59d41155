/**
 * Tracks whether an archive protects the cluster: whether a base backup and an unbroken log lead to the last upload.
 *
 * A listing may omit the objects of the last minute. The archiver therefore trusts its own uploads, and concludes
 * that an object is lost only when listings have ended at the same version for that long.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import type { Span } from "../../../storage/mod.ts";
import type { EventText } from "../../../sharding/backup/mod.ts";
import { eventOf, timeOf } from "../archive_event.ts";

interface Reporter {
  readonly clock: Clock;
  reportEvent(event: EventText): void;
}

/** The time for which a listing may omit a new object. */
export const staleListingMsMax = 60_000;

/** The coverage of one timeline, as its archiver knows it. */
export class Coverage {
  readonly #context: Reporter;
  #unbrokenFrom: number;
  #isKnown = false;
  #isProtected = false;
  #lastRestorable = 0;
  /** The version at which listings end although more was uploaded, and since when they do. */
  #shortfall: { readonly version: number; readonly sinceMs: number } | undefined;

  /** @param position The version from which this archiver uploads. */
  constructor(context: Reporter, position: number) {
    this.#context = context;
    this.#unbrokenFrom = position;
  }

  /** False until the archive has been listed. */
  get isKnown(): boolean {
    return this.#isKnown;
  }

  get isProtected(): boolean {
    return this.#isProtected;
  }

  /** True while another listing may change the result. */
  get needsListing(): boolean {
    return !this.#isProtected || this.#shortfall !== undefined;
  }

  /** The newest version that is known to be restorable while the cluster is unprotected; 0 for none. */
  get lastRestorable(): number {
    return this.#lastRestorable;
  }

  /** The version from which this archiver has uploaded the log without a gap or a loss. */
  get unbrokenFrom(): number {
    return this.#unbrokenFrom;
  }

  /** Takes the restorable spans of a listing. @param position The end of the log before the listing began. */
  recordListing(spans: readonly Span[], position: number): void {
    const end = spans.at(-1)?.to ?? 0;
    const nowMs = this.#context.clock.monotonicMs();
    if (end >= position) this.#shortfall = undefined;
    else if (end !== this.#shortfall?.version) this.#shortfall = { version: end, sinceMs: nowMs };
    else if (nowMs - this.#shortfall.sinceMs >= staleListingMsMax) this.#recordLoss(end, position);
    this.#isKnown = true;
    this.#isProtected ||= end >= this.#unbrokenFrom;
    this.#lastRestorable = Math.max(this.#lastRestorable, end);
  }

  /** Records that the archiver has skipped a span of the log. */
  recordGap({ from, to }: Span): void {
    if (this.#isProtected) this.#lastRestorable = from;
    this.#isProtected = false;
    this.#unbrokenFrom = to;
  }

  #recordLoss(end: number, position: number): void {
    if (this.#isProtected && end > 0) {
      const reason = `part of the archive is missing: nothing after ${timeOf(end)} can be restored`;
      this.#context.reportEvent(eventOf("backup_failed", reason));
    }
    this.#isProtected = false;
    this.#lastRestorable = end;
    this.#unbrokenFrom = Math.max(this.#unbrokenFrom, position);
  }
}
