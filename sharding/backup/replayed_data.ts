/**
 * The replay worker's reads of what the shards already have: to build indexes, to find the keys that were deleted
 * during a gap, and to track idempotency records. They address _tree keys_, the keys of the LSM tree, which include
 * internal entries. This file reads local replicas, and `placed_replay.ts` those of other nodes.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import { readWithoutBlocking } from "../../storage/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import { firstEntries } from "../shard/model/range_walk.ts";
import type { ReadStore, StoreValue } from "../shard/model/replica_store.ts";

/** A tree key at a version. */
export interface EntryRequest {
  /** The user key or the claim name that selects the shard. */
  readonly key: string;
  readonly treeKey: string;
  readonly version: number;
  /** Returns the newest entry, even if it has expired. */
  readonly isRaw?: boolean;
}

/** A range of tree keys at a version. */
export interface BatchRequest {
  readonly start: string;
  readonly end: string;
  readonly version: number;
}

/** The first live entries of a range, in order. */
export interface EntryBatch {
  readonly entries: readonly (StoreValue & { readonly key: string })[];
  /** The start of the next batch; undefined after the last one. */
  readonly nextKey: string | undefined;
}

/** The data of all shards. The methods throw `ShardError` if a shard is unavailable. */
export interface ReplayedData {
  get(request: EntryRequest): Promise<StoreValue | undefined>;
  batch(request: BatchRequest): Promise<EntryBatch>;
}

/** A replica on this node. */
export interface ReplayedReplica {
  readonly store: ReadStore;
  readonly following: { readonly position: number } | undefined;
}

const batchKeyCount = 4_096;

/** Returns the data of a node that has all shards. @param store Their merged trees. */
export function localData(
  store: ReadStore,
  { clock, replicaOf }: { readonly clock: Clock; replicaOf(key: string): ReplayedReplica },
): ReplayedData {
  return {
    get: (request) => readEntry(replicaOf(request.key), request),
    batch: (request) => readBatch(store, request, { clock, countMax: batchKeyCount }),
  };
}

/** Reads one entry of a replica. */
export async function readEntry(
  replica: ReplayedReplica,
  { treeKey, version, isRaw }: EntryRequest,
): Promise<StoreValue | undefined> {
  return await readWithoutBlocking(() => {
    const { store, following } = replica;
    // The repair of a corrupt replica may have installed an older Raft snapshot, which lacks the version.
    if ((following?.position ?? 0) < version) {
      throw new ShardError("repairing", "Cannot replay: a shard is catching up");
    }
    if (isRaw !== true) return store.get(treeKey, version);
    const entry = store.entry(treeKey, version);
    return entry &&
      { version: entry.version, bytes: entry.source.subarray(entry.valueStart, entry.valueEnd) };
  });
}

/** Reads one batch of a store. */
export async function readBatch(
  store: ReadStore,
  { start, end, version }: BatchRequest,
  { clock, countMax }: { readonly clock: Clock; readonly countMax: number },
): Promise<EntryBatch> {
  const found = await firstEntries({ store, clock, range: { start, end }, version }, countMax);
  const entries = found.entries.map(({ key, version, source, valueStart, valueEnd }) => (
    { key, version, bytes: source.subarray(valueStart, valueEnd) }
  ));
  return { entries, nextKey: found.nextKey };
}
