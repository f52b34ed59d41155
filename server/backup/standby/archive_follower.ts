/**
 * The worker of a cluster that takes its data from an archive: it walks the archive's route, and brings each step
 * into all shards at once.
 *
 * 1. It has all shards follow. Only shards in which no key was ever written do.
 * 2. It finds the way from the version that all shards have, fetches its pieces, and imports them (`step_import.ts`).
 * 3. Once all shards have the whole step, they are told so. Then readers see it.
 * 4. Where the way ends, it looks again a second later. Behind a gap it begins anew with a full backup: keys that this
 *    one lacks were deleted in the gap.
 * 5. When a restore has reached its end, or a promotion is confirmed (`promotion_run.ts`), the shards are released
 *    (`shard_release.ts`). They build the indexes that they still lack. From then on clients write.
 *
 * From peer protocol 17 on, a standby also keeps change records (`replayed_changes.ts`) and indexes (`standby_indexes.ts`).
 *
 * A worker may end at any point. The next one has a larger number, ends the step that the last one has begun, and goes on.
 *
 * Invariant: shards are released only if all have everything up to the same version, and nothing above it.
 *
 * @module
 */
import {
  ArchiveError,
  type FetchedRoute,
  fetchRoute,
  planRoute,
  versionMax,
  versionName,
} from "../../../storage/mod.ts";
import {
  replayTermsOf,
  shardCallMsMax,
  type StandbyState,
  type StepSpan,
} from "../../../sharding/backup/mod.ts";
import { timeOf } from "../archive_event.ts";
import type { ReplayPosition } from "./promotion_check.ts";
import { hasUnusedPendingLog, PromotionRun } from "./promotion_run.ts";
import { runScratchJob } from "../scratch_job.ts";
import { historyBytesMax } from "./replay_history.ts";
import { withCallTimeout } from "../abortable_store.ts";
import type { FollowerConfig } from "./follower_config.ts";
import { catchUp, emptySpan, ShardImports } from "./shard_imports.ts";
import { ShardRelease } from "./shard_release.ts";
import { StepImport } from "./step_import.ts";

const lookMs = 1_000;
/** Behind a gap, the next full backup takes its time. */
const gapLookMs = 30_000;
/** A cluster that stays behind on purpose goes on in steps of a part of its delay, a minute at most. */
const delayedLookCount = 60;
const lookCountMax = 60;
/** The time for index work between two looks at the archive. */
const indexingMs = 500;

/** Walks the route of an archive. */
export class ArchiveFollower {
  readonly #config: FollowerConfig;
  readonly #imports: ShardImports;
  readonly #steps: StepImport;
  readonly #release: ShardRelease;
  /** Set while the way ends before the archive does. */
  #gap:
    | { readonly reason: string; readonly pauseMs: number; readonly retryAtMs: number }
    | undefined;

  constructor(config: FollowerConfig) {
    this.#config = config;
    this.#imports = new ShardImports(config);
    this.#steps = new StepImport(config, this.#imports);
    this.#release = new ShardRelease(config, this.#imports);
  }

  /**
   * Works until the cluster is on its own.
   *
   * @throws {ArchiveError} @throws {ShardError} @throws {StorageError} of the scratch folder. Another worker may go on.
   */
  async run(): Promise<void> {
    const { signal, onHold, onPoll } = this.#config;
    const { pendingLog, past } = this.#config.standby() ?? {};
    if (!await this.#begin()) return;
    let promotion: { readonly number: number | undefined; readonly run: PromotionRun } | undefined;
    for (;;) {
      signal.throwIfAborted();
      if (this.#imports.historyFrom === undefined) await this.#beginHistory();
      const place = await this.#imports.place();
      const standby = this.#config.standby();
      if (standby === undefined || standby.pendingLog !== pendingLog || standby.past !== past) {
        return;
      }
      const { until, isEnding, isPaused = false } = standby;
      const { position } = place;
      const isWhole = position === place.target;
      onHold?.(isPaused && isWhole);
      if (isEnding) {
        const number = standby.promotion?.number;
        if (promotion === undefined || promotion.number !== number) {
          promotion = { number, run: this.#beginPromotion(standby) };
        }
        if (await promotion.run.step(standby, place)) return await this.#release.run(position);
      } else if (standby.promotion !== undefined && hasUnusedPendingLog(standby, place)) {
        await this.#config.promotion.forgetPendingLog(standby.promotion.number);
      } else if (until === undefined) {
        if (!await this.#replay(standby, place)) return;
        onPoll?.(this.#gap?.reason);
        if (!await this.#maintainIndexes()) await this.#rest(standby);
      } else if (isWhole && position >= until) {
        return await this.#release.run(position);
      } else if (!await this.#advance(standby, place, until)) {
        const reason = `The archive no longer continues from ${versionName(position)}`;
        throw new ArchiveError("not_covered", reason);
      }
    }
  }

  /** Has all shards keep history and indexes from now on, if the members can. A restore needs neither. */
  async #beginHistory(): Promise<void> {
    const { shards, standby, enableHistory } = this.#config;
    if (standby()?.until !== undefined) return;
    if (!this.#imports.keepsHistory && await enableHistory?.() !== true) return;
    await this.#imports.place();
    this.#imports.historyFrom = Math.max(
      ...shards.map(({ replica: { following } }) =>
        following?.historyFrom ?? following?.target ?? 0
      ),
    );
    await this.#imports.end("none", { span: emptySpan });
  }

  /** Backfills indexes, or sweeps claims, for a short time. Returns false if there is no such work. */
  async #maintainIndexes(): Promise<boolean> {
    const { clock, pace } = this.#config;
    const indexes = this.#imports.indexes;
    const endMs = clock.monotonicMs() + indexingMs;
    while (
      this.#imports.historyFrom !== undefined && (indexes.unbuilt.length > 0 || indexes.isSweepDue)
    ) {
      const { position, target } = await this.#imports.place();
      if (position === 0 || position < target) break;
      this.#imports.beginStep({ from: position, to: position });
      if (indexes.unbuilt.length > 0) await indexes.backfill(indexes.unbuilt[0], position);
      else if (indexes.isSweepDue) await indexes.sweep(position);
      if (pace.isHurried || clock.monotonicMs() >= endMs) return true;
    }
    return false;
  }

  /** Takes the next step of a standby. Returns false once it has moved to another timeline. */
  async #replay(standby: StandbyState, place: ReplayPosition): Promise<boolean> {
    const { branches } = this.#config;
    const limit = this.#limitOf(standby);
    const mayBranch = limit > 0 && standby.pendingLog === undefined;
    const ahead = mayBranch ? await branches?.find(place.target) : undefined;
    const end = ahead?.next.version ?? versionMax;
    if (await this.#advance(standby, place, Math.min(limit, end))) return true;
    if (ahead?.isCertain !== true || limit < end) return true;
    // If a gap keeps it from the branch version, it continues from the new timeline's full backup.
    await branches?.follow(ahead.next, place.position);
    return false;
  }

  #beginPromotion(standby: StandbyState): PromotionRun {
    const { promotion, store, clock, signal } = this.#config;
    const advance = (place: ReplayPosition, to: number) => this.#advance(standby, place, to);
    return new PromotionRun({ ...promotion, store, clock, signal, advance });
  }

  /** Returns the newest version that a standby may replay now. */
  #limitOf({ isPaused, delayMs }: StandbyState): number {
    if (isPaused === true) return 0;
    // The clocks of the archived cluster may be ahead.
    return delayMs === 0 ? versionMax : this.#imports.versionNow - delayMs * 1_000;
  }

  /** Waits for more in the archive, or for the end. */
  #rest({ delayMs }: StandbyState): Promise<void> {
    const count = Math.min(Math.max(1, delayMs / delayedLookCount / lookMs), lookCountMax);
    return this.#config.pace.sleep(Math.ceil(count) * lookMs, this.#config.signal);
  }

  /** Has all shards follow. Returns false if the cluster is on its own already. */
  async #begin(): Promise<boolean> {
    const { shards } = this.#config;
    const isOnItsOwn = async () => {
      await catchUp(this.#config, {
        deadlineMs: this.#config.clock.monotonicMs() + shardCallMsMax,
      });
      return shards.some(({ replica: { following } }) => following === undefined);
    };
    if (!await isOnItsOwn()) {
      const begun = await Promise.allSettled(this.#imports.feeds.map((feed) => feed.end("none")));
      const refused = begun.find((result) => result.status === "rejected");
      if (refused === undefined) return true;
      // A client has written meanwhile, or the worker before has released a shard.
      if (!await isOnItsOwn()) throw refused.reason;
    }
    await this.#release.resume();
    return false;
  }

  /** Brings the next step into all shards, up to `limit` at most. Returns false if the archive has none. */
  async #advance(
    standby: StandbyState,
    { position, target }: ReplayPosition,
    limit: number,
  ): Promise<boolean> {
    const to = Math.max(target, limit);
    if (to <= position) return false;
    const { branch } = standby;
    // It may have replayed empty segments of the parent beyond the branch version.
    const from = branch?.position === position ? Math.min(position, branch.version) : position;
    const route = await this.#findRoute(`${standby.past}/`, { ...standby, from, to });
    if (route === undefined) return false;
    try {
      if (route.reached <= position) return false;
      // What a worker has begun must be ended: until then a part of it is here.
      if (route.reached < target) {
        this.#noteGap(route);
        return false;
      }
      this.#gap = undefined;
      // A pause, a longer delay or a target may have been set during the fetch.
      if (replayTermsOf(this.#config.standby()) !== replayTermsOf(standby)) return true;
      await this.#steps.run(route, { from, isBegun: target > position });
      return true;
    } finally {
      await route.remove();
    }
  }

  /** Fetches the way that gets farthest; undefined if there is none. */
  async #findRoute(
    folder: string,
    { from, to, isEnding }: StepSpan & { readonly isEnding: boolean },
  ): Promise<FetchedRoute | undefined> {
    const { store, clock, pace } = this.#config;
    // A promotion also takes a backup that no log segment follows.
    if (from > 0 && !isEnding) {
      const after = `${folder}log/${versionName(from)}~`;
      const later = await withCallTimeout(store, clock).list(`${folder}log/`, { after });
      if (later.length === 0) return this.#gap = undefined;
      const isSoon = clock.monotonicMs() < (this.#gap?.retryAtMs ?? 0) && !pace.isHurried;
      if (isSoon) return undefined;
    }
    let leftOut: readonly string[] = [];
    for (const start of from > 0 ? [from, 0] : [0]) {
      // From the beginning, it may be long and lead nowhere new.
      const isAnew = start < from;
      const first = isAnew && (await planRoute({ store, folder, from: 0, to })).steps.at(0);
      if (isAnew && (!first || first.to <= from)) break;
      const route = await runScratchJob(
        () => this.#fetch(folder, { from: start, to }),
        this.#config.signal,
      );
      if (route.reached > from) return route;
      leftOut = [...leftOut, ...route.leftOut];
      await route.remove();
    }
    if (from > 0 || leftOut.length > 0) this.#noteGap({ reached: from, leftOut });
    return undefined;
  }

  /** Notes that the archive continues, but not from a version. The pause between attempts doubles. */
  #noteGap({ reached, leftOut }: Pick<FetchedRoute, "reached" | "leftOut">): void {
    const pauseMs = Math.min(2 * (this.#gap?.pauseMs ?? lookMs / 2), gapLookMs);
    const cause = leftOut.at(0) ?? "a log segment is missing";
    const gap = reached === 0 ? "no usable full backup" : `a gap after ${timeOf(reached)}`;
    const reason = `The archive has ${gap} (${cause}): replay resumes with the next full backup`;
    this.#gap = { reason, pauseMs, retryAtMs: this.#config.clock.monotonicMs() + pauseMs };
  }

  #fetch(folder: string, span: { from: number; to: number }): Promise<FetchedRoute> {
    const { store, scratch, clock, signal, progress } = this.#config;
    // An interrupted step must reach its target again, perhaps through a backup.
    const targets = this.#config.shards.map(({ replica }) => replica.following?.target ?? 0);
    const logEndMin = Math.max(...targets);
    const logBytesMax = this.#imports.historyFrom === undefined
      ? undefined
      : this.#config.historyBytesMax ?? historyBytesMax;
    return fetchRoute({ store, folder, ...span, logBytesMax, logEndMin }, {
      scratch,
      clock,
      signal,
      onProgress: ({ readBytes, totalBytes }) => {
        progress.doneBytes = readBytes;
        // As much again is imported.
        progress.totalBytes = 2 * totalBytes;
      },
    });
  }
}
