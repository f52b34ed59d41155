/**
 * Nodes with an archive, in virtual time, and a look into the archive.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import type { NodeOptions } from "../../../server/node/options.ts";
import type { ArchiveTarget } from "../../../server/backup/archiving/archive_context.ts";
import type { ArchiveStatus } from "../../../server/backup/archiving/archive_admin.ts";
import type { ArchiveState } from "../../../sharding/cluster/state/archive_state.ts";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { ArchiveError, type ObjectStore } from "../../../storage/archive/object_store.ts";
import { type Segment, segmentsIn } from "../../../storage/archive/segment.ts";
import { fetchSegment } from "../../../storage/archive/fetched_segment.ts";
import { SegmentMerge } from "../../../storage/archive/segment_merge.ts";
import { openScratch } from "../../../storage/archive/scratch.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import type { DiskImage } from "../../sim/disk/disk_image.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import {
  foundersOf,
  SimMember,
  type SimWorld,
  simWorld,
} from "../../sharding/cluster/sim_members.ts";

export const target = "s3://backup";

/** A store in memory that can be reached, or not. */
export class TestStore implements ObjectStore {
  readonly #inner: ObjectStore;
  /** Calls fail at once. */
  isAway = false;
  /** Calls are never answered. */
  isStalled = false;
  /** Called before each put. */
  beforePut: (name: string) => void | Promise<void> = () => {};

  /** @param inner The store whose objects it has; a new one by default. */
  constructor(inner: ObjectStore = new FolderStore(new MemoryDisk(), "/archive")) {
    this.#inner = inner;
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#call(async () => {
      await this.beforePut(name);
      await this.#inner.put(name, bytes);
    });
  }

  get(name: string): Promise<Uint8Array | undefined> {
    return this.#call(() => this.#inner.get(name));
  }

  list(prefix: string): ReturnType<ObjectStore["list"]> {
    return this.#call(() => this.#inner.list(prefix));
  }

  delete(name: string): Promise<void> {
    return this.#call(() => this.#inner.delete(name));
  }

  /** Returns the pieces of the log of a past, in order. */
  async segments(past: string): Promise<Segment[]> {
    return segmentsIn((await this.#inner.list(`${past}/log/`)).map(({ name }) => name));
  }

  /** Returns `key@version` of every write in the log of a past, in order of versions. */
  async writes(past: string): Promise<string[]> {
    const scratch = openScratch({ disk: new MemoryDisk(), directory: "/scratch" });
    const clock = new SystemClock();
    const steps = [];
    for (const segment of await this.segments(past)) {
      const fetched = await fetchSegment(segment, { store: this.#inner, scratch });
      steps.push({ fetched, after: segment.from, to: segment.to });
    }
    const found: [number, string][] = [];
    const merge = await SegmentMerge.open(steps, { scratch, clock, keeps: "all" });
    for (; merge.cursor !== undefined; merge.next()) {
      found.push([merge.cursor.version, merge.cursor.key.slice(1)]);
    }
    merge.close();
    return found.sort(([left, first], [right, second]) => left - right || (first < second ? -1 : 1))
      .map(([version, key]) => `${key}@${version}`);
  }

  #call<Result>(run: () => Promise<Result>): Promise<Result> {
    if (this.isStalled) return new Promise(() => {});
    if (!this.isAway) return run();
    return Promise.reject(new ArchiveError("store_unavailable", "Nobody can reach the store"));
  }
}

/** The options of a node that matter to archives. */
export interface ArchivedOptions {
  readonly retentionMs?: number;
  readonly shardCount?: number;
  readonly protocolVersion?: number;
  readonly backlogBytesMax?: number;
  readonly memtableSizeBytesMax?: number;
  readonly segmentSizeBytes?: number;
  readonly indexWork?: { readonly buildKeyCount?: number; readonly sweepEveryMs?: number };
  readonly options?: Partial<Pick<NodeOptions, "watchLagMsMax" | "peerPoolSizeBytes" | "raft">>;
  readonly store?: TestStore;
  /** Returns the store as the nodes see it. */
  seenBy?(store: TestStore, world: SimWorld): ObjectStore;
}

/** Some nodes with one archive. */
export class ArchivedCluster {
  readonly world: SimWorld;
  readonly store: TestStore;
  readonly names: readonly string[];
  readonly members = new Map<string, SimMember>();
  readonly #options: ArchivedOptions;
  readonly #seenStore: ObjectStore;

  private constructor(names: readonly string[], options: ArchivedOptions) {
    this.world = simWorld();
    this.names = names;
    this.store = options.store ?? new TestStore();
    this.#options = options;
    this.#seenStore = options.seenBy?.(this.store, this.world) ?? this.store;
  }

  /** Returns a cluster whose nodes are still to be started. */
  static closed(names: readonly string[], options: ArchivedOptions = {}): ArchivedCluster {
    return new ArchivedCluster(names, options);
  }

  static async open(
    names: readonly string[] = ["a"],
    options: ArchivedOptions = {},
  ): Promise<ArchivedCluster> {
    const cluster = new ArchivedCluster(names, options);
    await cluster.start(names.map((name) => [name, undefined]));
    return cluster;
  }

  /** Starts nodes on the disks given, all at once. */
  async start(
    images: readonly (readonly [name: string, image: DiskImage | undefined])[],
    { isArchiving = true, ...overrides }: {
      isArchiving?: boolean;
      protocolVersion?: number;
      clockAheadMs?: number;
      diskLatencyMs?: number;
      join?: string;
    } = {},
  ): Promise<void> {
    const { backlogBytesMax = 2 ** 30, ...options } = this.#options;
    const archive: ArchiveTarget = {
      target,
      store: this.#seenStore,
      everyMs: 1_000,
      backlogBytesMax,
      flags: { keepMs: 1e9, keepFullCount: 1 },
    };
    const given = {
      ...options,
      founders: overrides.join === undefined ? foundersOf(this.names) : undefined,
      ...overrides,
      archives: isArchiving ? [archive] : [],
    };
    const opened = await this.world.scheduler.until(Promise.all(
      images.map(([name, image]) => SimMember.open(this.world, name, image, given)),
    ));
    for (const member of opened) this.members.set(member.name, member);
  }

  /** Takes the power of a node away. */
  kill(name: string): DiskImage {
    const member = this.member(name);
    this.members.delete(name);
    return member.kill();
  }

  member(name = "a"): SimMember {
    const member = this.members.get(name);
    if (member === undefined) throw new Error(`${name} does not run`);
    return member;
  }

  run(durationMs: number): Promise<void> {
    return this.world.scheduler.run(durationMs);
  }

  /** Lets time pass until something holds; a minute and a half at most. */
  async until(isSo: () => boolean, waitMs = 90_000): Promise<void> {
    for (let passedMs = 0; !isSo(); passedMs += 100) {
      if (passedMs >= waitMs) throw new Error(`It does not come to this: ${isSo}`);
      await this.run(100);
    }
  }

  /** Waits for an archiver that ships. */
  async shipping(waitMs?: number): Promise<SimMember> {
    const archiver = () =>
      [...this.members.values()].find(({ node }) =>
        node.archives.status(target)?.phase === "shipping"
      );
    await this.until(() => archiver() !== undefined, waitMs);
    return archiver() ?? this.member();
  }

  status(name?: string): ArchiveStatus | undefined {
    return this.member(name).node.archives.status(target);
  }

  /** Returns the figures of a node that is the archiver. */
  figures(name?: string): ArchiveStatus {
    const status = this.status(name);
    if (status === undefined) throw new Error("Another node is the archiver");
    return status;
  }

  state(name?: string): ArchiveState {
    return this.member(name).node.archives.states()[0];
  }

  /** Puts a value. @returns `key@version`. */
  async put(key: string, text: string, name?: string): Promise<string> {
    const { node, soon } = this.member(name);
    const value = { bytes: new TextEncoder().encode(text), contentType: "text/plain" };
    const result = await this.world.scheduler.until(
      node.database.run({ kind: "put", key, value }, soon),
    );
    if (result.outcome !== "committed") throw new Error(`It came to ${result.outcome}`);
    return `${key}@${result.version}`;
  }

  /** Returns the kinds of events about archives. */
  events(name?: string): string[] {
    return this.member(name).node.cluster.events({ limit: 1_000 }).map(({ kind }) => kind)
      .filter((kind) => kind.startsWith("archive") || kind === "commits_lost");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const open = [...this.members.values()];
    await this.world.scheduler.until(Promise.all(open.map(({ node }) => node.close())));
    for (const { fatal } of open) deepEqual(fatal, []);
  }
}
