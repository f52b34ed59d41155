/**
 * Lets a standby follow an archive that has moved, or whose URL has changed, without loading its data again.
 *
 * The cluster stores the URL that it follows. The worker's `--follow` replaces that URL if it has the standby's
 * timeline at least as far. An outdated flag therefore cannot return the standby to a stale copy.
 *
 * @module
 */
import { ArchiveError, hasTimelineRecord, type ObjectStore } from "../../../storage/mod.ts";
import { lastSwitchoverId } from "../../../sharding/backup/mod.ts";
import type { ReplayContext } from "./replay_context.ts";
import { followTimeline, whyNoTimelines } from "./role_changes.ts";
import type { NamedArchive } from "./timeline_branches.ts";
import { listHistoryFrom } from "./timeline_end.ts";

/** Compares the worker's `--follow` with the stored URL. */
export class ArchiveMove {
  readonly #context: ReplayContext;
  readonly #candidate: NamedArchive | undefined;
  #hasWarned = false;

  /** @param candidate The archive of `--follow`, if its URL differs from the stored one. */
  constructor(context: ReplayContext, candidate: NamedArchive | undefined) {
    this.#context = context;
    this.#candidate = candidate;
  }

  /**
   * Stores the candidate's URL, if it qualifies. The worker's next attempt then reads from there.
   *
   * @param end The newest version that the stored archive is known to have had.
   * @throws {ShardError}
   */
  async follow(end: number): Promise<void> {
    const { node, source, pace } = this.#context;
    // The command would deselect a pending log.
    if (this.#candidate === undefined || source.pendingLog !== undefined) return;
    const { url, store } = this.#candidate;
    const objection = whyNoTimelines(node) ?? await this.#objectionTo(store, end);
    if (objection !== undefined) return this.#warn(objection);
    // A move is stored as a change to the same timeline, which keeps the last branch.
    const { position, ...branch } = source.branch ?? { position: 0, version: 0 };
    await followTimeline(this.#context, { ...branch, from: url, timeline: source.past }, position);
    pace.follower.wake();
  }

  async #objectionTo(store: ObjectStore, end: number): Promise<string | undefined> {
    const { past } = this.#context.source;
    try {
      if (!await hasTimelineRecord(store, past)) return `that archive lacks timeline ${past}`;
      const { segments } = await listHistoryFrom(store, { past, position: end });
      return segments.length > 0 ? undefined : `that archive has an older copy of timeline ${past}`;
    } catch (error) {
      if (error instanceof ArchiveError) return error.message;
      throw error;
    }
  }

  #warn(reason: string): void {
    const { node: { config: { logger, machine } }, source } = this.#context;
    // The original flags are expected to stay through any number of switchovers.
    if (this.#hasWarned || lastSwitchoverId(machine.state) > 0) return;
    this.#hasWarned = true;
    logger.log("warn", "setting_ignored", { setting: "follow", stored: source.from, reason });
  }
}
