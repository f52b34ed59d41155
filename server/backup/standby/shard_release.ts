/**
 * _Releases_ the shards at the end of a promotion or a restore: they stop replaying, and can commit clients' writes.
 *
 * The old cluster may have issued versions above the replayed position, for writes that this cluster lacks. Clients
 * may still hold them, so they must never be reused. Each shard stores them as its _abandoned_ range:
 *
 * ```
 * ── replayed ──┤ position ── abandoned ──┤ last old version ── new commits ──▶
 * ```
 *
 * A switchover loses nothing, so it abandons no version and keeps the history for watches.
 *
 * Each shard is released by a command of its own. If the worker stops in between, the next one copies the range from
 * a released shard to the others.
 *
 * @module
 */
import { type Catalog, hasLinks, ignoreArchiveError } from "../../../storage/mod.ts";
import {
  catalogOf,
  enforcedIndexes,
  indexWarnings,
  isBeingBuilt,
  type Keeping,
  keepingsAt,
  pause,
  pausedRuleWarning,
  restoredJournal,
  shardCallMsMax,
  type StepSpan,
  withNewPast,
} from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { firstVersionAfter, isFarAhead, newestVersion } from "../restore/restored_folder.ts";
import { chooseRetryScope } from "./record_import.ts";
import type { ReplayContext } from "./replay_context.ts";
import { catchUp, emptySpan, type ShardImports } from "./shard_imports.ts";

/** The result of a release. */
export interface Released {
  /** The version of the data; undefined if nothing was replayed, because a client wrote first. */
  readonly position: number | undefined;
  /** Paused partition rules and failed indexes. */
  readonly warnings: readonly string[];
}

const indexPollMs = 25;

/** Releases the shards, and waits for the indexes that writes depend on. */
export class ShardRelease {
  readonly #context: ReplayContext;
  readonly #imports: ShardImports;

  constructor(context: ReplayContext, imports: ShardImports) {
    this.#context = context;
    this.#imports = imports;
  }

  /** Releases all shards. They must have exactly the writes up to `position`. */
  async run(position: number): Promise<Released> {
    if (this.#imports.historyFrom !== undefined) await this.#completeUniqueIndexes(position);
    const lastOldVersion = await this.#chooseLastOldVersion(position);
    await this.#imports.advanceVersionsPast(lastOldVersion);
    // The versions may have just jumped ahead, which must not count toward the age of the retry scope.
    const now = Math.max(lastOldVersion, this.#imports.versionNow);
    await chooseRetryScope(this.#context, { position, now });
    return await this.#release({ from: position, to: lastOldVersion }, { isResumed: false });
  }

  /** Releases the remaining shards, after an earlier worker or a client's write has released one. */
  async resume(): Promise<Released> {
    for (const { replica: { following, abandoned } } of this.#context.shards) {
      if (following !== undefined || abandoned === undefined) continue;
      const span = { from: abandoned.after, to: abandoned.before - 1 };
      return await this.#release(span, { isResumed: true });
    }
    this.#imports.beginStep(emptySpan);
    await this.#imports.release("release", { isResumed: true });
    return { position: undefined, warnings: [] };
  }

  /** The highest version that the primary of a switchover has issued; 0 if it has not reported one. */
  get #versionCeiling(): number {
    return this.#context.node.replay?.takeover?.versionCeiling ?? 0;
  }

  async #release(abandoned: StepSpan, { isResumed }: { isResumed: boolean }): Promise<Released> {
    const imports = this.#imports;
    const position = abandoned.from;
    const isLossless = this.#versionCeiling > 0 && imports.shardsKeepHistory;
    const catalog = this.#catalogAfterRelease(position);
    imports.beginStep(abandoned);
    await imports.release(isLossless ? "takeover" : "release", { catalog, isResumed });
    await this.#waitForIndexes();
    const pausedRules = this.#rulesToPause(position).map(pausedRuleWarning);
    return { position, warnings: [...pausedRules, ...indexWarnings(imports.catalogs[0])] };
  }

  /** Completes the backfills of unique indexes, which must be enforced from the first write on. */
  async #completeUniqueIndexes(position: number): Promise<void> {
    const { indexes } = this.#imports;
    this.#imports.beginStep({ from: position, to: position });
    for (;;) {
      const index = indexes.unbuilt.find(({ isUnique }) => isUnique);
      if (index === undefined) return;
      await indexes.backfill(index, position);
      await this.#imports.readPosition();
    }
  }

  /** Returns the last version that the old cluster may have issued. If that is only a little ahead, waits for it. */
  async #chooseLastOldVersion(position: number): Promise<number> {
    const { node, store, clock, signal } = this.#context;
    const now = this.#imports.versionNow;
    // The primary is fenced, so no margin for its clock is needed.
    if (node.replay?.isSwitchover) return Math.max(position + 1, now, this.#versionCeiling);
    // A forced promotion must work without the archive.
    const archive = withCallTimeout(store, clock);
    const newest = await newestVersion(archive).catch(ignoreArchiveError) ?? 0;
    // An election must not restart the wait below, or frequent elections would prevent the promotion.
    // Only the time since the clock has passed the archive's end counts.
    if (newest > now || node.firstRelease?.position !== position) node.firstRelease = undefined;
    if (newest <= now) node.firstRelease ??= { position, startedAt: now };
    const waited = Math.max(0, now - (node.firstRelease?.startedAt ?? now));
    const last = Math.max(now, firstVersionAfter(newest, now) - 1 - waited);
    // Waiting for a short margin keeps the versions in step with the clock.
    if (!isFarAhead(newest, now)) await pause((last - now) / 1_000, { clock, signal });
    return last;
  }

  /**
   * Returns the catalog of the released shards; undefined if it does not change. Links get a new identity, because
   * their peers may know writes that this cluster lacks.
   */
  #catalogAfterRelease(position: number): Catalog | undefined {
    const { clusterId } = this.#context.node.config.identity;
    const all = this.#imports.catalogs[0].declarations ?? [];
    const declarations = all.filter(({ version }) => version <= position);
    const pausesRules = this.#rulesToPause(position).length > 0;
    if (!pausesRules && !hasLinks({ declarations })) return undefined;
    const journal = pausesRules ? restoredJournal(declarations, position) : declarations;
    return catalogOf(withNewPast(journal, { to: position, clusterId }));
  }

  /** A restore pauses the rules that drop old partitions, which would delete what it has just restored. */
  #rulesToPause(position: number): readonly Keeping[] {
    const isRestore = this.#context.source.until !== undefined;
    return isRestore ? keepingsAt(this.#imports.catalogs[0].declarations ?? [], position) : [];
  }

  async #waitForIndexes(): Promise<void> {
    const { clock, signal, status } = this.#context;
    // A switchover must be brief, so a build that the primary had not finished continues in the background.
    const isBrief = this.#versionCeiling > 0 && this.#imports.historyFrom !== undefined;
    const isBuilding = (catalog: Catalog): boolean =>
      (isBrief ? enforcedIndexes(catalog) : catalog.indexes).some(isBeingBuilt);
    while (this.#imports.catalogs.some(isBuilding)) {
      status.shardWait = "indexes are being built";
      await pause(indexPollMs, { clock, signal });
      signal.throwIfAborted();
      await catchUp(this.#context, { deadlineMs: clock.monotonicMs() + shardCallMsMax });
    }
  }
}
