/**
 * Checks whether a founder's archive shows an earlier cluster.
 *
 * An unreadable archive shows nothing, and delays the founder only briefly: a store may start after its nodes. The new
 * cluster then writes a timeline of its own, which leaves the others intact (`storage/archive/lineage.ts`).
 *
 * @module
 */
import { type Clock, errorText, type Logger } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  listTimelineRecords,
  type ObjectStore,
  timelineNames,
  type TimelineRecord,
} from "../../../storage/mod.ts";

/** An archive in a founder's settings. */
export interface FounderArchive {
  readonly target: string;
  readonly store: ObjectStore;
}

/** Dependencies of an {@linkcode ArchiveCheck}. */
export interface ArchiveCheckConfig {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Extends the wait for an unreadable archive. */
  readonly waitMs: number;
  isReplaced(clusterId: string): boolean;
}

/** A timeline, whose record may be damaged or encrypted with another key. */
type Timeline = Pick<TimelineRecord, "name"> & Partial<TimelineRecord>;

const unreadableMsMin = 10_000;
const retryMs = 2_000;

/** Reads one archive until it is known to have no cluster. */
export class ArchiveCheck {
  readonly target: string;
  readonly #store: ObjectStore;
  readonly #config: ArchiveCheckConfig;
  readonly #endMs: number;
  #state: "unread" | "skipped" | "listed" | "clear" = "unread";
  #timeline: Timeline | undefined;
  #failure = "it does not respond";
  #dueMs = -Infinity;
  #reading: Promise<void> | undefined;

  constructor({ target, store }: FounderArchive, config: ArchiveCheckConfig) {
    this.target = target;
    this.#store = store;
    this.#config = config;
    this.#endMs = config.clock.monotonicMs() + Math.max(config.waitMs, unreadableMsMin);
  }

  /** True if the archive does not prevent a new cluster. A skipped one may still show a timeline later. */
  get isPassed(): boolean {
    return this.#state === "clear" || this.#state === "skipped";
  }

  /** The newest timeline, unless its cluster is to be replaced. An outage of the store does not clear it. */
  get timeline(): Timeline | undefined {
    return this.#timeline;
  }

  /** Starts a read if one is due. A slow store must not delay joining an existing cluster. */
  poll(): void {
    const { clock, logger } = this.#config;
    if (this.#state === "unread" && clock.monotonicMs() >= this.#endMs) {
      this.#state = "skipped";
      logger.log("warn", "archive_unchecked", {
        archive: this.target,
        reason: this.#failure,
        advice: "this node may create an empty cluster without knowing whether the archive holds " +
          "an earlier one; restore access, and see `ankylo backup list`",
      });
    }
    if (this.#state === "clear" || clock.monotonicMs() < this.#dueMs) return;
    this.#reading ??= this.#read().then(() => {
      this.#dueMs = clock.monotonicMs() + retryMs;
      this.#reading = undefined;
    });
  }

  async #read(): Promise<void> {
    let name: string | undefined;
    try {
      name = (await timelineNames(this.#store)).at(-1);
      if (name === undefined) return this.#conclude(undefined);
      this.#state = "listed";
      this.#conclude(
        (await listTimelineRecords(this.#store, { since: name, isLenient: true })).at(0),
      );
    } catch (error) {
      if (error instanceof ArchiveError && error.isBucketMissing) return this.#conclude(undefined);
      if (name !== undefined) this.#timeline ??= { name };
      this.#failure = errorText(error);
    }
  }

  #conclude(newest: Timeline | undefined): void {
    this.#timeline = this.#config.isReplaced(newest?.clusterId ?? "any") ? undefined : newest;
    if (this.#timeline === undefined) this.#state = "clear";
  }
}
