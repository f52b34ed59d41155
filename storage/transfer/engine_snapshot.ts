/**
 * A snapshot of a whole tree, for another node: all that is durable.
 *
 * Its parts are the tree's sstables, byte by byte, in the order of the list in its head. Nothing is
 * copied: the tables are held until it is released, and read in place. Entries of the memtables are not
 * in it; `Engine.flush()` first makes it newer.
 *
 * ```
 * head     := format u8 (1) | size of the edit varint | edit | checksum u32 of all before it
 * ```
 *
 * The edit is a full version edit (`lsm/version_edit.ts`): the applied state, and the tables with their
 * levels, numbers and seeds. The receiver gives them numbers of its own (`snapshot_receiver.ts`).
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { AppliedState } from "../mvcc/applied_state.ts";
import { findOverlaps } from "../lsm/check.ts";
import { ByteReader, ByteWriter, invariant, MalformedBytesError } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import { decodeEdit, encodeEdit, type LeveledTable } from "../lsm/version_edit.ts";
import type { TreeFiles } from "../lsm/tree_files.ts";

// Between nodes since format 1: never renumber.
const headFormatVersion = 1;

/** The durable part of a tree. Immutable until it is released. */
export interface EngineSnapshot {
  /** The state as of the last entry in it. */
  readonly applied: AppliedState;
  /** Index and term of that entry. */
  readonly index: number;
  readonly term: number;
  /** The argument of `Engine.receive`. */
  readonly head: Uint8Array;
  /** Its tables, one for each part. */
  readonly tables: readonly LeveledTable[];
  /** The sizes of its parts in bytes. */
  readonly parts: readonly number[];
  /**
   * Reads from a part; the bytes are the caller's.
   *
   * @throws {StorageError} `io`; `corruption` for a block that is not as written. Each is checked once.
   */
  read(part: number, position: number, sizeBytes: number): Uint8Array;
  /** As `read`, without blocking the thread. The snapshot may be released meanwhile. */
  load(part: number, position: number, sizeBytes: number): Promise<Uint8Array>;
  /** Returns the path of a part's file, which is there until the release. */
  pathOf(part: number): string;
  /** Lets go of the tables. Harmless the second time. */
  release(): void;
}

export interface SnapshotHead {
  /** The state as of the last entry. */
  readonly applied: AppliedState;
  /** One for each part, in order. */
  readonly tables: readonly LeveledTable[];
}

/** Takes a snapshot. It must be released. */
export function takeSnapshot(files: TreeFiles): EngineSnapshot {
  const { applied, tables } = files;
  const set = files.current.hold();
  const live = set.tables();
  let isReleased = false;
  return {
    applied,
    index: applied.index,
    term: applied.term,
    get head() {
      return encodeHead({ applied, tables });
    },
    tables,
    parts: live.map(({ meta }) => meta.sizeBytes),
    read(part, position, sizeBytes) {
      invariant(!isReleased, "A snapshot is read before it is released");
      return live[part].checkedBytesAt(position, sizeBytes);
    },
    async load(part, position, sizeBytes) {
      invariant(!isReleased, "A snapshot is loaded before it is released");
      return await live[part].loadCheckedBytes(position, sizeBytes);
    },
    pathOf: (part) => files.pathOf(tables[part].meta.number),
    release() {
      if (!isReleased) set.release();
      isReleased = true;
    },
  };
}

export function encodeHead({ applied, tables }: SnapshotHead): Uint8Array {
  const nextTableNumber = 1 + tables.reduce((last, { meta }) => Math.max(last, meta.number), 0);
  const out = new ByteWriter();
  out.u8(headFormatVersion);
  out.bytesPrefixed(encodeEdit({
    isFull: true,
    nextTableNumber,
    applied,
    pointers: [],
    removed: [],
    added: tables,
  }));
  out.u32(crc32(out.view()));
  return out.copy();
}

/** Reads a head. @throws {StorageError} `corruption`, also for wrong tables; `unsupported_format`. */
export function decodeHead(bytes: Uint8Array): SnapshotHead {
  if (bytes.length > 0 && bytes[0] !== headFormatVersion) {
    throw new StorageError(
      "unsupported_format",
      `Cannot read a snapshot: its format is ${bytes[0]}, want ${headFormatVersion}`,
    );
  }
  try {
    const reader = new ByteReader(bytes, 1);
    const edit = decodeEdit(reader.bytesPrefixed());
    const covered = bytes.subarray(0, reader.position);
    if (reader.u32() !== crc32(covered)) throw new MalformedBytesError("The checksum is wrong");
    reader.expectEnd();
    if (!edit.isFull || edit.applied === undefined) {
      throw new MalformedBytesError("It is not self-contained");
    }
    const numbers = new Set(edit.added.map(({ meta }) => meta.number));
    if (numbers.size < edit.added.length) throw new MalformedBytesError("A table is listed twice");
    const [overlap] = findOverlaps(edit.added);
    if (overlap !== undefined) throw new MalformedBytesError(overlap.message);
    return { applied: edit.applied, tables: edit.added };
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    throw new StorageError("corruption", `Cannot read a snapshot header: ${error.message}`, {
      cause: error,
    });
  }
}
