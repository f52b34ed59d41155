/**
 * Reads the writes of a span of versions from all shards, for a log segment.
 *
 * Change records name the keys of each commit, and the values are looked up in the trees. A snapshot pin at the start of
 * the span protects both, and the catalog changes, from VACUUM. A read that reaches its size limit ends between two
 * commits, so that no restore shows half a transaction.
 *
 * @module
 */
import { ConsensusError } from "../../consensus/mod.ts";
import { type Clock, type SliceOptions, Slices } from "../../storage/env/mod.ts";
import {
  type CatalogChanges,
  changesWithin,
  mergeCatalogChanges,
  ReadTask,
  type SegmentWrite,
} from "../../storage/mod.ts";
import { PeekingCommits, type VersionedChange } from "../shard/model/peeking_commits.ts";
import { type Change, changesOf, type ChangeSpan } from "../shard/model/change_record.ts";
import { toShardError } from "../shard/model/failures.ts";
import { treeKeyOf } from "../shard/model/key_codec.ts";
import { reachHere } from "../shard/reads/calls.ts";
import {
  dispatch,
  type DispatchContext,
  isPlaced,
  type PlacedExecutor,
  type ShardCall,
  type ShardRead,
} from "../shard/reads/dispatcher.ts";
import type { ReplicaView } from "../shard/replica/replica_view.ts";
import { readRecords } from "./record_reader.ts";
import { pinForBackup } from "./tree_snapshots.ts";

/** The writes of a span, or of its beginning. */
export interface LogPart {
  readonly writes: readonly SegmentWrite[];
  /** The idempotency records. Absent unless all were read. */
  readonly records?: readonly SegmentWrite[];
  /** Left out if the catalog has not changed. */
  readonly changes?: CatalogChanges;
  /** All commits up to this version were read. */
  readonly through: number;
}

/** Dependencies and limits of a read. */
export interface LogReadOptions {
  readonly replica: Pick<ReplicaView, "store" | "hold" | "closedVersion" | "horizons">;
  readonly clock: Clock;
  /** The owner of the snapshot pin, as operators see it. */
  readonly owner: string;
  /** Scales the size limits; 1 by default. */
  readonly share?: number;
  /** Reaches the shards on other nodes, once shards are placed. */
  readonly placed?: { readonly reads: PlacedExecutor };
}

type LogContext = Omit<LogReadOptions, "placed"> & DispatchContext;

const gatherMsMax = 10_000;
/** A part ends with the commit that exceeds one of these limits. */
const sizeBytesMax = 8_388_608;
const writeCountMax = 65_536;
const writesPerStep = 32;

/** Log shipping is behind if the versions that wait for it span more than this. */
const lagMicrosMax = 3_000_000;

/**
 * Returns how log shipping shares the thread with requests. Shipping a write costs less than committing it, so with
 * half of the time it catches up however busy the writers are.
 *
 * @param waiting The versions that have yet to be shipped.
 */
export function shippingSlices(waiting: ChangeSpan): SliceOptions {
  const isBehind = waiting.through - waiting.after > lagMicrosMax;
  return isBehind ? { threadShare: 0.5, isShareGuaranteed: true } : { threadShare: 0.25 };
}

/** Returns the `share` that keeps a part within a size. */
export function shareWithin(sizeBytes: number = Infinity): number {
  return Math.min(1, sizeBytes / sizeBytesMax);
}

const logCall: ShardCall<ChangeSpan & { owner: string; share: number }, LogPart | undefined> = {
  name: "log",
  async answer({ after, through, owner, share }, { shard, clock, deadlineMs }) {
    await reachHere(shard, through, { deadlineMs });
    return await readLog({ replica: shard.replica, clock, owner, share }, { after, through });
  },
};

/** The descriptor of {@linkcode readLog}. A merged part ends where the shortest part ends. */
export const logRead: ShardRead<ChangeSpan, LogPart | undefined, LogContext> = {
  call: logCall,
  read: readLocal,
  async gather(span, placed, { owner, deadlineMs }) {
    const shards = placed.shardsOf({});
    const payload = { ...span, owner, share: 1 / shards.length };
    const parts = await Promise.all(
      shards.map((shard) => shard.ask(logCall, payload, { deadlineMs })),
    );
    const read = parts.filter((part) => part !== undefined);
    if (read.length < parts.length) return undefined;
    const through = Math.min(...read.map((part) => part.through));
    const writes = read.flatMap((part) => part.writes);
    const changes = mergeCatalogChanges(read.map((part) => part.changes));
    const records = read.every((part) => part.records !== undefined) &&
      read.flatMap((part) => part.records ?? []);
    return cutPart({ writes, changes, ...records && { records } }, { ...span, through });
  },
};

/**
 * Reads the writes of a span, up to about 8 MiB. A part that ends at `span.after` means: try again.
 *
 * @returns Undefined if VACUUM has passed the start of the span.
 * @throws {ShardError} @throws {StorageError} as reads of the tree do.
 */
export async function readLog(
  reading: LogReadOptions,
  span: ChangeSpan,
): Promise<LogPart | undefined> {
  const { replica, clock, owner, share, placed } = reading;
  const deadlineMs = clock.monotonicMs() + gatherMsMax;
  const context = { replica, clock, owner, share, placed: placed?.reads, deadlineMs };
  return await dispatch(logRead, span, context);
}

/** Returns the beginning of a part, up to the end of a span. */
export function cutPart(
  part: Pick<LogPart, "writes" | "records"> & { readonly changes?: Partial<CatalogChanges> },
  { after, through }: ChangeSpan,
): LogPart {
  const writes = part.writes.filter(({ version }) => version <= through);
  const records = part.records?.filter(({ version }) => version <= through);
  const changes = changesWithin(part.changes, { after, to: through });
  return { writes, through, ...records && { records }, ...changes && { changes } };
}

/** Tells whether a part has nothing to archive. A failed condition leaves a record, but no write. */
export function isEmptyPart({ writes, records = [], changes }: LogPart): boolean {
  return writes.length === 0 && records.length === 0 && changes === undefined;
}

async function readLocal(span: ChangeSpan, reading: LogContext): Promise<LogPart | undefined> {
  const pin = { owner: reading.owner, readsChanges: true };
  const hold = pinForBackup(reading.replica, span.after, pin);
  if (hold === undefined) return undefined;
  try {
    const written = await readCommits(reading, span);
    const part = written && await withRecords(written, span, reading);
    const nothing = { writes: [], through: span.after };
    // The shards were placed during the read, so this node's catalog may be outdated.
    if (isPlaced(reading.placed)) return nothing;
    // A Raft snapshot may have replaced a tree with one that is older, or vacuumed further.
    if (reading.replica.closedVersion < span.through) return nothing;
    const again = pinForBackup(reading.replica, span.after, pin);
    again?.release();
    if (again === undefined) return undefined;
    // If the pin has ended, the span is still available, but this read may have missed a part of it.
    if (hold.isEnded) return nothing;
    const changes = reading.replica.horizons.catalog;
    return part && cutPart({ ...part, changes }, { ...span, through: part.through });
  } catch (error) {
    // The shards were placed meanwhile.
    throw error instanceof ConsensusError ? toShardError(error) : error;
  } finally {
    hold.release();
  }
}

/** Adds the idempotency records. If they are large, the part ends earlier, and the caller must cut it. */
async function withRecords(
  part: LogPart,
  span: ChangeSpan,
  { replica, clock, share = 1 }: LogContext,
): Promise<LogPart> {
  using task = new ReadTask({ slices: new Slices(clock, shippingSlices(span)) });
  const found = await readRecords(replica.store, {
    after: span.after,
    through: part.through,
    task,
    sizeBytesMax: share * sizeBytesMax,
    isBacklog: part.through < span.through,
  });
  return { ...part, ...found };
}

async function readCommits(
  { replica: { store }, clock, share = 1 }: LogContext,
  { after, through }: ChangeSpan,
): Promise<LogPart | undefined> {
  const writes: SegmentWrite[] = [];
  let sizeBytes = 0;
  let reached = after;
  let stepCount = 0;
  using task = new ReadTask({ slices: new Slices(clock, shippingSlices({ after, through })) });
  const commits = new PeekingCommits(changesOf(store, { after, through }, task));
  const keyOf = ({ key, entry }: Change) => entry ?? treeKeyOf(key);
  const prefetch = ({ change, version }: VersionedChange) => store.entry(keyOf(change), version);
  for (const commit of commits) {
    if (++stepCount % writesPerStep === 0 || commit === undefined) await task.pause();
    if (commit === undefined || commit.version <= after) continue;
    const { version, changes } = commit;
    if (sizeBytes >= share * sizeBytesMax || writes.length >= share * writeCountMax) {
      return { writes, through: reached };
    }
    for (const [slot, change] of changes.entries()) {
      const key = keyOf(change);
      const upcoming = { items: () => commits.upcoming(slot), read: prefetch };
      const entry = await task.lookup(() => store.entry(key, version), upcoming);
      if (entry?.version !== version) return undefined;
      const { kind, source, valueStart, valueEnd } = entry;
      // A view would keep the whole block in memory.
      const value = source.slice(valueStart, valueEnd);
      writes.push({ key, version, kind, value });
      sizeBytes += key.length + value.length;
      if (writes.length % writesPerStep === 0) await task.pause();
    }
    reached = version;
  }
  return { writes, through };
}
