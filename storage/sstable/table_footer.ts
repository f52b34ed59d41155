/**
 * The end of an sstable: the properties block describes the content, the footer locates the parts.
 * FORMAT.md has their bytes.
 *
 * Readers skip unknown tags, so new properties need no new version. The size of the footer and its
 * last sixteen bytes are the same in every format: the checksum is verified before the version is
 * used.
 *
 * Invariant: data blocks, filter, index, properties, stamp and footer fill the file without a gap.
 *
 * @module
 */
import * as zlib from "node:zlib";
import { EntryKind } from "../model/cursor.ts";
import {
  ByteReader,
  ByteWriter,
  type DiskFile,
  type FileCipher,
  invariant,
  KeyRing,
  MalformedBytesError,
} from "../env/mod.ts";
import { asStorageError, attempt, StorageError } from "../model/errors.ts";
import { expiryOf } from "../mvcc/expiry.ts";
import { type DeathSketch, DeathTally, decodeSketches, encodeSketches } from "./death_sketch.ts";
import {
  type BlockHandle,
  blockTrailerSizeBytes,
  checksumSeed,
  corruptionAt,
  readBlock,
  readBytes,
} from "./physical_block.ts";

export const footerSizeBytes = 68;
const tableFormatVersion = 2;
/** The format of encrypted tables. */
const tableFormatVersionEncrypted = 3;

const magic = "ANKYLOTB";
const reservedSizeBytes = 8;
// Magic 8 + checksum 4: what the checksum does not cover.
const checksumFromEnd = 12;

// On disk since format 1: never renumber.
const numberTags: readonly (readonly [number, NumberField])[] = [
  [1, "entryCount"],
  [2, "tombstoneCount"],
  [3, "shadowedCount"],
  [4, "shadowedBytes"],
  [5, "oldestVersion"],
  [6, "newestVersion"],
  [9, "keyCount"],
  [10, "blockCount"],
  [11, "keyBytes"],
  [12, "valueBytes"],
];
const smallestKeyTag = 7;
const largestKeyTag = 8;
const deathsTag = 13;
const expiryFlagTag = 14;

/** The description of a table in the manifest. */
export interface TableMeta {
  /** The number in the file name. Rises from file to file and is never reused. */
  readonly number: number;
  /**
   * The start of the table's checksums: the number under which it was written. It differs from
   * `number` for a table that came with a snapshot from another node.
   */
  readonly seed: number;
  /** The size of the file. */
  readonly sizeBytes: number;
  readonly smallestKey: string;
  readonly largestKey: string;
  readonly entryCount: number;
  readonly tombstoneCount: number;
  /** Entries after a newer version of the same key in the same file. */
  readonly shadowedCount: number;
  /** Bytes of the keys and values of the shadowed entries. */
  readonly shadowedBytes: number;
  /** Bytes of all keys and values, before prefix compression and block compression. */
  readonly payloadBytes: number;
  /** The versions at which the entries die, by cause. */
  readonly deaths: readonly DeathSketch[];
  readonly oldestVersion: number;
  readonly newestVersion: number;
}

/** The description of a table in the table itself. */
export interface TableProperties
  extends Omit<TableMeta, "number" | "seed" | "sizeBytes" | "payloadBytes"> {
  readonly keyCount: number;
  readonly blockCount: number;
  /** Bytes of all keys, before prefix compression. */
  readonly keyBytes: number;
  /** Bytes of all values, before block compression. */
  readonly valueBytes: number;
  /** That of the table options, by which `deaths` were gathered. */
  readonly expiryFlag?: number;
}

type NumberField = Exclude<
  keyof TableProperties,
  "smallestKey" | "largestKey" | "deaths" | "expiryFlag"
>;

/** Returns the file name of an sstable. */
export function tableFileName(number: number): string {
  return `${String(number).padStart(6, "0")}.sst`;
}

/** Returns the description for the manifest. */
export function tableMetaOf(
  properties: TableProperties,
  file: { number: number; seed: number; sizeBytes: number },
): TableMeta {
  const { keyBytes, valueBytes, ...rest } = properties;
  const { keyCount: _keys, blockCount: _blocks, expiryFlag: _flag, ...shared } = rest;
  return { ...file, ...shared, payloadBytes: keyBytes + valueBytes };
}

/** Gathers the properties of a table from its entries. The caller adds them in order. */
export class TableTally {
  readonly #deaths = new DeathTally();
  readonly totals = {
    smallestKey: "",
    largestKey: "",
    entryCount: 0,
    tombstoneCount: 0,
    shadowedCount: 0,
    shadowedBytes: 0,
    oldestVersion: Number.MAX_SAFE_INTEGER,
    newestVersion: 0,
    keyCount: 0,
    keyBytes: 0,
    valueBytes: 0,
  };
  lastVersion = 0;
  readonly #expiryFlag: number | undefined;

  /** @param expiryFlag That of the table options. */
  constructor(expiryFlag: number | undefined) {
    this.#expiryFlag = expiryFlag;
  }

  /** Adds an entry. Returns true for the first entry of a key. */
  add(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    valueStart: number,
    valueEnd: number,
  ): boolean {
    const valueSizeBytes = valueEnd - valueStart;
    const totals = this.totals;
    const isNewKey = totals.entryCount === 0 || key !== totals.largestKey;
    const sizeBytes = key.length + valueSizeBytes;
    if (isNewKey) {
      if (totals.entryCount === 0) totals.smallestKey = key;
      totals.keyCount++;
    } else {
      totals.shadowedCount++;
      totals.shadowedBytes += sizeBytes;
    }
    const expiry = expiryOf(key, kind, source, valueStart, valueEnd, this.#expiryFlag);
    this.#deaths.add(key, version, kind, isNewKey ? -1 : this.lastVersion, sizeBytes, expiry);
    if (kind === EntryKind.tombstone) totals.tombstoneCount++;
    if (version < totals.oldestVersion) totals.oldestVersion = version;
    if (version > totals.newestVersion) totals.newestVersion = version;
    totals.entryCount++;
    totals.keyBytes += key.length;
    totals.valueBytes += valueSizeBytes;
    totals.largestKey = key;
    this.lastVersion = version;
    return isNewKey;
  }

  finish(blockCount: number): TableProperties {
    const expiryFlag = this.#expiryFlag;
    return { ...this.totals, blockCount, deaths: this.#deaths.finish(), expiryFlag };
  }
}

/** Returns the payload of a properties block. */
export function encodeProperties(properties: TableProperties): Uint8Array {
  const out = new ByteWriter();
  for (const [tag, field] of numberTags) {
    out.varint(tag);
    out.varint(8);
    out.u64(properties[field]);
  }
  out.varint(smallestKeyTag);
  out.latin1Prefixed(properties.smallestKey);
  out.varint(largestKeyTag);
  out.latin1Prefixed(properties.largestKey);
  const deaths = new ByteWriter();
  encodeSketches(properties.deaths, deaths);
  out.varint(deathsTag);
  out.bytesPrefixed(deaths.view());
  if (properties.expiryFlag !== undefined) {
    out.varint(expiryFlagTag);
    out.varint(1);
    out.u8(properties.expiryFlag);
  }
  return out.copy();
}

/** Reads the payload of a properties block. @throws {MalformedBytesError} */
export function decodeProperties(reader: ByteReader): TableProperties {
  const fields = new Map<number, Uint8Array>();
  while (reader.remaining > 0) {
    const tag = reader.varint();
    fields.set(tag, reader.bytesPrefixed());
  }
  const read = <Value>(tag: number, decode: (reader: ByteReader) => Value): Value => {
    const bytes = fields.get(tag);
    if (bytes === undefined) throw new MalformedBytesError(`Property ${tag} is missing`);
    const field = new ByteReader(bytes);
    const value = decode(field);
    field.expectEnd();
    return value;
  };
  const numbers = numberTags.map(([tag, field]) => [field, read(tag, (bytes) => bytes.u64())]);
  return {
    ...Object.fromEntries(numbers) as Record<NumberField, number>,
    smallestKey: read(smallestKeyTag, (bytes) => bytes.latin1(bytes.remaining)),
    largestKey: read(largestKeyTag, (bytes) => bytes.latin1(bytes.remaining)),
    deaths: read(deathsTag, decodeSketches),
    ...fields.has(expiryFlagTag) ? { expiryFlag: read(expiryFlagTag, (bytes) => bytes.u8()) } : {},
  };
}

/**
 * Reads the description of a table from the table itself, for one that no manifest names.
 *
 * @throws {StorageError} `corruption`, `unsupported_format`, `key_missing`, `io`.
 */
export function readTableMeta(
  file: DiskFile,
  { number, seed, keys }: {
    readonly number: number;
    readonly seed: number;
    readonly keys?: KeyRing;
  },
): TableMeta {
  const { path } = file;
  const sizeBytes = attempt(() => file.sizeBytes());
  const { properties, cipher } = readFooter(file, { seed, sizeBytes }, keys);
  const payload = readBlock(file, properties, { seed, cipher });
  try {
    return tableMetaOf(decodeProperties(new ByteReader(payload)), { number, seed, sizeBytes });
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    throw corruptionAt(path, properties.offset, error.message);
  }
}

/**
 * Reads the footer of a table, and finds its cipher if it is encrypted.
 *
 * @throws {StorageError} `corruption`, `unsupported_format`, `key_missing`, `io`.
 */
export function readFooter(
  file: Pick<DiskFile, "path" | "readSync">,
  { seed, sizeBytes }: Pick<TableMeta, "seed" | "sizeBytes">,
  keys: KeyRing | undefined,
): TableFooter & { readonly cipher?: FileCipher } {
  const { path } = file;
  const offset = sizeBytes - footerSizeBytes;
  if (offset < 0) throw corruptionAt(path, 0, `it has ${sizeBytes} bytes`);
  const footerBytes = readBytes(file, offset, footerSizeBytes);
  const footer = decodeFooter(footerBytes, { tableNumber: seed, offset, path });
  if (footer.stamp === undefined) return footer;
  const stamp = new ByteReader(readBlock(file, footer.stamp, { seed }));
  try {
    return { ...footer, cipher: KeyRing.cipherOf(keys, stamp, { name: cipherNameOf(seed), path }) };
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw asStorageError(error);
    throw corruptionAt(path, footer.stamp.offset, error.message);
  }
}

/** Returns the name of a table for its cipher. Unlike the file's name, it stays on another node. */
export function cipherNameOf(seed: number): string {
  return `table ${seed}`;
}

/** The places of the parts after the data blocks. */
export interface TableFooter {
  readonly filter: BlockHandle;
  readonly index: BlockHandle;
  readonly properties: BlockHandle;
  /** Only in an encrypted table. */
  readonly stamp?: BlockHandle;
}

/** Returns the bytes of a footer that starts at `offset`. */
export function encodeFooter(
  footer: TableFooter,
  place: { tableNumber: number; offset: number },
): Uint8Array {
  const out = new ByteWriter(footerSizeBytes);
  for (const handle of [footer.filter, footer.index, footer.properties]) {
    out.u64(handle.offset);
    out.u32(handle.sizeBytes);
  }
  out.u64(place.tableNumber);
  out.bytes(new Uint8Array(reservedSizeBytes));
  out.u32(footer.stamp === undefined ? tableFormatVersion : tableFormatVersionEncrypted);
  out.u32(zlib.crc32(out.view(), checksumSeed(place.tableNumber, place.offset)));
  out.latin1(magic);
  invariant(out.length === footerSizeBytes, () => `A footer has its size: ${out.length}`);
  return out.copy();
}

/**
 * Reads a footer.
 *
 * @param bytes The last `footerSizeBytes` of the file, which start at `offset`.
 * @param place `tableNumber` is the table's seed.
 * @throws {StorageError} `corruption`; `unsupported_format` if only the version is wrong.
 */
export function decodeFooter(
  bytes: Uint8Array,
  place: { tableNumber: number; offset: number; path: string },
): TableFooter {
  const { tableNumber, offset, path } = place;
  invariant(bytes.length === footerSizeBytes, "A footer is read whole");
  const tail = new ByteReader(bytes, footerSizeBytes - checksumFromEnd - 4);
  const version = tail.u32();
  const wanted = tail.u32();
  const foundMagic = tail.latin1(magic.length);
  if (foundMagic !== magic) throw corruptionAt(path, offset, "the sstable magic number is missing");
  const covered = bytes.subarray(0, footerSizeBytes - checksumFromEnd);
  const found = zlib.crc32(covered, checksumSeed(tableNumber, offset));
  if (found !== wanted) {
    const state = `the footer's checksum is ${found.toString(16)}, want ${wanted.toString(16)}`;
    throw corruptionAt(path, offset, state);
  }
  const isEncrypted = version === tableFormatVersionEncrypted;
  if (version !== tableFormatVersion && !isEncrypted) {
    throw new StorageError(
      "unsupported_format",
      `Cannot read ${path}: its format is ${version}, this version reads ${tableFormatVersion} ` +
        `and ${tableFormatVersionEncrypted}`,
    );
  }
  const reader = new ByteReader(bytes);
  const [filter, index, properties] = [0, 1, 2].map(() => ({
    offset: reader.u64(),
    sizeBytes: reader.u32(),
  }));
  const end = properties.offset + properties.sizeBytes;
  const stamp = { offset: end, sizeBytes: offset - end };
  const isFilled = filter.offset + filter.sizeBytes === index.offset &&
    index.offset + index.sizeBytes === properties.offset &&
    (isEncrypted ? stamp.sizeBytes > blockTrailerSizeBytes : end === offset) &&
    [filter, index, properties].every(({ sizeBytes }) => sizeBytes > blockTrailerSizeBytes);
  if (!isFilled) throw corruptionAt(path, offset, "the parts do not fill the file");
  return { filter, index, properties, ...isEncrypted && { stamp } };
}
