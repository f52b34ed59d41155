/**
 * The main loop of the replay. Each round reads the shards' position and the stored state, and does the next thing:
 *
 * | State | Action |
 * | --- | --- |
 * | Standby | Replays what the poller has found, changes to a new primary's timeline, or builds indexes |
 * | Restore | Replays towards the recovery target |
 * | Promotion | Takes the next step of `promotion_run.ts` |
 *
 * After a restore or a confirmed promotion, it releases the shards and stores the end of the replay. Shards are
 * released only when all of them have every write up to the same version, and none above it.
 *
 * @module
 */
import { ArchiveError, pendingBase, versionMax, versionName } from "../../../storage/mod.ts";
import type { StandbyState } from "../../../sharding/backup/mod.ts";
import { ArchivePoller } from "./archive_poller.ts";
import { PromotionRun } from "./promotion_run.ts";
import type { ReplayContext } from "./replay_context.ts";
import { storeReplayEnd } from "./replay_end.ts";
import { replayLimit, ReplaySteps } from "./replay_steps.ts";
import { followTimeline, rejoinShards } from "./role_changes.ts";
import { type ReplayPosition, ShardImports } from "./shard_imports.ts";
import { ShardRelease } from "./shard_release.ts";

/** A delayed standby advances in steps of a sixtieth of its delay, within these bounds. */
const stepsPerDelay = 60;
const roundMsMin = 1_000;
const roundMsMax = 60_000;
/** The time for index work between two replay steps. */
const indexingMs = 500;

/** One attempt of the worker. */
export class ArchiveFollower {
  readonly #context: ReplayContext;
  readonly #imports: ShardImports;
  readonly #steps: ReplaySteps;
  readonly #poller: ArchivePoller;
  #promotion: PromotionRun | undefined;

  constructor(context: ReplayContext) {
    this.#context = context;
    this.#imports = new ShardImports(context);
    this.#steps = new ReplaySteps(context, this.#imports);
    this.#poller = new ArchivePoller(context, this.#imports);
  }

  /** Runs until the replay ends, or its source changes. After an error, the next attempt can continue. */
  async run(): Promise<void> {
    const context = this.#context;
    const release = new ShardRelease(context, this.#imports);
    await rejoinShards(context);
    if (!await this.#imports.claimShards()) {
      return await storeReplayEnd(context, await release.resume());
    }
    if (context.source.until === undefined) this.#poller.start();
    const position = await this.#replay().finally(() => this.#poller.stop());
    if (position === undefined) return;
    const released = await release.run(position);
    await storeReplayEnd(context, { ...released, leftBehind: this.#promotion?.unstoredLosses });
  }

  /** Returns the version at which to release the shards, or undefined if the source has changed. */
  async #replay(): Promise<number | undefined> {
    const { node, source, signal, status } = this.#context;
    for (;;) {
      signal.throwIfAborted();
      // A restore has no watches to continue, and builds its indexes at the end.
      if (source.until === undefined) await this.#imports.enableHistory();
      const replayed = await this.#imports.readPosition();
      const standby = node.replay;
      const isSameSource = standby?.from === source.from && standby.past === source.past &&
        standby.pendingLog === source.pendingLog;
      if (!isSameSource) return undefined;
      const { position, target } = replayed;
      status.isHeld = standby.isPaused === true && position === target;
      if (standby.isEnding) {
        if (await this.#runOf(standby).step(standby, replayed) === "release") return position;
      } else if (standby.until !== undefined) {
        if (position === target && position >= standby.until) return position;
        await this.#restore(standby, replayed);
      } else if (standby.promotion !== undefined && hasUnusedPendingLog(standby, replayed)) {
        // A promotion selected the log and was then refused, so the standby returns to its timeline.
        const change = { step: "forget_pending_log", number: standby.promotion.number } as const;
        await node.commit({ kind: "standby_control", change }, signal);
      } else {
        if (await this.#follow(standby, replayed) === "left_timeline") return undefined;
        if (!await this.#maintainIndexes()) await this.#sleep(standby);
      }
    }
  }

  /** Returns the run of the current promotion. One that follows a refused promotion starts afresh. */
  #runOf({ promotion }: StandbyState): PromotionRun {
    if (this.#promotion === undefined || this.#promotion.number !== promotion?.number) {
      this.#promotion = new PromotionRun(this.#context, this.#steps, promotion?.number);
    }
    return this.#promotion;
  }

  async #restore(standby: StandbyState, replayed: ReplayPosition): Promise<void> {
    if (await this.#steps.advance(standby, { replayed, limit: standby.until ?? 0 })) return;
    const reason = `The archive no longer continues from ${versionName(replayed.position)}`;
    throw new ArchiveError("not_covered", reason);
  }

  /** Replays a standby's next step, or changes its timeline once it has reached a branch. */
  async #follow(
    standby: StandbyState,
    replayed: ReplayPosition,
  ): Promise<"left_timeline" | "same_timeline"> {
    const { listing, branches } = this.#poller;
    if (listing === undefined) return "same_timeline";
    const branch = await branches.choose(replayed.target);
    const branchVersion = branch?.next.version ?? versionMax;
    const limit = Math.min(replayLimit(standby, this.#imports.versionNow), branchVersion);
    const mayLeave = branch?.isCertain === true && limit === branchVersion;
    // The poller's listing may predate the last segment before the branch, so that step lists afresh.
    const request = { replayed, limit, listing: mayLeave ? undefined : listing };
    const hasAdvanced = await this.#steps.advance(standby, request);
    this.#context.status.setStall("replay", this.#steps.gap);
    if (hasAdvanced || !mayLeave) return "same_timeline";
    // No import of the parent's configuration may follow the change.
    await this.#poller.stop();
    // If a gap keeps the standby from the branch version, it continues from the new timeline's base backup.
    await followTimeline(this.#context, branch.next, replayed.position);
    return "left_timeline";
  }

  /** Builds indexes and removes stale claims for a short time. Returns true if work may remain. */
  async #maintainIndexes(): Promise<boolean> {
    const { clock, pace } = this.#context;
    const { indexes, historyFrom } = this.#imports;
    const endMs = clock.monotonicMs() + indexingMs;
    while (historyFrom !== undefined && (indexes.unbuilt.length > 0 || indexes.isSweepDue)) {
      const { position, target } = await this.#imports.readPosition();
      if (position === 0 || position < target) break;
      this.#imports.beginStep({ from: position, to: position });
      if (indexes.unbuilt.length > 0) await indexes.backfill(indexes.unbuilt[0], position);
      else if (indexes.isSweepDue) await indexes.sweep(position);
      if (pace.current === "hurried" || clock.monotonicMs() >= endMs) return true;
    }
    return false;
  }

  /** Waits for the next round. A new segment or an operator's command ends the wait. */
  #sleep({ delayMs }: StandbyState): Promise<void> {
    const { pace, signal } = this.#context;
    const roundMs = Math.min(Math.max(roundMsMin, delayMs / stepsPerDelay), roundMsMax);
    return pace.follower.sleep(roundMs, signal);
  }
}

/** Tells whether a pending log is selected, and nothing of it has been replayed. */
function hasUnusedPendingLog({ pendingLog }: StandbyState, { target }: ReplayPosition): boolean {
  return pendingLog !== undefined && target <= pendingBase(pendingLog);
}
