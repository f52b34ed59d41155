/**
 * Blocks of an sstable as they are stored: a payload, compressed or not, with a checksum.
 *
 * ```
 * stored payload | compression u8 | payload size u32 | checksum u32
 * ```
 *
 * The checksum is the CRC-32 of all bytes before it. It starts from {@linkcode checksumSeed}, so
 * that a block never passes in another file or at another offset. In an encrypted table all before the
 * checksum is one unit of the table's cipher.
 *
 * Invariants:
 *
 *  1. No byte of a payload is used before its checksum is verified.
 *  2. Decompression never returns more bytes than the trailer says.
 *
 * @module
 */
import * as zlib from "node:zlib";
import type { ByteWriter, DiskFile, FileCipher } from "../env/mod.ts";
import { getU32, invariant, unitOverheadBytes } from "../env/mod.ts";
import { attempt, StorageError } from "../model/errors.ts";
import type { Compression } from "../model/options.ts";

/** Bytes after a stored payload: compression 1 + payload size 4 + checksum 4. */
export const blockTrailerSizeBytes = 9;

/** Only a large value makes a block exceed this size. */
export const largeBlockBytes = 65_536;

/** The largest payload that is compressed. The longest value and key fit in twice. */
const compressedPayloadSizeBytesMax = 64 * 1_048_576;

// On disk since format 1: never renumber.
const compressionCodes: Readonly<Record<Compression, number>> = { none: 0, deflate: 1, zstd: 2 };

/** The place of a stored block in its file. */
export interface BlockHandle {
  readonly offset: number;
  /** The size with the trailer. */
  readonly sizeBytes: number;
}

/**
 * Returns the start value of a checksum.
 *
 * Both factors are odd: two offsets in one table, or one offset in two tables, share a seed only
 * if they are 2^32 apart.
 */
export function checksumSeed(tableNumber: number, offset: number): number {
  return (Math.imul(tableNumber % 0x100000000, 0x9e3779b1) +
    Math.imul(offset % 0x100000000, 0x85ebca6b)) >>> 0;
}

/**
 * Appends a payload as a stored block.
 *
 * @param place `offset` is the start of the block in the file.
 * @returns The stored size in bytes.
 */
export function appendBlock(
  out: ByteWriter,
  payload: Uint8Array,
  place: { tableNumber: number; offset: number; compression: Compression; cipher?: FileCipher },
): number {
  const start = out.length;
  const stored = compress(payload, place.compression);
  out.bytes(stored ?? payload);
  out.u8(stored === undefined ? compressionCodes.none : compressionCodes[place.compression]);
  out.u32(payload.length);
  place.cipher?.encrypt(out, { start, position: place.offset });
  const covered = out.buffer.subarray(start, out.length);
  out.u32(zlib.crc32(covered, checksumSeed(place.tableNumber, place.offset)));
  return out.length - start;
}

/** Returns the compressed payload, or undefined if it does not shrink by an eighth. */
function compress(payload: Uint8Array, compression: Compression): Uint8Array | undefined {
  if (compression === "none" || payload.length > compressedPayloadSizeBytesMax) return undefined;
  const stored = compression === "deflate"
    ? zlib.deflateRawSync(payload, { level: 1 })
    : zlib.zstdCompressSync(payload);
  return stored.length <= payload.length - payload.length / 8 ? stored : undefined;
}

/**
 * Reads a stored block and returns its payload.
 *
 * @param table The seed of its table, and its cipher if it is encrypted.
 * @throws {StorageError} `corruption`, `io`.
 */
export function readBlock(
  file: Pick<DiskFile, "path" | "readSync">,
  handle: BlockHandle,
  { seed, cipher }: { readonly seed: number; readonly cipher?: FileCipher },
): Uint8Array {
  return payloadOf(file, handle, readStored(file, handle, seed), cipher);
}

/** Decrypts and decompresses a stored block whose checksum is verified. @throws {StorageError} `corruption` */
export function payloadOf(
  file: Pick<DiskFile, "path">,
  handle: BlockHandle,
  bytes: Uint8Array,
  cipher: FileCipher | undefined,
): Uint8Array {
  let storedSizeBytes = handle.sizeBytes - blockTrailerSizeBytes;
  if (cipher !== undefined) {
    const content = cipher.decrypt(bytes.subarray(0, -4), handle.offset);
    if (content === undefined) {
      throw corruptionAt(file.path, handle.offset, "its authentication tag is wrong");
    }
    bytes = content;
    storedSizeBytes -= unitOverheadBytes;
  }
  const sizeBytes = getU32(bytes, storedSizeBytes + 1);
  const code = bytes[storedSizeBytes];
  const stored = bytes.subarray(0, storedSizeBytes);
  if (code === compressionCodes.none && sizeBytes === storedSizeBytes) return stored;
  try {
    return decompress(stored, code, sizeBytes);
  } catch (error) {
    const state = `compression ${code}, ${sizeBytes} bytes: ${String(error)}`;
    throw corruptionAt(file.path, handle.offset, state);
  }
}

/**
 * Reads a stored block with its trailer and verifies the checksum.
 *
 * @throws {StorageError} `corruption`, `io`.
 */
export function readStored(
  file: Pick<DiskFile, "path" | "readSync">,
  handle: BlockHandle,
  seed: number,
): Uint8Array {
  const { offset, sizeBytes } = handle;
  invariant(sizeBytes >= blockTrailerSizeBytes, () => `A block has a trailer: ${sizeBytes} bytes`);
  const bytes = readBytes(file, offset, sizeBytes);
  checkStored(bytes, { path: file.path, offset, seed });
  return bytes;
}

/** Verifies the checksum of a stored block with its trailer. @throws {StorageError} `corruption` */
export function checkStored(
  bytes: Uint8Array,
  { path, offset, seed }: { readonly path: string; readonly offset: number; readonly seed: number },
): void {
  const coveredSizeBytes = bytes.length - 4;
  const found = zlib.crc32(bytes.subarray(0, coveredSizeBytes), checksumSeed(seed, offset));
  const wanted = getU32(bytes, coveredSizeBytes);
  if (found === wanted) return;
  const state = `the checksum is ${found.toString(16)}, want ${wanted.toString(16)}`;
  throw corruptionAt(path, offset, state);
}

function decompress(stored: Uint8Array, code: number, sizeBytes: number): Uint8Array {
  const isKnown = code === compressionCodes.deflate || code === compressionCodes.zstd;
  if (!isKnown || sizeBytes === 0 || sizeBytes > compressedPayloadSizeBytesMax) {
    throw new RangeError("the trailer is invalid");
  }
  const limit = { maxOutputLength: sizeBytes };
  const payload = code === compressionCodes.deflate
    ? zlib.inflateRawSync(stored, limit)
    : zlib.zstdDecompressSync(stored, limit);
  if (payload.length !== sizeBytes) {
    throw new RangeError(`it decompressed to ${payload.length} bytes`);
  }
  // A plain array instead of a Buffer, so that readers always see the same kind of object.
  return new Uint8Array(payload.buffer, payload.byteOffset, payload.length);
}

/**
 * Reads bytes of a table without a check.
 *
 * @param passing Memory for them, if they fit. Without it the caller owns them.
 * @throws {StorageError} `corruption` if the file is too short; `io`.
 */
export function readBytes(
  file: Pick<DiskFile, "path" | "readSync">,
  offset: number,
  sizeBytes: number,
  passing?: Uint8Array,
): Uint8Array {
  const isPassing = passing !== undefined && sizeBytes <= passing.length;
  const bytes = isPassing ? passing.subarray(0, sizeBytes) : new Uint8Array(sizeBytes);
  const count = attempt(() => file.readSync(bytes, offset));
  if (count === sizeBytes) return bytes;
  throw corruptionAt(file.path, offset, `only ${count} of ${sizeBytes} bytes are there`);
}

/** Returns the error for damaged bytes of a table. */
export function corruptionAt(path: string, offset: number, state: string): StorageError {
  return new StorageError("corruption", `Cannot read ${path} at ${offset}: ${state}`);
}
