/**
 * The place of a shard in the archive that its cluster follows.
 *
 * The data comes by the command `import`, at the versions that it had in the archived cluster. One worker at a time
 * goes ahead in **steps**, from one version to a later one, in all shards at once:
 *
 * ```
 *        whole              position            target
 * ─────────┼───────────────────┼───────────────────┼─────▶ versions
 *  in all  │ in this shard     │ perhaps here      │ nothing
 *  shards  │ everything        │                   │
 * ```
 *
 * Readers look at the least position of all shards, so they never see a part of a step. VACUUM goes as far as
 * `whole`: no shard has readers before it.
 *
 * @module
 */
import type { ByteReader, ByteWriter } from "../../../storage/env/mod.ts";

/** The place of a shard that follows an archive. It is replicated. */
export interface Following {
  /** All shards have everything up to it. */
  readonly whole: number;
  /** This shard has everything up to it. */
  readonly position: number;
  /** This shard has nothing above it. */
  readonly target: number;
  /** The worker whose imports count. Each one has a larger number than those before it. */
  readonly worker: number;
  /** Imports of this worker that were applied. */
  readonly importCount: number;
  /**
   * Set once imports keep history and maintain indexes. Above this version, the shard has every write and its change
   * record. Known since peer protocol 17.
   */
  readonly historyFrom?: number;
}

/** The place of a shard in which no key was ever written: it may begin to follow. */
export const nothingFollowed: Following = {
  whole: 0,
  position: 0,
  target: 0,
  worker: 0,
  importCount: 0,
};

/** Tells whether a shard follows an archive. */
export function isFollowing(following: Following | undefined): following is Following {
  return following !== undefined && following.worker > 0;
}

/** Appends a place. */
export function encodeFollowing(out: ByteWriter, following: Following): void {
  const { whole, position, target, worker, importCount } = following;
  for (const number of [whole, position, target, worker, importCount]) out.u64(number);
}

/** Reads a place. @throws {MalformedBytesError} */
export function decodeFollowing(reader: ByteReader): Following {
  return {
    whole: reader.u64(),
    position: reader.u64(),
    target: reader.u64(),
    worker: reader.u64(),
    importCount: reader.u64(),
  };
}
