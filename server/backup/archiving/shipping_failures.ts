/**
 * Tracks the failures of log shipping: chooses the backoff, and reports the start and the end of an outage.
 *
 * A failure is either the store's, or local, such as a shard without a leader or a full disk.
 *
 * @module
 */
import { ArchiveError, StorageError } from "../../../storage/mod.ts";
import { ShardError } from "../../../sharding/backup/mod.ts";
import { eventOf } from "../archive_event.ts";
import type { TimelineContext } from "./archive_context.ts";

type Reporter = Pick<TimelineContext, "target" | "clock" | "random" | "reportEvent">;

const backoffMsMin = 1_000;
const backoffMsMax = 30_000;
/** A shorter outage causes no event. */
const reportedOutageMsMin = 10_000;

/** Tells whether a failure can end without a restart, if only by an operator's repair. */
export function isRetryable(error: unknown): error is ArchiveError | ShardError | StorageError {
  if (!(error instanceof ArchiveError)) {
    return error instanceof ShardError || error instanceof StorageError;
  }
  return ["store_unavailable", "store_refused", "key_missing"].includes(error.code);
}

/** The failures of one archiver. */
export class ShippingFailures {
  storeFailureCount = 0;
  /** The most recent error. A later success does not clear it. */
  lastError: ArchiveError | ShardError | StorageError | undefined;
  readonly #context: Reporter;
  #failingSinceMs = Infinity;
  #backoffMs = backoffMsMin;
  #outage: { readonly sinceMs: number; isReported: boolean } | undefined;

  constructor(context: Reporter) {
    this.#context = context;
  }

  /** The time for which every attempt has failed; 0 after a success. */
  get failingMs(): number {
    return Math.max(0, this.#context.clock.monotonicMs() - this.#failingSinceMs);
  }

  get isStoreDown(): boolean {
    return this.#outage !== undefined;
  }

  /** Records a failed attempt, and returns the time to wait before the next. */
  recordFailure(error: ArchiveError | ShardError | StorageError): number {
    const { target, clock, random, reportEvent } = this.#context;
    const nowMs = clock.monotonicMs();
    this.lastError = error;
    this.#failingSinceMs = Math.min(this.#failingSinceMs, nowMs);
    if (error instanceof ArchiveError) {
      this.storeFailureCount++;
      const outage = this.#outage ??= { sinceMs: nowMs, isReported: false };
      if (!outage.isReported && nowMs - outage.sinceMs >= reportedOutageMsMin) {
        outage.isReported = true;
        reportEvent(eventOf("archive_late", `${target}: ${error.message}`));
      }
    }
    const pauseMs = this.#backoffMs * (1 + random.fraction()) / 2;
    this.#backoffMs = Math.min(2 * this.#backoffMs, backoffMsMax);
    return pauseMs;
  }

  recordSuccess(): void {
    const { target, clock, reportEvent } = this.#context;
    if (this.#outage?.isReported) {
      const seconds = Math.round((clock.monotonicMs() - this.#outage.sinceMs) / 1_000);
      reportEvent(eventOf("archive_back", `${target} is reachable again after ${seconds} s`));
    }
    this.#outage = undefined;
    this.#failingSinceMs = Infinity;
    this.#backoffMs = backoffMsMin;
  }
}
