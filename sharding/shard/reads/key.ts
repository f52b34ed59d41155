/**
 * Reads of one key. The replica that has the key also chooses the version, so they take one hop at most.
 *
 * @module
 */
import { type KeyGet, linkSpaces, StorageError, versionMax } from "../../../storage/mod.ts";
import type { GetResult, HistoryOptions, KeyHistory, ReadOptions } from "../api/database.ts";
import { linksOf, mayHaveRecord } from "../conflicts/settings.ts";
import { treeKeyOf } from "../model/key_codec.ts";
import { findRecord, requestMemoryMicros, requestTreeKey } from "../model/request_memory.ts";
import type { ReplicaView } from "../replica/replica_view.ts";
import { prefetchKeys } from "./cold_reads.ts";
import {
  dispatch,
  isPlaced,
  type PlacedExecutor,
  type ReadContext,
  type ShardCall,
  type ShardRead,
} from "./dispatcher.ts";
import { readHistory } from "./history.ts";
import { decoded } from "./values.ts";
import type { StoreValue } from "../model/replica_store.ts";

/** A key and the freshness of its read. */
export interface KeyRequest extends Pick<ReadOptions, "freshness"> {
  readonly key: string;
  /** A standby chooses the version beforehand. */
  readonly at?: number;
}

/** The call of a get. A get has no descriptor, so that a local one allocates no request or context. */
export const getCall: ShardCall<KeyRequest, GetResult> = {
  name: "get",
  returnsValues: true,
  answer: ({ key, ...options }, { shard, deadlineMs }) =>
    shard.reads.get(key, { ...options, deadlineMs }),
};

/** Reads the retained versions of a key. */
export const historyRead: ShardRead<KeyRequest & Omit<HistoryOptions, "deadlineMs">, KeyHistory> =
  keyRead("history", (request, version, { replica: { store, horizons }, clock, deadlineMs }) => {
    const source = { store, clock, horizons, version };
    return readHistory(treeKeyOf(request.key), { ...request, deadlineMs }, source);
  }, { returnsValues: true });

/** Checks for the idempotency record of a request, which is stored with its first key. */
export const remembersRead: ShardRead<KeyRequest & { readonly id: Uint8Array }, boolean> = keyRead(
  "remembers",
  (request, version, { replica }) => {
    const record = recordIn(replica, requestTreeKey(request.key, request), version);
    return record !== undefined && versionNowOf(replica) - record.version <= requestMemoryMicros;
  },
  { prefetched: (request) => requestTreeKey(request.key, request) },
);

/** Reads that record. */
export const recordRead: ShardRead<
  KeyRequest & { readonly id: Uint8Array },
  StoreValue | undefined
> = keyRead(
  "request_record",
  (request, version, { replica }) =>
    recordIn(replica, requestTreeKey(request.key, request), version),
  { prefetched: (request) => requestTreeKey(request.key, request), returnsValues: true },
);

/** Returns the current time as a version; on a standby, the time of its data. */
export function versionNowOf(replica: ReplicaView): number {
  return replica.isFollowing ? replica.closedVersion : replica.versionNow;
}

/** Describes the read of a key on this node, and of its conflict marker if it may have one. */
export function localGet(
  replica: ReplicaView,
  key: string,
  version: number,
): KeyGet<StoreValue, GetResult> {
  const finish = (found: StoreValue | undefined): GetResult => {
    const value = decoded(found);
    const links = linksOf(replica.catalogOf?.(key));
    if (links === undefined || !mayHaveRecord(links, key)) return { value, version };
    try {
      const hasConflicts = replica.store.get(linkSpaces.marker + key, version) !== undefined;
      return { value, version, hasConflicts };
    } catch (error) {
      // A rule keeps old values, but not their markers.
      if (error instanceof StorageError && error.code === "version_vacuumed") {
        return { value, version };
      }
      throw error;
    }
  };
  return { source: replica.store, key: treeKeyOf(key), version, finish };
}

/** Reads a key on a replica of its shard. */
export function getPlaced(
  placed: PlacedExecutor,
  key: string,
  { at, freshness, deadlineMs }: ReadOptions,
): Promise<GetResult> {
  const options = { freshness, deadlineMs };
  return placed.retry(
    options,
    () => placed.shardOf(key).ask(getCall, { key, at, freshness }, options),
  );
}

/** Reads an idempotency record. Only its own shard has the batch record that may contain it. */
function recordIn(
  { store }: ReplicaView,
  treeKey: string,
  version: number,
): StoreValue | undefined {
  return findRecord(store.treeOf?.(treeKey) ?? store, treeKey, version);
}

/** @param options `prefetched` names an idempotency record whose blocks are loaded before the version is chosen. */
function keyRead<Request extends KeyRequest, Result>(
  name: string,
  read: (request: Request, version: number, context: ReadContext) => Result | Promise<Result>,
  { prefetched, returnsValues }: {
    readonly prefetched?: (request: Request) => string;
    readonly returnsValues?: boolean;
  },
): ShardRead<Request, Result> {
  const call: ShardCall<Request, Result> = {
    name,
    returnsValues,
    answer: (request, { shard: { reads }, deadlineMs }) =>
      request.at === undefined
        ? reads.withRepair({ deadlineMs }, (context) => descriptor.read(request, context))
        : reads.atVersion(
          { at: request.at, deadlineMs },
          (at, context) => read(request, at, context),
        ),
  };
  const descriptor: ShardRead<Request, Result> = {
    call,
    async read(request, context) {
      const { gate, deadlineMs, placed } = context;
      const store = { get: (key: string, at: number) => recordIn(context.replica, key, at) };
      using _pins = prefetched &&
        await prefetchKeys({ store }, [prefetched(request)], {
          ...context,
          version: versionMax,
        });
      const version = await gate.version({ deadlineMs, freshness: request.freshness }, request.key);
      if (isPlaced(placed)) return await dispatch(descriptor, request, context);
      return await read(request, version, context);
    },
    async gather(request, placed, { replica, gate, deadlineMs }) {
      const options = { deadlineMs, freshness: request.freshness };
      const replayed = replica.isFollowing && { at: await gate.version(options, request.key) };
      return await placed.shardOf(request.key).ask(call, { ...request, ...replayed }, options);
    },
  };
  return descriptor;
}
