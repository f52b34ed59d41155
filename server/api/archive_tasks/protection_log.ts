/**
 * Logs when an archive begins or ceases to protect the cluster.
 *
 * Scripts wait for the event `protected`, which means that the timeline has a full backup of its own.
 *
 * @module
 */
import type { ArchiveAdmin, ArchiveStatus } from "../../node/mod.ts";
import { type Clock, type Logger, PeriodicTask } from "../../../storage/env/mod.ts";

const pollMs = 1_000;
/** Phases in which the node does not know yet what the archive has. */
const unknownPhases: readonly string[] = ["watching", "comparing"];
/** A backup must run this long before its remaining time is estimated. */
const paceMsMin = 3_000;

/** Parts of a {@linkcode ProtectionLog}. */
export interface ProtectionLogConfig {
  readonly archives: Pick<ArchiveAdmin, "states" | "status">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** True if the archives are encrypted. */
  readonly isEncrypted: boolean;
}

/** Watches the archives of which this node is the archiver. */
export class ProtectionLog extends PeriodicTask {
  readonly #config: ProtectionLogConfig;
  /** The last event that was logged for each archive. */
  readonly #lastEvents = new Map<string, string>();

  constructor(config: ProtectionLogConfig) {
    super({
      clock: config.clock,
      periodMs: pollMs,
      run: () => this.#poll(),
    });
    this.#config = config;
    this.#poll();
    this.start();
  }

  #poll(): void {
    const { archives } = this.#config;
    for (const { target } of archives.states()) {
      const status = archives.status(target);
      if (status === undefined) this.#lastEvents.delete(target);
      else if (!unknownPhases.includes(status.phase)) this.#logChange(target, status);
    }
  }

  #logChange(archive: string, status: ArchiveStatus): void {
    const { isProtected, lastFullAtMs, waiting, job, state } = status;
    const { logger, clock, isEncrypted } = this.#config;
    const before = this.#lastEvents.get(archive);
    // The first node that ever works for the archive is the first to use the key.
    if (before === undefined && isEncrypted && state.epoch === 1) {
      const advice =
        "keep a copy of the key file outside the cluster: without it nothing can be restored";
      logger.log("warn", "archive_key", { archive, advice });
    }
    if (isProtected) {
      const dependsOnParent = state.began.parent !== undefined && lastFullAtMs === undefined;
      if (before === "protected" || dependsOnParent) return;
      logger.log("info", "protected", { archive });
      this.#lastEvents.set(archive, "protected");
      const timeline = state.otherCluster?.timeline;
      if (timeline === undefined) return;
      const advice = "this cluster does not continue that timeline, and leaves it intact; if you " +
        `expected its data, restore with --from ARCHIVE/${timeline}`;
      logger.log("warn", "archive_has_other_cluster", { archive, timeline, advice });
      return;
    }
    if (before === undefined || before === "protected") {
      const reason = waiting ?? "nothing can be restored until a full backup has completed";
      logger.log("warn", "not_protected_yet", { archive, reason });
      this.#lastEvents.set(archive, "not_protected_yet");
      return;
    }
    if (before !== "not_protected_yet" || job?.kind !== "full" || job.doneBytes === 0) return;
    const tookMs = clock.wallMicros() / 1_000 - job.startedAtMs;
    if (tookMs < paceMsMin || job.totalBytes === 0) return;
    const leftSeconds = Math.round(tookMs / 1_000 * (job.totalBytes / job.doneBytes - 1));
    logger.log("info", "first_backup", { archive, totalBytes: job.totalBytes, leftSeconds });
    this.#lastEvents.set(archive, "first_backup");
  }
}
