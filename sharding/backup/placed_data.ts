/**
 * The data of placed shards, for the archiver: it may hold none of them, and asks a holder of each.
 *
 * | for           | the holder                                                                         |
 * | ------------- | ---------------------------------------------------------------------------------- |
 * | the log       | reads a part of its writes (`log_reader.ts`)                                       |
 * | a drill       | hashes its state (`cluster_hash.ts`)                                                  |
 * | a full backup | keeps a snapshot of its tree under a **lease**, and sends its tables step by step  |
 *
 * So only the archiver needs the store. A lease ends a minute after it was last used, with its node, and if the disk
 * of that node is full. The backup fails then, and the next one begins anew.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { NodeId } from "../../consensus/mod.ts";
import { type Clock, PeriodicTask, type Timer } from "../../storage/env/mod.ts";
import {
  type ArchivedTable,
  type Backup,
  type CatalogChanges,
  type CopyPacer,
  encodeManifest,
  type EngineSnapshot,
  mergeCatalogChanges,
  type Segment,
  segmentName,
  type TableContent,
  tablesOf,
} from "../../storage/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import type { HolderKind } from "../router/holder_calls.ts";
import type { PlacedShard } from "../router/placed_shard.ts";
import { reachHere } from "../shard/reads/calls.ts";
import type { PlacedShards } from "../router/placed_shards.ts";
import type { RoutedShard } from "../router/routed_shard.ts";
import type { GroupCalls } from "../shard/rpc/group_calls.ts";
import { hashRead } from "./cluster_hash.ts";
import { logRead } from "./log_reader.ts";
import { changesOfTrees, takeSnapshots } from "./tree_snapshots.ts";

/** Dependencies of {@linkcode PlacedData}. */
export interface PlacedDataConfig {
  readonly placed: Pick<PlacedShards, "shards" | "holders" | "neighbours" | "reads">;
  readonly calls: Pick<GroupCalls, "retry">;
  readonly clock: Clock;
}

/** A snapshot that a holder keeps. */
interface Lease extends Pick<EngineSnapshot, "tables"> {
  readonly number: number;
  /** Those that its tree knows, up to the version of the backup. */
  readonly changes?: CatalogChanges;
}

/** A lease, on the archiver. */
interface TakenLease extends Lease {
  readonly shard: PlacedShard;
  readonly nodeId: NodeId;
}

/** Asks for bytes of a table. Without a size it only renews the lease; `isEnd` gives it up. */
interface LeaseQuestion {
  readonly number: number;
  readonly part?: number;
  readonly start?: number;
  readonly sizeBytes?: number;
  readonly isEnd?: boolean;
}

/** Time for a holder to flush, or to come back for the next step of a table. */
const tablesMsMax = 30_000;
const leaseMs = 60_000;
const renewMs = 10_000;
const stepSizeBytes = 524_288;

/** Asks the holders of all shards for an archiver, and answers for those on this node. */
export class PlacedData {
  readonly #config: PlacedDataConfig;
  readonly #leases = new Map<
    number,
    { snapshot: EngineSnapshot; shard: RoutedShard; timer?: Timer }
  >();
  #lastNumber: number;
  #isStopped = false;

  readonly #leaseKind: HolderKind<number, Lease | undefined> = {
    name: "lease",
    answer: async (version, { shard, deadlineMs }) => {
      await reachHere(shard, version, { deadlineMs });
      const [snapshot] =
        await takeSnapshots({ replica: shard.replica, shards: [shard] }, version) ??
          [];
      if (snapshot === undefined) return undefined;
      const number = ++this.#lastNumber;
      this.#leases.set(number, { snapshot, shard });
      this.#renew(number);
      return { number, tables: snapshot.tables, changes: changesOfTrees([snapshot], version) };
    },
  };

  /** Its shard may have left the node meanwhile. Then the lease ends with the tree. */
  readonly #leasedKind: HolderKind<LeaseQuestion, Uint8Array | undefined> = {
    name: "leased",
    answer: ({ number, part = 0, start = 0, sizeBytes = 0, isEnd }) => {
      const lease = this.#leases.get(number);
      if (isEnd === true || lease?.shard.engine.failure?.code === "disk_full") this.#end(number);
      if (lease === undefined || !this.#leases.has(number)) return undefined;
      this.#renew(number);
      return sizeBytes === 0 ? new Uint8Array(0) : lease.snapshot.load(part, start, sizeBytes);
    },
  };

  constructor(config: PlacedDataConfig) {
    this.#config = config;
    // No number of an earlier process comes again.
    this.#lastNumber = config.clock.wallMicros();
    for (const kind of [logRead.call, hashRead.call, this.#leaseKind, this.#leasedKind]) {
      config.placed.holders.serve<never, unknown>(kind);
    }
  }

  /** False while all nodes with data hold all shards. */
  get isPlaced(): boolean {
    return this.reads.isPlaced;
  }

  /** The executor for reads of placed shards. */
  get reads(): PlacedShards["reads"] {
    return this.#config.placed.reads;
  }

  /** The state of the other nodes. */
  get others(): Pick<PlacedShards["neighbours"], "newestVersion" | "writtenBytes" | "isFull"> {
    return this.#config.placed.neighbours;
  }

  /** Ends the leases on a shard that leaves this node; all by default, for good. */
  endLeases(groupId?: number): void {
    this.#isStopped ||= groupId === undefined;
    for (const [number, { shard }] of this.#leases) {
      if (shard.groupId === (groupId ?? shard.groupId)) this.#end(number);
    }
  }

  /**
   * Has a holder of each shard keep its tables, with all that a read at a version needs. The caller holds it.
   *
   * @param factsOf Returns the facts of the backup for the groups of the shards.
   * @returns Undefined if VACUUM has passed the version. @throws {ShardError}
   */
  async pinTables(
    version: number,
    factsOf: (
      groupIds: readonly number[],
    ) => Omit<Backup, "tables"> & { readonly segment: Segment },
  ): Promise<LeasedTables | undefined> {
    const { placed, clock } = this.#config;
    const deadlineMs = clock.monotonicMs() + tablesMsMax;
    const take = async (shard: PlacedShard) => {
      const nodeId = shard.holderFor({});
      const lease = await shard.ask(this.#leaseKind, version, { deadlineMs, nodeId });
      return lease && { ...lease, shard, nodeId };
    };
    const leases = await this.reads.retry(
      { deadlineMs },
      () => Promise.all(placed.shards.map(take)),
    );
    const taken = leases.filter((lease) => lease !== undefined);
    const tables = new LeasedTables({
      clock,
      leases: taken,
      facts: factsOf(taken.map(({ shard }) => shard.groupId)),
      ask: (lease, question) => this.#askLease(lease, question),
    });
    if (taken.length === leases.length) return tables;
    tables.close();
    return undefined;
  }

  #askLease(
    { shard, nodeId, number }: TakenLease,
    question: Omit<LeaseQuestion, "number">,
  ): Promise<Uint8Array | undefined> {
    const { calls, clock } = this.#config;
    const deadlineMs = clock.monotonicMs() +
      (question.sizeBytes === undefined ? 1_000 : tablesMsMax);
    return calls.retry(
      () => shard.ask(this.#leasedKind, { ...question, number }, { deadlineMs, nodeId }),
      { deadlineMs, effect: "read" },
    );
  }

  #renew(number: number): void {
    const lease = this.#leases.get(number);
    if (lease === undefined) return;
    if (this.#isStopped || !lease.shard.replica.isServing) return this.#end(number);
    lease.timer?.cancel();
    lease.timer = this.#config.clock.setTimer(leaseMs, () => this.#end(number));
  }

  #end(number: number): void {
    const lease = this.#leases.get(number);
    this.#leases.delete(number);
    lease?.timer?.cancel();
    lease?.snapshot.release();
  }
}

interface LeasedTablesConfig {
  readonly clock: Clock;
  /** One for each tree. */
  readonly leases: readonly TakenLease[];
  readonly facts: Omit<Backup, "tables"> & { readonly segment: Segment };
  ask(lease: TakenLease, question: Omit<LeaseQuestion, "number">): Promise<Uint8Array | undefined>;
}

/** The tables of one full backup, which their holders keep: as `PinnedTables` are on one disk. */
export class LeasedTables {
  readonly segment: Segment;
  readonly #config: LeasedTablesConfig;
  #backup: Backup;
  /** CRC-32 of the tables that the store has, by name. */
  readonly #checksums = new Map<string, number>();
  readonly #open: Set<TakenLease>;
  readonly #task: PeriodicTask;

  constructor(config: LeasedTablesConfig) {
    const { segment, ...facts } = config.facts;
    this.segment = segment;
    this.#config = config;
    const changes = mergeCatalogChanges(config.leases.map((lease) => lease.changes));
    this.#backup = { ...facts, changes, tables: tablesOf(config.leases) };
    this.#open = new Set(config.leases);
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: renewMs,
      run: () => this.#renew(),
    });
    this.#task.start();
  }

  /** The facts as in the manifest. */
  get backup(): Backup {
    return this.#backup;
  }

  /** The size of all tables. */
  get sizeBytes(): number {
    return this.#backup.tables.reduce((total, { meta }) => total + meta.sizeBytes, 0);
  }

  /** The tables that the store lacks. */
  get left(): readonly ArchivedTable[] {
    return this.#backup.tables.filter(({ name }) => !this.#checksums.has(name));
  }

  /** Each holder looks after its own disk. */
  obsoleteBytes(): number {
    return 0;
  }

  /** Reads a table that the store lacks. @throws {ShardError} @throws The reason of the signal. */
  async read(
    { tree, meta }: ArchivedTable,
    { pacer, signal }: { readonly pacer: CopyPacer; readonly signal?: AbortSignal },
  ): Promise<TableContent> {
    const lease = this.#config.leases[tree];
    const part = lease.tables.findIndex((table) => table.meta.number === meta.number);
    const bytes = new Uint8Array(meta.sizeBytes);
    let checksum = 0;
    for (let start = 0; start < bytes.length; start += stepSizeBytes) {
      const sizeBytes = Math.min(stepSizeBytes, bytes.length - start);
      const step = await this.#config.ask(lease, { part, start, sizeBytes });
      if (step?.length !== sizeBytes) {
        const found = `node ${lease.nodeId} has released its tables`;
        throw new ShardError("version_vacuumed", `Cannot continue the full backup: ${found}`);
      }
      bytes.set(step, start);
      checksum = crc32(step, checksum);
      await pacer.pause(sizeBytes);
      signal?.throwIfAborted();
    }
    return { bytes, crc32: checksum };
  }

  /** Notes that the store has a table. A lease ends with its last one. */
  stored({ name, tree }: ArchivedTable, checksum: number): Promise<void> {
    this.#checksums.set(name, checksum);
    if (!this.left.some((table) => table.tree === tree)) this.#end(this.#config.leases[tree]);
    return Promise.resolve();
  }

  /** Returns the bytes of the manifest, once the store has all tables. */
  manifest(nowMs: number): Promise<Uint8Array> {
    const { tables, startedAtMs } = this.#backup;
    this.#backup = {
      ...this.#backup,
      tables: tables.map((table) => ({ ...table, crc32: this.#checksums.get(table.name) ?? 0 })),
      tookMs: Math.max(1, Math.round(nowMs - startedAtMs)),
    };
    return Promise.resolve(
      encodeManifest(`${segmentName(this.segment)}manifest.json`, this.#backup),
    );
  }

  /** Ends all leases. */
  close(): void {
    this.#task.stop();
    for (const lease of this.#open) this.#end(lease);
  }

  remove(): Promise<void> {
    return Promise.resolve(this.close());
  }

  #end(lease: TakenLease): void {
    // If its holder does not hear it, it ends by itself.
    if (this.#open.delete(lease)) this.#config.ask(lease, { isEnd: true }).catch(() => {});
  }

  #renew(): void {
    // If that fails for long, the next read does.
    for (const lease of this.#open) this.#config.ask(lease, {}).catch(() => {});
  }
}
