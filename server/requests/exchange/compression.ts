/**
 * Answers in gzip, for clients that take it.
 *
 * ```
 * header | piece, deflated | … | last piece, deflated | checksum and length of all
 * ```
 *
 * Each piece ends on a byte, so that a large answer can go out piece by piece. Level 1 is four times
 * as fast as the next ones, and makes a page of small entries an eighth of its size. The runtime could
 * compress answers by itself, but would turn their `ETag` into a weak one, which `If-Match` refuses.
 *
 * @module
 */
import { constants, crc32, deflateRawSync } from "node:zlib";
import { joinBytes } from "./body.ts";

/** Longest answer that is left as it is: it fits into a packet. */
export const plainSizeBytesMax = 1_024;

const compressibleTypes =
  /^(?:text\/|application\/(?:json|problem\+json|msgpack|xml|javascript|x-www-form-urlencoded)|[^;]*\+(?:json|xml))/i;
const gzipCoding = /(?:^|,)\s*gzip\s*(?:;\s*q=([\d.]+)\s*)?(?:,|$)/i;
/** Applies only to codings that the header does not name. */
const anyCoding = /(?:^|,)\s*\*\s*(?:;\s*q=([\d.]+)\s*)?(?:,|$)/i;
/** Small answers do without the memory that a large window takes. */
const smallSizeBytesMax = 16_384;
const header = Uint8Array.of(0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 4, 255);

/** Tells whether a client takes gzip. @param accepted The header `Accept-Encoding`. */
export function takesGzip(accepted: string | null): boolean {
  const found = accepted === null ? null : gzipCoding.exec(accepted) ?? anyCoding.exec(accepted);
  return found !== null && Number(found[1] ?? 1) > 0;
}

/** Tells whether bytes of a media type get smaller. Images and archives are compressed already. */
export function isCompressible(contentType: string): boolean {
  return compressibleTypes.test(contentType);
}

/** Compresses one answer, piece by piece. */
export class GzipPieces {
  #checksum = 0;
  #sizeBytes = 0;

  /** Returns the bytes that stand for the next piece. */
  next(piece: Uint8Array, isLast: boolean): Uint8Array<ArrayBuffer> {
    const isFirst = this.#sizeBytes === 0;
    this.#checksum = crc32(piece, this.#checksum);
    this.#sizeBytes += piece.length;
    const window = piece.length > smallSizeBytesMax ? {} : { windowBits: 12, memLevel: 5 };
    const finishFlush = isLast ? constants.Z_FINISH : constants.Z_SYNC_FLUSH;
    const parts: Uint8Array[] = [deflateRawSync(piece, { level: 1, finishFlush, ...window })];
    if (isFirst) parts.unshift(header);
    if (isLast) parts.push(this.#trailer());
    return joinBytes(parts, parts.reduce((sum, { length }) => sum + length, 0));
  }

  #trailer(): Uint8Array {
    const trailer = new DataView(new ArrayBuffer(8));
    trailer.setUint32(0, this.#checksum, true);
    trailer.setUint32(4, this.#sizeBytes, true);
    return new Uint8Array(trailer.buffer);
  }
}

/** The largest piece of a body: compressing one takes a millisecond or two. */
export const pieceSizeBytes = 262_144;

/** Yields copies of the pieces of a body, compressed by `gzip` if given, and returns the last. */
export function* piecesOf(
  bytes: Uint8Array,
  sizeBytesMax: number,
  gzip?: GzipPieces,
): Iterator<Uint8Array<ArrayBuffer>> {
  // The runtime takes a first piece even if it cannot send it.
  const stepBytes = Math.min(pieceSizeBytes, sizeBytesMax, Math.ceil(bytes.length / 2));
  for (let end = stepBytes;; end += stepBytes) {
    const plain = bytes.subarray(end - stepBytes, end);
    const piece = gzip?.next(plain, end >= bytes.length) ?? new Uint8Array(plain);
    if (end >= bytes.length) return piece;
    yield piece;
  }
}
