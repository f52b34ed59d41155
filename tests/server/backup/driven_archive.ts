/**
 * Two shards over real trees on a disk in memory, and the means of a job on their archive.
 *
 * @module
 */
import type { ArchiveContext } from "../../../server/backup/archiving/archive_context.ts";
import { Coverage } from "../../../server/backup/archiving/coverage.ts";
import type { ArchiveState } from "../../../sharding/cluster/state/archive_state.ts";
import { MergedReplica } from "../../../sharding/router/merged_replica.ts";
import type { Command } from "../../../sharding/shard/api/database.ts";
import { GivenVersions } from "../../../sharding/shard/replica/given_versions.ts";
import { treeKeyOf, userKeyOf } from "../../../sharding/shard/model/key_codec.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { Replica } from "../../../sharding/shard/replica/replica.ts";
import { decodeValue, expiryFlag } from "../../../sharding/shard/model/value.ts";
import { type Clock, SeededRandom, silentLogger, type Timer } from "../../../storage/env/mod.ts";
import {
  BlockCache,
  Engine,
  EntryKind,
  MemoryBudget,
  treeOptions,
  treeOptionsDefault,
  versionMax,
} from "../../../storage/mod.ts";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { fetchSegment } from "../../../storage/archive/fetched_segment.ts";
import { ArchiveError, type ObjectStore } from "../../../storage/archive/object_store.ts";
import { type Segment, segmentName } from "../../../storage/archive/segment.ts";
import { SegmentMerge } from "../../../storage/archive/segment_merge.ts";
import { type SegmentWrite, writeLogSegment } from "../../../storage/archive/log_segment.ts";
import { openScratch } from "../../../storage/archive/scratch.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { oracleOver, SetClock } from "../../support/sharding/driven_replica.ts";
import { buildEntry, putText } from "../../support/sharding/entry_building.ts";

/** A clock whose timers fire at once. Time advances only by their delays, whatever the speed of the machine. */
export class HastyClock extends SetClock implements Clock {
  #passedMs = 0;

  override monotonicMs(): number {
    return this.#passedMs;
  }

  pass(ms: number): void {
    this.#passedMs += ms;
    this.micros += Math.round(ms * 1_000);
  }

  override setTimer(delayMs: number, fire: () => void): Timer {
    let isCancelled = false;
    this.defer(() => {
      if (isCancelled) return;
      this.pass(delayMs);
      fire();
    });
    return { cancel: () => void (isCancelled = true) };
  }

  override async sleep(delayMs: number): Promise<void> {
    this.pass(delayMs);
    await this.yield();
  }
}

/** A disk with a limit of free bytes. */
export class RoomDisk extends MemoryDisk {
  freeBytes: number | undefined;

  override freeSpaceBytes(): number | undefined {
    return this.freeBytes;
  }
}

/** A store that tells of each part of a backup before it is put. */
export class ToldStore implements ObjectStore {
  /** Parts of backups. */
  readonly names: string[] = [];
  readonly #inner: ObjectStore;
  onPut: (name: string) => Promise<void> | void = () => {};

  constructor(inner: ObjectStore) {
    this.#inner = inner;
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    const isPart = name.includes("/backup/");
    if (isPart) await this.onPut(name);
    await this.#inner.put(name, bytes);
    if (isPart) this.names.push(name);
  }
  get(name: string) {
    return this.#inner.get(name);
  }
  list(prefix: string) {
    return this.#inner.list(prefix);
  }
  delete(name: string) {
    return this.#inner.delete(name);
  }
}

const folder = "past-00000000/";

/** The shards. */
export class DrivenArchive {
  readonly clock = new HastyClock();
  readonly disk = new RoomDisk();
  readonly store: ToldStore = new ToldStore(new FolderStore(this.disk, "/archive"));
  readonly map = new ShardMap(2, { kind: "tag" });
  readonly replicas: Replica[] = [];
  readonly engines: Engine[] = [];
  readonly random = new SeededRandom(1);
  /** Called when a job takes a version. */
  onPresent: () => void = () => {};
  /** Waited for before the log passes a version. */
  shipping: Promise<void> = Promise.resolve();
  #coverage: Coverage | undefined;
  /** Events that were told. */
  readonly told: string[] = [];
  position = 0;
  readonly #indexes = [0, 0];
  /** All since the beginning. */
  readonly #writes: SegmentWrite[] = [];
  #abort = new AbortController();
  #scratch = openScratch({ disk: this.disk, directory: "/data/archive/scratch" });

  static async open(): Promise<DrivenArchive> {
    const driven = new DrivenArchive();
    const { clock, disk } = driven;
    // Versions have names in the archive.
    clock.micros = Date.UTC(2026, 11, 3) * 1_000;
    disk.createDirectory("/data");
    for (const name of ["a", "b"]) {
      const engine = await Engine.open({
        disk,
        clock,
        logger: silentLogger,
        directory: `/data/${name}`,
        options: treeOptions({
          table: { ...treeOptionsDefault.table, blockSizeBytes: 256, expiryFlag },
          memtableSizeBytesMax: 4_096,
          level0FileCountCompact: 2,
          level1SizeBytesMax: 8_192,
          tableSizeBytesTarget: 2_048,
        }),
        memory: new MemoryBudget(1_048_576),
        blockCache: new BlockCache(0),
        executor: new InlineCompactionExecutor({ disk, clock }),
        onFatal(error) {
          throw error;
        },
      });
      const settled = () => Math.min(...driven.replicas.map(({ closedVersion }) => closedVersion));
      const versions = new GivenVersions(oracleOver(clock), clock, settled);
      const replica = new Replica({ engine, versions, retentionMs: 0 });
      replica.lead(true);
      driven.engines.push(engine);
      driven.replicas.push(replica);
    }
    driven.position = driven.close();
    return driven;
  }

  /** The means of a job. */
  get work(): ArchiveContext {
    const { clock, disk, store, random, replicas, engines } = this;
    const { signal } = this.#abort;
    const reportEvent: ArchiveContext["reportEvent"] = ({ kind, reason }) =>
      void this.told.push(`${kind}: ${reason}`);
    return {
      target: "file:///archive",
      store,
      folder,
      directory: "/data/archive",
      scratch: this.#scratch,
      clock,
      random,
      logger: silentLogger,
      replica: new MergedReplica(this.map, replicas),
      shards: () =>
        engines.map((engine, shard) => ({
          groupId: shard + 2,
          group: { isLeader: true },
          engine,
          replica: replicas[shard],
        })),
      cluster: { clusterId: "c", partition: { kind: "tag" } },
      shippedBytes: 0,
      signal,
      state: () => ({ position: this.position, began: {} }) as ArchiveState,
      currentVersion: () => {
        this.onPresent();
        return Promise.resolve(this.close());
      },
      awaitClosed: () => Promise.resolve(),
      archived: async (version) => {
        await this.shipping;
        const { position: from } = this;
        if (version <= from) return;
        clock.micros = Math.max(clock.micros, version);
        const to = this.close();
        const segment = { folder, from, to, job: undefined };
        const writes = this.#writes.filter((write) => write.version > from && write.version <= to);
        const metadata = { clusterId: "c", rules: [] };
        const scratch = openScratch({ disk, directory: "/shipping" });
        const bytes = await writeLogSegment(segment, writes, { scratch, clock, metadata });
        await store.put(segmentName(segment), bytes);
        this.position = to;
      },
      retryScope: () => ({ id: "0123456789abcdef" }),
      coverage: this.#coverage ??= new Coverage({ clock, reportEvent }, this.position),
      reportEvent,
    };
  }

  /** The node stops: what it does fails. */
  stop(): void {
    this.#abort.abort(new ArchiveError("store_unavailable", "the node stops"));
  }

  /** The node starts again, over the same trees. */
  restart(): void {
    this.#abort = new AbortController();
    this.#scratch = openScratch({ disk: this.disk, directory: "/data/archive/scratch" });
  }

  /** Has both shards close a new version. */
  close(): number {
    const version = ++this.clock.micros;
    for (const replica of this.replicas) replica.closeVersion(version);
    return version;
  }

  /** Runs a command in its shard. */
  run(key: string, command: Command): void {
    const shard = this.map.shardOf(key);
    const payload = buildEntry({ base: 0 }, [{ command }]);
    const replica = this.replicas[shard];
    replica.prepareHeader(1)?.select();
    replica.sealHeader(payload, 0, 1);
    replica.apply({ index: ++this.#indexes[shard], term: 1, payload });
    const treeKey = treeKeyOf(key);
    const found = this.engines[shard].entry(treeKey, versionMax);
    if (found === undefined) return;
    const { version, kind, source, valueStart, valueEnd } = found;
    this.#writes.push({ key: treeKey, version, kind, value: source.slice(valueStart, valueEnd) });
  }

  /** The log loses the last write of a key. */
  forget(key: string): void {
    const place = this.#writes.findLastIndex((write) => write.key === treeKeyOf(key));
    this.#writes.splice(place, 1);
  }

  /** Writes keys 0 to 59, and deletes each third one that is there. */
  write(salt: string): void {
    for (let count = 0; count < 60; count++) {
      const key = `key ${count}`;
      const isDeleted = count % 3 === salt.length % 3;
      this.run(key, isDeleted ? { kind: "delete", key } : putText(key, salt.padEnd(60, "x")));
    }
  }

  /** Writes much, and has VACUUM drop all that it may. */
  async churn(salt: string): Promise<void> {
    for (let round = 0; round < 3; round++) {
      this.write(`${salt}${"-".repeat(round)}`);
      for (const engine of this.engines) await engine.flush();
    }
    for (const engine of this.engines) await engine.vacuum();
    for (let turn = 0; turn < 20; turn++) await this.clock.yield();
  }

  /** The texts of all keys at a version. */
  stateAt(version: number): Record<string, string> {
    const found: Record<string, string> = {};
    for (const engine of this.engines) {
      const cursor = engine.cursor({ start: "k", end: "l", version });
      for (; cursor.isValid; cursor.next()) {
        const { key, source, valueStart, valueEnd } = cursor;
        found[userKeyOf(key)] = textOf(source.subarray(valueStart, valueEnd));
      }
      cursor.close();
    }
    return found;
  }

  /** The texts that a full backup gives back. */
  async restored(segment: Segment): Promise<Record<string, string>> {
    const { store, clock, disk } = this;
    const scratch = openScratch({ disk, directory: "/restored" });
    const fetched = await fetchSegment(segment, { store, scratch });
    const steps = [{ fetched, after: 0, to: segment.to }];
    const merge = await SegmentMerge.open(steps, { scratch, clock, keeps: "newest" });
    const found: Record<string, string> = {};
    for (; merge.cursor !== undefined; merge.next()) {
      const { key, kind, source, valueStart, valueEnd } = merge.cursor;
      if (kind === EntryKind.tombstone) continue;
      found[userKeyOf(key)] = textOf(source.subarray(valueStart, valueEnd));
    }
    merge.close();
    return found;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const engine of this.engines) await engine.close();
  }
}

function textOf(envelope: Uint8Array): string {
  return new TextDecoder().decode(decodeValue(envelope, 0).bytes);
}
