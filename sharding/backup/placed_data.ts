/**
 * Gives the archiver access to placed shards, of which it may have no replica. It calls one replica of each shard:
 *
 * | For           | The replica's node                                                        |
 * | ------------- | ------------------------------------------------------------------------- |
 * | The log       | Reads the writes of a span (`log_reader.ts`)                              |
 * | A drill       | Hashes its state (`cluster_hash.ts`)                                      |
 * | A base backup | Pins a snapshot of its tree under a lease, and sends its tables in chunks |
 *
 * Only the archiver therefore needs the store. A lease ends a minute after its last use, or when its node stops or its
 * disk is full. The backup then fails, and the next one starts over.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { NodeId } from "../../consensus/mod.ts";
import { type Clock, PeriodicTask, type Timer } from "../../storage/env/mod.ts";
import {
  type ArchivedTable,
  type Backup,
  BackupTables,
  type CatalogChanges,
  type CopyPacer,
  type EngineSnapshot,
  mergeCatalogChanges,
  type Segment,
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

/** A snapshot that a replica's node has pinned. On the wire. */
interface Lease extends Pick<EngineSnapshot, "tables"> {
  readonly number: number;
  /** The tree's catalog changes up to the version of the backup. */
  readonly changes?: CatalogChanges;
}

/** A lease, on the archiver. */
interface TakenLease extends Lease {
  readonly shard: PlacedShard;
  readonly nodeId: NodeId;
}

/** Requests a chunk of the table with the index `part`. Without a size it renews the lease; `isEnd` releases it. */
interface LeaseRequest {
  readonly number: number;
  readonly part?: number;
  readonly start?: number;
  readonly sizeBytes?: number;
  readonly isEnd?: boolean;
}

/** The time limit for a flush, or for one chunk including retries. */
const tablesMsMax = 30_000;
const leaseMs = 60_000;
const renewMs = 10_000;
const stepSizeBytes = 524_288;

/** Both sides of the calls: it sends the archiver's, and serves those for the replicas on this node. */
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

  /** Responds with undefined once the lease has ended, as when its shard has left the node. */
  readonly #leasedKind: HolderKind<LeaseRequest, Uint8Array | undefined> = {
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
    // Starting from the clock avoids the lease numbers of earlier processes.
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

  /** Ends the leases on a shard that leaves this node. Without a shard, ends all and grants no more. */
  endLeases(groupId?: number): void {
    this.#isStopped ||= groupId === undefined;
    for (const [number, { shard }] of this.#leases) {
      if (shard.groupId === (groupId ?? shard.groupId)) this.#end(number);
    }
  }

  /**
   * Leases a snapshot of each shard that can be read at a version. The caller must have pinned that version.
   *
   * @param describe Returns the manifest's fields, given the shards' group IDs.
   * @returns Undefined if VACUUM has passed the version. @throws {ShardError}
   */
  async pinTables(
    version: number,
    describe: (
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
      facts: describe(taken.map(({ shard }) => shard.groupId)),
      ask: (lease, request) => this.#askLease(lease, request),
    });
    if (taken.length === leases.length) return tables;
    tables.close();
    return undefined;
  }

  #askLease(
    { shard, nodeId, number }: TakenLease,
    request: Omit<LeaseRequest, "number">,
  ): Promise<Uint8Array | undefined> {
    const { calls, clock } = this.#config;
    const deadlineMs = clock.monotonicMs() +
      (request.sizeBytes === undefined ? 1_000 : tablesMsMax);
    return calls.retry(
      () => shard.ask(this.#leasedKind, { ...request, number }, { deadlineMs, nodeId }),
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
  ask(lease: TakenLease, request: Omit<LeaseRequest, "number">): Promise<Uint8Array | undefined>;
}

/** The counterpart of `PinnedTables` for tables that other nodes have pinned. */
export class LeasedTables extends BackupTables {
  readonly #config: LeasedTablesConfig;
  readonly #open: Set<TakenLease>;
  readonly #task: PeriodicTask;

  constructor(config: LeasedTablesConfig) {
    const { segment, ...facts } = config.facts;
    const changes = mergeCatalogChanges(config.leases.map((lease) => lease.changes));
    super(segment, { ...facts, changes, tables: tablesOf(config.leases) });
    this.#config = config;
    this.#open = new Set(config.leases);
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: renewMs,
      run: () => this.#renew(),
    });
    this.#task.start();
  }

  /** Always 0, because each node ends its leases when its own disk is full. */
  obsoleteBytes(): number {
    return 0;
  }

  /** Fetches a table for its upload. @throws {ShardError} @throws The reason of the signal. */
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

  /** Records the upload of a table, and releases the lease after its last table. */
  markUploaded({ name, tree }: ArchivedTable, checksum: number): Promise<void> {
    this.checksums.set(name, checksum);
    if (!this.remaining.some((table) => table.tree === tree)) this.#end(this.#config.leases[tree]);
    return Promise.resolve();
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
    // If the call is lost, the lease expires.
    if (this.#open.delete(lease)) this.#config.ask(lease, { isEnd: true }).catch(() => {});
  }

  #renew(): void {
    // If renewals keep failing, the next read reports the expired lease.
    for (const lease of this.#open) this.#config.ask(lease, {}).catch(() => {});
  }
}
