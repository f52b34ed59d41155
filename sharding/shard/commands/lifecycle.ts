/**
 * The life of a shard. Its range of hashes never changes: a split or a merge makes new shards, the **targets**, out
 * of old ones, the **sources** (`resharding/resharder.ts`).
 *
 * ```
 *          copy, copy …           complete            cede
 * target ───────────────▶ filling ─────────▶ whole ──────────▶ ceded ─▶ removed
 *                                              ▲─────────────────┘
 * first shards ────────────────────────────────┘      reclaim
 * ```
 *
 * Invariants:
 *
 *  1. A shard that is not whole closes no version. One that has ceded closes none above its `cede`.
 *  2. A shard that has ceded applies no command of a client. No node sends one to a shard that is not whole.
 *
 * @module
 */
import type { ByteReader, ByteWriter } from "../../../storage/env/mod.ts";
import type { WriteFence } from "../model/write_fence.ts";

/** A target has all up to the version `after`, all up to `through` of the keys before `start`, and nothing else. */
export interface CopyPlace {
  readonly after: number;
  readonly through: number;
  /** A key in the trees of the sources. */
  readonly start: string;
}

/** Returns the place of a target that has all up to a version. */
export function placeAt(version: number): CopyPlace {
  return { after: version, through: version, start: "" };
}

/** The place of a shard in its life. It is replicated. */
export interface ShardLifecycle {
  /** The number of the last piece of its sources that it has taken. */
  readonly pieceCount: number;
  /** The part that is filled, if another attempt can go on from there. */
  readonly place?: CopyPlace;
  /** Set once it has everything of its sources. */
  readonly isWhole: boolean;
  /** The version at which it has stopped taking commands; 0 while it takes them. */
  readonly cededAt: number;
  /** The attempt to reshard that it has heard of last. Earlier ones count no more. */
  readonly epoch: number;
  /** Absent until the first switchover. */
  readonly writeFence?: WriteFence;
}

/** The lifecycle of a shard with which the cluster was made. */
export const initialLifecycle: ShardLifecycle = {
  pieceCount: 0,
  isWhole: true,
  cededAt: 0,
  epoch: 0,
};

/** The lifecycle of a target before its first piece. */
export const emptyLifecycle: ShardLifecycle = { ...initialLifecycle, isWhole: false };

/** Returns the largest version of which a shard can tell. */
export function versionLimitOf({ isWhole, cededAt }: ShardLifecycle): number {
  return !isWhole ? 0 : cededAt === 0 ? Infinity : cededAt;
}

/** Appends a lifecycle without its place and its fence. */
export function encodeLifecycle(out: ByteWriter, lifecycle: ShardLifecycle): void {
  out.varint(lifecycle.pieceCount);
  out.u8(lifecycle.isWhole ? 1 : 0);
  out.varint(lifecycle.cededAt);
  out.varint(lifecycle.epoch);
}

/** Reads a lifecycle. @throws {MalformedBytesError} */
export function decodeLifecycle(reader: ByteReader): ShardLifecycle {
  return {
    pieceCount: reader.varint(),
    isWhole: reader.u8() === 1,
    cededAt: reader.varint(),
    epoch: reader.varint(),
  };
}

/** Appends a place. */
export function encodePlace(out: ByteWriter, { after, through, start }: CopyPlace): void {
  out.varint(after);
  out.varint(through);
  out.latin1Prefixed(start);
}

/** Reads a place. @throws {MalformedBytesError} */
export function decodePlace(reader: ByteReader): CopyPlace {
  return { after: reader.varint(), through: reader.varint(), start: reader.latin1Prefixed() };
}
