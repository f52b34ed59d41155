/**
 * Version edits: changes to the set of live tables. FORMAT.md has their bytes in the manifest.
 *
 * @module
 */
import {
  appliedNothing,
  type AppliedState,
  decodeAppliedState,
  encodeAppliedState,
} from "../mvcc/applied_state.ts";
import { ByteReader, ByteWriter, MalformedBytesError, UnknownFormatError } from "../env/mod.ts";
import { levelCount } from "../model/options.ts";
import { decodeSketches, encodeSketches } from "../sstable/death_sketch.ts";
import type { TableMeta } from "../sstable/table_footer.ts";

/** A table and the level it is in. */
export interface LeveledTable {
  readonly level: number;
  readonly meta: TableMeta;
}

/** One change to the set of live tables. */
export interface VersionEdit {
  /** True for an edit that describes the whole tree and replaces all edits before it. */
  readonly isFull: boolean;
  /** Above the number of every table. */
  readonly nextTableNumber: number;
  /** The applied state of the tables; undefined if it does not change. */
  readonly applied: AppliedState | undefined;
  /** The key from which the next compaction of a level continues. */
  readonly pointers: readonly { readonly level: number; readonly key: string }[];
  /** Removed before any table is added, because a table may change its level. */
  readonly removed: readonly { readonly level: number; readonly number: number }[];
  readonly added: readonly LeveledTable[];
}

// On disk since format 1: never renumber.
const kindFull = 1;
const kindChange = 2;
// The same with the seed of each table. On disk since format 3.
const kindFullSeeded = 3;
const kindChangeSeeded = 4;

// On disk since format 1, in this order.
const numberFields = [
  "number",
  "sizeBytes",
  "entryCount",
  "tombstoneCount",
  "shadowedCount",
  "shadowedBytes",
  "payloadBytes",
  "oldestVersion",
  "newestVersion",
] as const;

/** Returns an edit's bytes, owned by the caller. */
export function encodeEdit(edit: VersionEdit): Uint8Array {
  const out = new ByteWriter();
  const isSeeded = edit.added.some(({ meta }) => meta.seed !== meta.number);
  if (edit.isFull) out.u8(isSeeded ? kindFullSeeded : kindFull);
  else out.u8(isSeeded ? kindChangeSeeded : kindChange);
  out.varint(edit.nextTableNumber);
  out.u8(edit.applied === undefined ? 0 : 1);
  if (edit.applied !== undefined) encodeAppliedState(edit.applied, out);
  out.list(edit.pointers, (out, { level, key }) => {
    out.u8(level);
    out.latin1Prefixed(key);
  });
  out.list(edit.removed, (out, { level, number }) => {
    out.u8(level);
    out.varint(number);
  });
  out.list(edit.added, (out, { level, meta }) => {
    out.u8(level);
    encodeTable(meta, out);
    if (isSeeded) out.varint(meta.seed);
  });
  return out.copy();
}

/** Reads an edit, without a reference to `source`. @throws {MalformedBytesError} */
export function decodeEdit(source: Uint8Array): VersionEdit {
  const reader = new ByteReader(source);
  const kind = reader.u8();
  if (kind < kindFull || kind > kindChangeSeeded) {
    throw new UnknownFormatError(
      `A version edit has kind ${kind}, which requires a newer release`,
    );
  }
  const nextTableNumber = reader.varint();
  const hasApplied = reader.u8();
  if (hasApplied > 1) throw new MalformedBytesError(`Neither 0 nor 1: ${hasApplied}`);
  const isSeeded = kind >= kindFullSeeded;
  const edit: VersionEdit = {
    isFull: kind === kindFull || kind === kindFullSeeded,
    nextTableNumber,
    applied: hasApplied === 1 ? decodeAppliedState(reader) : undefined,
    pointers: list(reader, () => ({ level: readLevel(reader), key: reader.latin1Prefixed() })),
    removed: list(reader, () => ({ level: readLevel(reader), number: reader.varint() })),
    added: list(reader, () => ({ level: readLevel(reader), meta: decodeTable(reader, isSeeded) })),
  };
  reader.expectEnd();
  return edit;
}

function encodeTable(meta: TableMeta, out: ByteWriter): void {
  for (const field of numberFields) out.varint(meta[field]);
  out.latin1Prefixed(meta.smallestKey);
  out.latin1Prefixed(meta.largestKey);
  encodeSketches(meta.deaths, out);
}

function decodeTable(reader: ByteReader, isSeeded: boolean): TableMeta {
  const numbers = {} as Record<typeof numberFields[number], number>;
  for (const field of numberFields) numbers[field] = reader.varint();
  const meta = {
    ...numbers,
    smallestKey: reader.latin1Prefixed(),
    largestKey: reader.latin1Prefixed(),
    deaths: decodeSketches(reader),
    seed: isSeeded ? reader.varint() : numbers.number,
  };
  if (meta.smallestKey > meta.largestKey || meta.oldestVersion > meta.newestVersion) {
    throw new MalformedBytesError(`Table ${meta.number} ends before it begins`);
  }
  return meta;
}

function readLevel(reader: ByteReader): number {
  const level = reader.u8();
  if (level >= levelCount) throw new MalformedBytesError(`There is no level ${level}`);
  return level;
}

/** Reads a count and that many items. An item takes a byte at least, which limits a wrong count. */
function list<Item>(reader: ByteReader, read: () => Item): Item[] {
  const count = reader.varint();
  if (count > reader.remaining) throw new MalformedBytesError(`${count} items do not fit`);
  return Array.from({ length: count }, read);
}

/** The result of a manifest's edits. The fields are those of {@linkcode VersionEdit}. */
export class EditFold {
  nextTableNumber = 1;
  applied: AppliedState = appliedNothing;
  /** By level. */
  readonly pointers: string[] = new Array<string>(levelCount).fill("");
  /** True once a full edit was added. */
  isStarted = false;
  readonly #tables = new Map<number, LeveledTable>();

  /** Adds an edit. @throws {MalformedBytesError} if it does not fit the edits before. */
  add(edit: VersionEdit): void {
    if (edit.isFull) {
      this.#tables.clear();
      this.pointers.fill("");
      this.isStarted = true;
    }
    if (!this.isStarted) throw new MalformedBytesError("The first edit is not a full one");
    if (edit.nextTableNumber < this.nextTableNumber) {
      throw new MalformedBytesError(
        `Table numbers fall from ${this.nextTableNumber} to ${edit.nextTableNumber}`,
      );
    }
    this.nextTableNumber = edit.nextTableNumber;
    if (edit.applied !== undefined) this.applied = edit.applied;
    for (const { level, key } of edit.pointers) this.pointers[level] = key;
    for (const { level, number } of edit.removed) {
      if (this.#tables.get(number)?.level !== level) {
        throw new MalformedBytesError(`There is no table ${number} in level ${level} to remove`);
      }
      this.#tables.delete(number);
    }
    for (const table of edit.added) {
      const { number } = table.meta;
      if (this.#tables.has(number) || number >= this.nextTableNumber) {
        throw new MalformedBytesError(`Table ${number} cannot be added: its number is taken`);
      }
      this.#tables.set(number, table);
    }
  }

  tables(): LeveledTable[] {
    return [...this.#tables.values()];
  }
}
