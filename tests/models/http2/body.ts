/**
 * The bodies of the HTTP/2 model. Each byte depends on its stream and offset, so a receiver needs no copy to compare.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { Buffer } from "node:buffer";

/** The largest result of {@linkcode bodyPart}. */
export const partSizeBytesMax = 300_000;

const period = 251;
const pattern = new Uint8Array(partSizeBytesMax + period).map((_, at) => at % period);

/** Returns a part of a stream's request or response. */
export function bodyPart(id: number, offset: number, sizeBytes: number): Uint8Array {
  const start = (id + offset) % period;
  return pattern.subarray(start, start + sizeBytes);
}

/** Checks that bytes are the part of a body that begins at an offset. */
export function checkBodyPart(id: number, offset: number, bytes: Uint8Array): void {
  const isEqual = Buffer.compare(bytes, bodyPart(id, offset, bytes.length)) === 0;
  ok(isEqual, `Stream ${id} has wrong bytes after offset ${offset}`);
}
