/**
 * The idempotency record of a batch command, which packs the records of its operations.
 *
 * ```
 * tree key: "r" | 0xffff | the first 15 bytes of the operations' request IDs | 0
 * value:    u8 3 | 16 bytes fingerprint | each operation, to the end: u8 last byte of its ID
 *           | u8 distance of its version below the record's | varint length, first key | u32 length, result
 * ```
 *
 * The operations of one _block_ of a batch have the same tree key, and each command of that block adds a version. All
 * versions count. The tree key names no user key, so a split copies it to both shards.
 *
 * On disk since peer protocol 19.
 *
 * @module
 */
import { ByteReader, type ByteWriter, UnknownFormatError } from "../../../storage/env/mod.ts";
import { requestSpace } from "../../../storage/mod.ts";
import { type CommandResult, encodeResult } from "./command_result.ts";

/** The number of consecutive operations whose IDs differ only in the last byte. */
export const blockLength = 256;

/** An operation in a batch record. */
export interface RecordedOperation<Result> {
  readonly lastIdByte: number;
  readonly version: number;
  readonly firstKey: string;
  readonly result: Result;
}

/** The content of a batch record. */
export interface BatchRecord<Result = CommandResult> {
  readonly fingerprint: Uint8Array;
  /** The last version of its command. */
  readonly version: number;
  readonly operations: readonly RecordedOperation<Result>[];
}

const keyPrefix = `${requestSpace}\xff\xff`;
const format = 3;
const sharedIdLength = 15;
const fingerprintSizeBytes = 16;

/** Returns the tree key of the batch records that may contain the record with `treeKey`. */
export function batchRecordKeyOf(treeKey: string): string {
  return `${keyPrefix}${treeKey.slice(-sharedIdLength - 1, -1)}\0`;
}

/** Returns whether a tree key is that of batch records. */
export function isBatchRecordKey(treeKey: string): boolean {
  return treeKey.startsWith(keyPrefix);
}

/** Appends a batch record. */
export function encodeBatchRecord(out: ByteWriter, record: BatchRecord): void {
  out.u8(format);
  out.bytes(record.fingerprint);
  for (const { lastIdByte, version, firstKey, result } of record.operations) {
    out.u8(lastIdByte);
    out.u8(record.version - version);
    out.latin1Prefixed(firstKey);
    const start = out.reserve(4);
    encodeResult(out, result);
    out.u32At(start, out.length - start - 4);
  }
}

/**
 * Reads a batch record. Its results stay encoded, as views of `bytes`.
 *
 * @param onlyIdByte Skips the operations whose IDs end in another byte.
 * @throws {MalformedBytesError}
 */
export function decodeBatchRecord(
  { bytes, version }: { readonly bytes: Uint8Array; readonly version: number },
  onlyIdByte?: number,
): BatchRecord<Uint8Array> {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== format) {
    throw new UnknownFormatError(`A batch record has format ${bytes[0]}, expected ${format}`);
  }
  const fingerprint = reader.bytes(fingerprintSizeBytes);
  const operations: RecordedOperation<Uint8Array>[] = [];
  while (reader.remaining > 0) {
    const lastIdByte = reader.u8();
    const distance = reader.u8();
    if (onlyIdByte === undefined || lastIdByte === onlyIdByte) {
      const firstKey = reader.latin1Prefixed();
      const result = reader.bytes(reader.u32());
      operations.push({ lastIdByte, version: version - distance, firstKey, result });
    } else {
      reader.bytesPrefixed();
      reader.bytes(reader.u32());
    }
  }
  return { fingerprint, version, operations };
}
