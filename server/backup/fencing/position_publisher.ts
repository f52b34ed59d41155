/**
 * Publishes the position of a standby in its archive, and withdraws it when the standby leaves that archive.
 *
 * @module
 */
import { errorText } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  deleteStandbyPosition,
  type ObjectStore,
  putStandbyPosition,
} from "../../../storage/mod.ts";
import { requireArchive } from "../archiving/mount_check.ts";
import type { Standby } from "../standby/standby.ts";
import { withCallTimeout } from "../standby/timeline_end.ts";
import type { SuccessionConfig } from "./succession.ts";

/** Dependencies of a {@linkcode PositionPublisher}. */
export interface PositionPublisherConfig extends Omit<SuccessionConfig, "url" | "state"> {
  replay(): Standby["here"];
  /** Returns the peer protocol that all members use. The primary checks it before it finalizes an upgrade. */
  protocol(): number;
}

const periodMs = 60_000;

/** Runs on the standby's worker. A failure never stops the replay: the credentials may be read-only. */
export class PositionPublisher {
  readonly #config: PositionPublisherConfig;
  /** The archive that has this standby's position. */
  #url: string | undefined;
  #last = { terms: "", atMs: -Infinity };
  #hasWarned = false;

  constructor(config: PositionPublisherConfig) {
    this.#config = config;
  }

  /** Publishes or withdraws the position, if that is due. */
  async update(): Promise<void> {
    const { clock, logger, clusterId, replay, isWorker, versionNow } = this.#config;
    const here = replay();
    if (here === undefined || here.until !== undefined) return;
    const { from, past: timeline, position, delayMs, isPaused, end } = here;
    if (end === undefined) this.#url ??= from;
    const isHeld = delayMs > 0 || isPaused;
    const protocol = this.#config.protocol();
    const terms = [from, timeline, isHeld, position === 0, end, protocol].join();
    const atMs = clock.monotonicMs();
    if (this.#url === undefined || !isWorker()) return;
    if (terms === this.#last.terms && atMs - this.#last.atMs < periodMs) return;
    this.#last = { terms, atMs };
    try {
      if (end === undefined) {
        const store = this.#storeOf(from);
        await requireArchive(store, { target: from, knownPast: () => timeline });
        const publishedAt = versionNow();
        const standby = { clusterId, publishedAt, timeline, position, isHeld, protocol };
        await putStandbyPosition(store, standby);
      }
      if (end !== undefined || this.#url !== from) {
        await deleteStandbyPosition(this.#storeOf(this.#url), clusterId);
        this.#url = undefined;
      }
      this.#hasWarned = false;
    } catch (error) {
      if (!(error instanceof ArchiveError)) throw error;
      if (!this.#hasWarned) {
        logger.log("warn", "standby_unregistered", { reason: errorText(error) });
      }
      this.#hasWarned = true;
    }
  }

  #storeOf(url: string): ObjectStore {
    return withCallTimeout(this.#config.open(url), this.#config.clock);
  }
}
