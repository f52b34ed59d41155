/**
 * The replay worker's access to all shards: it routes imports to them, and reads their common position.
 *
 * @module
 */
import { type Catalog, type Declared, emptyCatalog, EntryKind } from "../../../storage/mod.ts";
import {
  type Following,
  type ImportedWrite,
  type ImportEnd,
  ImportFeed,
  shardCallMsMax,
  ShardError,
  StandbyIndexes,
  type StepSpan,
  valueBodyStart,
} from "../../../sharding/backup/mod.ts";
import type { ReplayPosition } from "./promotion_check.ts";
import type { FollowerConfig } from "./follower_config.ts";

/** The span of an import that belongs to no step. */
export const emptySpan: StepSpan = { from: 0, to: 0 };

/** The imports of one worker. */
export class ShardImports {
  readonly feeds: readonly ImportFeed[];
  readonly indexes: StandbyIndexes;
  /** What each import declares, from the next `beginStep` on; undefined until this worker keeps history. */
  historyFrom: number | undefined;
  readonly #config: FollowerConfig;

  constructor(config: FollowerConfig) {
    this.#config = config;
    this.feeds = config.shards.map(({ leader }) => new ImportFeed({ ...config, leader }));
    this.indexes = new StandbyIndexes({
      ...config,
      catalogs: () => config.shards.map(({ replica }) => replica.horizons.catalog ?? emptyCatalog),
      add: (write) => this.add(write),
      flush: (catalog) => this.end("none", { catalog }),
    });
  }

  get keepsHistory(): boolean {
    return this.#config.shards.some(({ replica }) => replica.following?.historyFrom !== undefined);
  }

  get journal(): readonly Declared[] {
    return this.#config.shards[0].replica.horizons.catalog?.declarations ?? [];
  }

  async place(): Promise<ReplayPosition> {
    const deadlineMs = this.#config.clock.monotonicMs() + shardCallMsMax;
    const place = await replayPosition(this.#config, { deadlineMs });
    if (place !== undefined) return place;
    throw new ShardError("standby", "Cannot continue: a shard is no longer in standby mode");
  }

  beginStep(span: StepSpan): void {
    for (const feed of this.feeds) feed.begin({ ...span, historyFrom: this.historyFrom });
  }

  async add(write: ImportedWrite, indexCount?: number): Promise<void> {
    const { map, progress } = this.#config;
    const { entry, kind, value } = write;
    // In the log, a value that only a later version knows would stop all nodes.
    if (kind === EntryKind.value && entry === undefined) valueBodyStart(value, 0, value.length);
    progress.doneBytes = Math.min(
      progress.doneBytes + write.key.length + write.value.length,
      progress.totalBytes,
    );
    await this.feeds[map.shardOf(write.key)].add(write, indexCount);
  }

  /** Has shards take an end: all of them by default. @param options.span Begins another step first. */
  async end(
    end: ImportEnd,
    { feeds = this.feeds, span, catalog }: {
      feeds?: readonly ImportFeed[];
      span?: StepSpan;
      catalog?: Catalog;
    } = {},
  ): Promise<void> {
    if (span !== undefined) this.beginStep(span);
    // All have answered before anything else is done.
    const ended = await Promise.allSettled(feeds.map((feed) => feed.end(end, catalog)));
    for (const result of ended) if (result.status === "rejected") throw result.reason;
  }

  /** Has all later versions of this cluster lie above one. */
  async drawAbove(version: number): Promise<void> {
    const { shards, oracle, clock, signal } = this.#config;
    // Only the leader of the first shard may.
    signal.throwIfAborted();
    if (oracle === undefined) return shards[0].replica.drawAbove(version);
    await oracle.draw(1, { above: version, deadlineMs: clock.monotonicMs() + shardCallMsMax });
  }

  get versionNow(): number {
    return this.#config.shards[0].replica.versionNow;
  }
}

/** Has this node know all that the shards have applied. @throws {ShardError} */
export async function catchUp(
  { shards, calls }: Pick<FollowerConfig, "shards" | "calls">,
  options: { readonly deadlineMs: number },
): Promise<void> {
  await Promise.all(
    shards.map((shard) =>
      calls.retry(() => shard.catchUp(options), { ...options, effect: "read" })
    ),
  );
}

/** Returns what all shards have; undefined once one was released. @throws {ShardError} */
export async function replayPosition(
  config: Pick<FollowerConfig, "shards" | "calls">,
  options: { readonly deadlineMs: number },
): Promise<ReplayPosition | undefined> {
  await catchUp(config, options);
  const places = config.shards.map(({ replica }) => replica.following)
    .filter((following): following is Following => following !== undefined);
  if (places.length < config.shards.length) return undefined;
  const position = Math.min(...places.map((place) => place.position));
  const target = Math.max(...places.map((place) => place.target));
  return { position, target };
}
