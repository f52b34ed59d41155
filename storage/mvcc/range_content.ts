/**
 * The content of a range of keys as of one entry of the log, for a replica whose tables are damaged there.
 *
 * Replicas flush and merge at different times, so a table of one is of no use to another. The entries are:
 * what the giver has dropped, the taker might have dropped as well, if the giver's last flush is not after
 * the entry. VACUUM goes by the horizons of the last flush, so no version is missing that the taker still
 * promises to its readers. The giver filters out what is newer. It also leaves out what is hidden by drops that the
 * taker's horizons have passed: the taker may have forgotten them.
 *
 * Entries come in pieces. A piece holds no state at the giver, and each may come from another giver.
 *
 * ```
 * piece := is last u8 | entry * | checksum u32 of all before it
 * entry := key | version varint | kind u8 | value       keys and values: length varint, bytes
 * ```
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { AppliedState } from "./applied_state.ts";
import { type Cursor, EntryKind } from "../model/cursor.ts";
import { ByteReader, ByteWriter, MalformedBytesError } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import type { Horizons } from "../model/key_space.ts";

/** A question for a piece. Plain data: it crosses to another node. */
export interface ContentRequest {
  /** The last entry of the log that counts, and the last version as of it. */
  readonly index: number;
  readonly lastVersion: number;
  /** The piece begins with the first entry at or after (start, startVersion). */
  readonly start: string;
  readonly startVersion: number;
  /** The first key after the range. */
  readonly end: string;
  /** Those of the taker as of the entry, if it has a catalog. */
  readonly horizons?: Pick<Horizons, "userVersion" | "rules">;
}

/** One entry of a piece. */
export interface ContentEntry {
  /** The tree key. */
  readonly key: string;
  readonly version: number;
  readonly kind: EntryKind;
  readonly value: Uint8Array;
}

/** One piece has as many bytes, and the rest of its last entry. */
const pieceSizeBytes = 262_144;

/**
 * Checks that a tree can give its content as of an entry.
 *
 * @throws {StorageError} `version_vacuumed` if its last flush is after the entry, or the entry is to come.
 */
export function checkGiver(
  { index }: ContentRequest,
  tree: { readonly applied: AppliedState; readonly durableIndex: number },
): void {
  const { applied, durableIndex } = tree;
  if (durableIndex <= index && index <= applied.index) return;
  throw new StorageError(
    "version_vacuumed",
    `Cannot serve the content as of entry ${index}: it is available from ` +
      `${durableIndex} to ${applied.index}`,
  );
}

/**
 * Reads a piece.
 *
 * @param cursor Over all entries of the range.
 * @param isLeftOut Tells whether a write is hidden, or came after the entry though its version is no larger.
 * @throws {StorageError} As the cursor.
 */
export function readPiece(
  cursor: Cursor,
  request: ContentRequest,
  isLeftOut: (key: string, version: number) => boolean = () => false,
): Uint8Array {
  const { start, startVersion, end, lastVersion } = request;
  const out = new ByteWriter(4_096);
  out.u8(1);
  cursor.seek(start, startVersion);
  while (cursor.isValid && cursor.key < end) {
    const { key, version, kind, source, valueStart, valueEnd } = cursor;
    if (version > lastVersion) {
      cursor.seek(key, lastVersion);
      continue;
    }
    if (isLeftOut(key, version)) {
      cursor.next();
      continue;
    }
    if (out.length >= pieceSizeBytes) {
      out.view()[0] = 0;
      break;
    }
    out.latin1Prefixed(key);
    out.varint(version);
    out.u8(kind);
    out.bytesPrefixed(source.subarray(valueStart, valueEnd));
    cursor.next();
  }
  out.u32(crc32(out.view()));
  return out.copy();
}

/**
 * Checks a piece and reads its entries.
 *
 * @returns `next` is the request for the rest; undefined if there is none.
 * @throws {StorageError} `corruption` if the bytes are not an answer to the request.
 */
export function decodePiece(
  bytes: Uint8Array,
  request: ContentRequest,
): { readonly entries: readonly ContentEntry[]; readonly next: ContentRequest | undefined } {
  try {
    const reader = new ByteReader(bytes, 0, Math.max(0, bytes.length - 4));
    const checksum = new ByteReader(bytes, Math.max(0, bytes.length - 4)).u32();
    if (crc32(bytes.subarray(0, -4)) !== checksum) {
      throw new MalformedBytesError("its checksum is wrong");
    }
    const isLast = reader.u8() === 1;
    const entries: ContentEntry[] = [];
    let next = request;
    while (reader.remaining > 0) {
      const key = reader.latin1Prefixed();
      const version = reader.varint();
      const kind = reader.u8() === EntryKind.value ? EntryKind.value : EntryKind.tombstone;
      const isAfter = key > next.start || (key === next.start && version <= next.startVersion);
      if (!isAfter || key >= request.end || version > request.lastVersion) {
        throw new MalformedBytesError("an entry is out of place");
      }
      entries.push({ key, version, kind, value: reader.bytesPrefixed() });
      next = { ...request, start: key, startVersion: version - 1 };
    }
    if (!isLast && entries.length === 0) throw new MalformedBytesError("it is empty");
    return { entries, next: isLast ? undefined : next };
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    const message = `Cannot use the content of another replica: ${error.message}`;
    throw new StorageError("corruption", message, { cause: error });
  }
}
