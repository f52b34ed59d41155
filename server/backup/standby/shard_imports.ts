/**
 * Sends the replay's writes to all shards, and reads how far the shards have replayed.
 *
 * A replay step uses it as follows:
 *
 * ```
 * beginStep({ from, to })   the writes will have versions in (from, to]
 * add(write) …              batched per shard, and invisible to readers
 * completeStep()            each shard's position becomes `to`, and readers use the lowest position
 * ```
 *
 * Each batch is an `import` command in the shard's Raft log (`sharding/shard/commands/import.ts`). Methods that reach
 * the shards throw `ShardError`.
 *
 * @module
 */
import type { Deadline } from "../../../storage/env/mod.ts";
import { type Catalog, emptyCatalog, EntryKind } from "../../../storage/mod.ts";
import {
  type ImportedWrite,
  type ImportEnd,
  ImportFeed,
  isFollowing,
  shardCallMsMax,
  ShardError,
  StandbyIndexes,
  type StepSpan,
  valueBodyStart,
} from "../../../sharding/backup/mod.ts";
import type { ReplayContext } from "./replay_context.ts";

/** How far the shards have replayed. */
export interface ReplayPosition {
  /** All shards have every write up to this version. */
  readonly position: number;
  /** No shard has a write above this version. If it is above the position, an interrupted step must be completed. */
  readonly target: number;
}

/** The span of an import that belongs to no step. */
export const emptySpan: StepSpan = { from: 0, to: 0 };

/** The imports of one attempt. */
export class ShardImports {
  readonly indexes: StandbyIndexes;
  /** The last known position of the shards. */
  position = 0;
  /**
   * The version above which the shards have their _history_: every write and its change record, so that watches can
   * resume. Undefined until {@linkcode enableHistory} succeeds. A higher value takes effect with `beginStep`.
   */
  historyFrom: number | undefined;
  readonly #context: ReplayContext;
  /** One for each shard, in the same order. */
  readonly #feeds: readonly ImportFeed[];

  constructor(context: ReplayContext) {
    this.#context = context;
    this.#feeds = context.shards.map(({ leader }) =>
      new ImportFeed({ ...context, leader, onAttempt: (wait) => context.status.shardWait = wait })
    );
    this.indexes = new StandbyIndexes({
      ...context,
      catalogs: () => this.catalogs,
      add: (write) => this.add(write),
      flush: (catalog) => this.flush(catalog),
    });
  }

  /** Each shard's indexes, partition rules and links. */
  get catalogs(): readonly Catalog[] {
    return this.#context.shards.map(({ replica }) => replica.horizons.catalog ?? emptyCatalog);
  }

  /** True if this attempt or an earlier one has enabled the history. */
  get shardsKeepHistory(): boolean {
    return this.#context.shards.some(({ replica }) => replica.following?.historyFrom !== undefined);
  }

  /** The current time, as a version of this cluster. */
  get versionNow(): number {
    return this.#context.shards[0].replica.versionNow;
  }

  /**
   * Sends an empty import to each shard, which from then on refuses clients' writes and earlier workers' imports.
   *
   * @returns False if a shard no longer replays, because it was released or a client has written to it.
   */
  async claimShards(): Promise<boolean> {
    if (await this.#tryReadPosition() === undefined) return false;
    try {
      await this.flush();
      return true;
    } catch (error) {
      if (await this.#tryReadPosition() === undefined) return false;
      throw error;
    }
  }

  /** Makes the shards keep history and maintain indexes from their current position on. */
  async enableHistory(): Promise<void> {
    const { shards } = this.#context;
    if (this.historyFrom !== undefined) return;
    await this.readPosition();
    const positions = shards.flatMap(({ replica }) => replica.following ?? []);
    this.historyFrom = Math.max(0, ...positions.map((one) => one.historyFrom ?? one.target));
    this.beginStep(emptySpan);
    await this.flush();
  }

  /** Waits until this node's view of the shards is current, and returns their position. */
  async readPosition(): Promise<ReplayPosition> {
    const replayed = await this.#tryReadPosition();
    if (replayed !== undefined) return replayed;
    throw new ShardError("standby", "Cannot continue: a shard is no longer in standby mode");
  }

  /** Sets the versions of the following imports, and discards any writes that were not flushed. */
  beginStep(span: StepSpan): void {
    for (const feed of this.#feeds) feed.begin({ ...span, historyFrom: this.historyFrom });
  }

  /** Adds a write to its shard's batch. @param indexCount The number of indexes that the write affects. */
  async add(write: ImportedWrite, indexCount?: number): Promise<void> {
    const { map, status: { progress } } = this.#context;
    const { key, entry, kind, value } = write;
    // Throws for a value in the format of a newer release. Once in the Raft log, it would stop every replica.
    if (kind === EntryKind.value && entry === undefined) valueBodyStart(value, 0, value.length);
    progress.doneBytes += key.length + value.length;
    // The total is of compressed tables. A count that stopped there would be taken for a stall.
    progress.totalBytes = Math.max(progress.doneBytes, progress.totalBytes);
    await this.#feeds[map.shardOf(key)].add(write, indexCount);
  }

  /** Waits until the shards have applied the added writes, and the new catalog if there is one. */
  flush(catalog?: Catalog): Promise<void> {
    return endAll(this.#feeds, "none", catalog);
  }

  /** Flushes, and forbids reads before the end of the current span, because older versions were not imported. */
  cutHistory(): Promise<void> {
    return endAll(this.#feeds, "cut");
  }

  /** Flushes, and advances the shards' position to the end of the step. */
  completeStep(): Promise<void> {
    return endAll(this.#feeds, "step");
  }

  /** Ends the replay in all shards (`shard_release.ts`). @param options.isResumed Skips released shards. */
  release(
    end: "release" | "takeover",
    { catalog, isResumed }: { readonly catalog?: Catalog; readonly isResumed: boolean },
  ): Promise<void> {
    const { shards } = this.#context;
    const remaining = this.#feeds.filter((_, at) => isFollowing(shards[at].replica.following));
    return endAll(isResumed ? remaining : this.#feeds, end, catalog);
  }

  /** Makes all future versions of this cluster higher than `version`. */
  async advanceVersionsPast(version: number): Promise<void> {
    const { shards, oracle, clock, signal } = this.#context;
    // Only the leader of the first shard may advance the versions, and the signal ends with that leadership.
    signal.throwIfAborted();
    if (oracle === undefined) return shards[0].replica.assignVersionsAbove(version);
    await oracle.draw(1, { above: version, deadlineMs: clock.monotonicMs() + shardCallMsMax });
  }

  async #tryReadPosition(): Promise<ReplayPosition | undefined> {
    const deadlineMs = this.#context.clock.monotonicMs() + shardCallMsMax;
    const replayed = await replayPosition(this.#context, { deadlineMs });
    this.position = replayed?.position ?? this.position;
    return replayed;
  }
}

/** Waits until this node's view of each shard includes all that the shard has committed. */
export async function catchUp(
  { shards, calls }: Pick<ReplayContext, "shards" | "calls">,
  { deadlineMs }: Deadline,
): Promise<void> {
  const options = { deadlineMs, effect: "read" } as const;
  await Promise.all(shards.map((shard) => calls.retry(() => shard.catchUp(options), options)));
}

/** Returns the current position of the shards; undefined if one of them no longer replays. */
export async function replayPosition(
  cluster: Pick<ReplayContext, "shards" | "calls">,
  options: Deadline,
): Promise<ReplayPosition | undefined> {
  await catchUp(cluster, options);
  const positions = cluster.shards.flatMap(({ replica }) => replica.following ?? []);
  if (positions.length < cluster.shards.length) return undefined;
  return {
    position: Math.min(...positions.map(({ position }) => position)),
    target: Math.max(...positions.map(({ target }) => target)),
  };
}

/** Sends the last batch of each feed. It waits for all of them even after a failure, so that none is left in flight. */
async function endAll(
  feeds: readonly ImportFeed[],
  end: ImportEnd,
  catalog?: Catalog,
): Promise<void> {
  const results = await Promise.allSettled(feeds.map((feed) => feed.end(end, catalog)));
  for (const result of results) if (result.status === "rejected") throw result.reason;
}
