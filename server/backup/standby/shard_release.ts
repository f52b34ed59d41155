/**
 * Ends a replay: releases the shards, and waits until they can accept writes.
 *
 * @module
 */
import { ArchiveError, type Catalog, emptyCatalog, hasLinks } from "../../../storage/mod.ts";
import {
  catalogOf,
  enforcedIndexes,
  type FollowingShard,
  type ImportFeed,
  indexWarnings,
  isBeingBuilt,
  isFollowing,
  keepingsAt,
  pause,
  pausedRuleWarning,
  restoredJournal,
  shardCallMsMax,
  withNewPast,
} from "../../../sharding/backup/mod.ts";
import { chooseRetryScope } from "./record_import.ts";
import { firstVersionAfter, newestVersion } from "../restore/restored_folder.ts";
import { withCallTimeout } from "../abortable_store.ts";
import type { FollowerConfig } from "./follower_config.ts";
import { catchUp, emptySpan, type ShardImports } from "./shard_imports.ts";

const builtLookMs = 25;

/** The last stage of a promotion or a restore. */
export class ShardRelease {
  readonly #config: FollowerConfig;
  readonly #imports: ShardImports;

  constructor(config: FollowerConfig, imports: ShardImports) {
    this.#config = config;
    this.#imports = imports;
  }

  /** Lets the cluster go on by itself. All shards have everything up to `position`. */
  async run(position: number): Promise<void> {
    if (this.#imports.historyFrom !== undefined) await this.#completeUniqueIndexes(position);
    const to = await this.#lastAbandoned(position);
    // The versions may have just jumped ahead, which must not count toward the age of the scope.
    await chooseRetryScope(this.#config, {
      position,
      now: Math.max(to, this.#imports.versionNow),
      isSwitchover: this.#config.promotion.isSwitchover(),
    });
    const catalog = this.#releasedCatalog(position);
    await this.#imports.end(this.#isLossless ? "takeover" : "release", {
      span: { from: position, to },
      catalog,
    });
    await this.#finish(position);
  }

  /** Releases the remaining shards, after an earlier worker or a client's write has released one. */
  async resume(): Promise<void> {
    const { shards, end } = this.#config;
    const released = shards.map(({ replica: { following, abandoned } }) =>
      following === undefined ? abandoned : undefined
    ).find((abandoned) => abandoned !== undefined);
    const span = released && { from: released.after, to: released.before - 1 };
    const catalog = span && this.#releasedCatalog(span.from);
    await this.#imports.end(this.#isLossless ? "takeover" : "release", {
      span: span ?? emptySpan,
      feeds: this.#followers(),
      catalog,
    });
    if (span === undefined) await end("it already contains keys and is not a standby");
    else await this.#finish(span.from);
  }

  /** Returns the feeds of the shards that follow. */
  #followers(): readonly ImportFeed[] {
    const { shards } = this.#config;
    return this.#imports.feeds.filter((_, shard) => isFollowing(shards[shard].replica.following));
  }

  /** Completes the backfills of unique indexes, which must be enforced from the first write on. */
  async #completeUniqueIndexes(position: number): Promise<void> {
    this.#imports.beginStep({ from: position, to: position });
    for (;;) {
      const index = this.#imports.indexes.unbuilt.find(({ isUnique }) => isUnique);
      if (index === undefined) return;
      await this.#imports.indexes.backfill(index, position);
      await this.#imports.place();
    }
  }

  /** Returns the catalog with which the shards are released; undefined if they have it. */
  #releasedCatalog(position: number): Catalog | undefined {
    const own = this.#imports.journal.filter(({ version }) => version <= position);
    const isPaused = this.#pausedAt(position).length > 0;
    if (!isPaused && !hasLinks({ declarations: own })) return undefined;
    const journal = isPaused ? restoredJournal(own, position) : own;
    return catalogOf(withNewPast(journal, { to: position, clusterId: this.#config.clusterId }));
  }

  /** Returns the rules that are to drop nothing from now on: those of a restore. A standby goes on with its own. */
  #pausedAt(position: number): ReturnType<typeof keepingsAt> {
    return this.#config.standby()?.until === undefined
      ? []
      : keepingsAt(this.#imports.journal, position);
  }

  /** Above all versions that the primary of a switchover has issued; 0 unless it has reported that. */
  get #versionCeiling(): number {
    return this.#config.standby()?.takeover?.versionCeiling ?? 0;
  }

  /** True if every version of the old primary keeps its meaning in this cluster. */
  get #isLossless(): boolean {
    return this.#versionCeiling > 0 && this.#imports.keepsHistory;
  }

  /** Returns a version above all commits of the old cluster, once this cluster has passed it. */
  async #lastAbandoned(position: number): Promise<number> {
    const { clock, signal, promotion } = this.#config;
    const now = this.#imports.versionNow;
    // No commit lies above the position, so the clocks need no margin.
    if (promotion.isSwitchover()) {
      const last = Math.max(position + 1, now, this.#versionCeiling);
      await this.#imports.drawAbove(last);
      return last;
    }
    const newest = await this.#newestArchived();
    const to = firstVersionAfter(newest, now) - 1;
    if (newest > now) await this.#imports.drawAbove(to);
    else await pause((to - now) / 1_000, { clock, signal });
    return to;
  }

  /** Waits until the released shards have built their indexes. Then clients may write. */
  async #finish(position: number): Promise<void> {
    const { shards, clock, signal, onAttempt, end } = this.#config;
    // A build that was running during a switchover continues in the background.
    const isBuilding = ({ replica: { horizons: { catalog = emptyCatalog } } }: FollowingShard) =>
      (this.#versionCeiling > 0 && this.#imports.historyFrom !== undefined
        ? enforcedIndexes(catalog)
        : catalog.indexes).some(isBeingBuilt);
    while (shards.some(isBuilding)) {
      onAttempt("indexes are being built");
      await pause(builtLookMs, { clock, signal });
      signal.throwIfAborted();
      await catchUp(this.#config, { deadlineMs: clock.monotonicMs() + shardCallMsMax });
    }
    await end(
      [
        "the cluster no longer follows an archive",
        ...this.#pausedAt(position).map(pausedRuleWarning),
        ...indexWarnings(shards[0].replica.horizons.catalog),
      ].join("; "),
      position,
    );
  }

  /** Returns the newest version in the archive. The old cluster may have told clients of it. */
  async #newestArchived(): Promise<number> {
    try {
      return await newestVersion(withCallTimeout(this.#config.store, this.#config.clock));
    } catch (error) {
      if (!(error instanceof ArchiveError)) throw error;
      return 0;
    }
  }
}
