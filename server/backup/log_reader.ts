/**
 * Reads the writes of a span of versions from the trees of this node.
 *
 * Change records name the keys of each commit, and the trees have the entries. A hold at the beginning of the
 * span keeps both from VACUUM, and the drops and declarations of the catalog too. A commit is never cut:
 * a restore would show half of it.
 *
 * @module
 */
import { ConsensusError } from "../../consensus/mod.ts";
import type { Clock } from "../../storage/env/mod.ts";
import { type CatalogChanges, changesWithin, type PieceWrite, Slices } from "../../storage/mod.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import { changesOf } from "../../sharding/shard/model/change_record.ts";
import type { SnapshotHold } from "../../sharding/shard/api/database.ts";
import { toShardError } from "../../sharding/shard/model/failures.ts";
import { treeKeyOf } from "../../sharding/shard/model/key_codec.ts";
import type { ReplicaView } from "../../sharding/shard/replica/replica_view.ts";

/** A span of versions that is read. */
export interface LogSpan {
  /** The first version that is left out. */
  readonly after: number;
  /** The last version. All shards have closed it. */
  readonly through: number;
}

/** The writes of a span, or of its beginning. */
export interface LogPart {
  readonly writes: readonly PieceWrite[];
  /** Left out if the catalog has not changed. */
  readonly changes?: CatalogChanges;
  /** All commits up to it were read. */
  readonly through: number;
}

/** Dependencies and limits of a read. */
export interface LogReading {
  readonly replica: Pick<ReplicaView, "store" | "hold" | "closedVersion" | "horizons">;
  readonly clock: Clock;
  /** Name of the holder, for operators. */
  readonly owner: string;
  /** The part of the usual size at which it ends; all by default. */
  readonly share?: number;
  /** The way to all shards, once they are placed. */
  readonly placed?: {
    readonly isPlaced: boolean;
    readLog(span: LogSpan, owner: string): Promise<LogPart | undefined>;
  };
}

/** Bytes and writes after which a part ends with the commit. */
const sizeBytesMax = 8_388_608;
const writeCountMax = 65_536;
const writesPerStep = 32;

/** The part of the thread that shipping may take, so that requests hardly feel it. */
export const shippingThreadShare = 0.25;

/**
 * Reads the writes of a span, up to about 8 MiB. Lets requests in between.
 *
 * @returns Undefined if VACUUM was there before: then something of the span may be gone.
 * @throws {ShardError} @throws {StorageError} as reads of the tree do.
 */
export async function readLog(reading: LogReading, span: LogSpan): Promise<LogPart | undefined> {
  const { placed } = reading;
  if (placed?.isPlaced === true) return await placed.readLog(span, reading.owner);
  const hold = holdAt(reading, span.after);
  if (hold === undefined) return undefined;
  try {
    const part = await readHeld(reading, span);
    const nothing = { writes: [], through: span.after };
    // From now on only the holders of the shards know their catalog.
    if (reading.placed?.isPlaced) return nothing;
    // A raft snapshot may have put another tree in place: an older one, or one that was vacuumed.
    if (reading.replica.closedVersion < span.through) return nothing;
    const again = holdAt(reading, span.after);
    again?.release();
    if (again === undefined) return undefined;
    // All is there, but was read from two trees, or while nothing kept it.
    return hold.isEnded ? nothing : part && withChanges(part, span, reading);
  } catch (error) {
    // The shards were placed meanwhile.
    throw error instanceof ConsensusError ? toShardError(error) : error;
  } finally {
    hold.release();
  }
}

function withChanges(part: LogPart, { after }: LogSpan, { replica }: LogReading): LogPart {
  const changes = changesWithin(replica.horizons.catalog, { after, to: part.through });
  return changes === undefined ? part : { ...part, changes };
}

/** Holds all that is newer than a version. Returns undefined if a horizon has passed it. */
function holdAt({ replica, owner }: LogReading, version: number): SnapshotHold | undefined {
  try {
    return replica.hold({ kind: "backup", owner }, { version, readsChanges: true });
  } catch (error) {
    if (error instanceof ShardError && error.code === "version_vacuumed") return undefined;
    throw error;
  }
}

async function readHeld(
  { replica: { store }, clock, share = 1 }: LogReading,
  { after, through }: LogSpan,
): Promise<LogPart | undefined> {
  const writes: PieceWrite[] = [];
  let sizeBytes = 0;
  let reached = after;
  let stepCount = 0;
  const slices = new Slices(clock, { threadShare: shippingThreadShare });
  for (const commit of changesOf(store, { after, through })) {
    if (++stepCount % writesPerStep === 0 || commit === undefined) await slices.next();
    if (commit === undefined || commit.version <= after) continue;
    const { version, changes } = commit;
    if (sizeBytes >= share * sizeBytesMax || writes.length >= share * writeCountMax) {
      return { writes, through: reached };
    }
    for (const { key: userKey, entry: key = treeKeyOf(userKey) } of changes) {
      const entry = store.entry(key, version);
      if (entry?.version !== version) return undefined;
      const { kind, source, valueStart, valueEnd } = entry;
      // A view would keep the whole block in memory.
      const value = source.slice(valueStart, valueEnd);
      writes.push({ key, version, kind, value });
      sizeBytes += key.length + value.length;
      if (writes.length % writesPerStep === 0) await slices.next();
    }
    reached = version;
  }
  return { writes, through };
}
