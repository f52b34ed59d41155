/**
 * The header of a log entry: numbers that the leader decided for the whole batch when it closed it.
 *
 * ```
 * u8 format (1) | u64 base version | u64 window end | u64 watermark
 * ```
 *
 * The commands of the entry take consecutive versions from base on. On disk since format 1.
 *
 * @module
 */
import {
  getU64,
  MalformedBytesError,
  setU64,
  UnknownFormatError,
} from "../../../storage/env/mod.ts";

const headerFormat = 1;

/** Size of a header: format 1 + three numbers of 8. */
export const entryHeaderSizeBytes = 25;

/** The numbers in a header. */
export interface EntryHeader {
  /** Version of the first command. */
  readonly base: number;
  /**
   * Largest version that may have been read at, promised or closed. The next leader begins above. Among several
   * shards: the version up to which all of them have settled their transactions.
   */
  readonly windowEnd: number;
  /** Oldest version that may still be read: every replica may vacuum up to it. */
  readonly watermark: number;
}

/** Writes a header into `target` at `position`. */
export function writeEntryHeader(
  target: Uint8Array,
  position: number,
  header: EntryHeader,
): void {
  const view = new DataView(target.buffer, target.byteOffset + position, entryHeaderSizeBytes);
  view.setUint8(0, headerFormat);
  setU64(view, 1, header.base);
  setU64(view, 9, header.windowEnd);
  setU64(view, 17, header.watermark);
}

/** Reads the header at the start of `payload`. @throws {MalformedBytesError} */
export function readEntryHeader(payload: Uint8Array): EntryHeader {
  if (payload.length < entryHeaderSizeBytes) {
    throw new MalformedBytesError(`An entry of ${payload.length} bytes has no header`);
  }
  if (payload[0] !== headerFormat) {
    throw new UnknownFormatError(`An entry has header format ${payload[0]}, expected 1`);
  }
  const base = getU64(payload, 1);
  const windowEnd = getU64(payload, 9);
  const watermark = getU64(payload, 17);
  if (!Number.isSafeInteger(Math.max(base, windowEnd, watermark))) {
    throw new MalformedBytesError(
      `A header holds no safe integer: ${base} ${windowEnd} ${watermark}`,
    );
  }
  return { base, windowEnd, watermark };
}
