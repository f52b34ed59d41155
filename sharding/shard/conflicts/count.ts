/**
 * Counts: the numbers that merge. One is a finite JSON number, or a `KvU64` of Deno KV, whose sums wrap.
 *
 * @module
 */
import { ByteWriter } from "../../../storage/env/mod.ts";
import { contentTypeU64 } from "../model/kv_number.ts";
import { finite, numberEnvelope, numberOf } from "../model/numbers.ts";
import { encodeHead, type EnvelopeHead, valueBodyStart, valueContentType } from "../model/value.ts";

/** A bigint is a `KvU64`. */
export type Count = number | bigint;

const u64SizeBytes = 8;

/** Returns the count in an envelope; undefined if its value is none. */
export function countOf(envelope: Uint8Array): Count | undefined {
  const { buffer, byteOffset, length } = envelope;
  if (valueContentType(envelope, 0, length) !== contentTypeU64) return numberOf(envelope);
  const start = valueBodyStart(envelope, 0, length);
  if (length - start !== u64SizeBytes) return undefined;
  return new DataView(buffer, byteOffset).getBigUint64(start, true);
}

/** Tells whether two envelopes have counts that go together, or none. */
export function isSameType(left: Uint8Array, right: Uint8Array): boolean {
  return typeof countOf(left) === typeof countOf(right);
}

/** Returns the envelope of a count. */
export function countEnvelope(count: Count, head: EnvelopeHead): Uint8Array {
  if (typeof count === "number") return numberEnvelope(count, head);
  const out = new ByteWriter(64);
  encodeHead(out, { ...head, contentType: contentTypeU64 });
  const body = new DataView(new ArrayBuffer(u64SizeBytes));
  body.setBigUint64(0, count, true);
  out.bytes(new Uint8Array(body.buffer));
  return out.copy();
}

/** Returns a sum: a `KvU64` if one of its parts is. */
export function plus(left: Count, right: Count): Count {
  if (typeof left === "number" && typeof right === "number") return finite(left + right);
  return BigInt.asUintN(64, whole(left) + whole(right));
}

function whole(count: Count): bigint {
  return typeof count === "number" ? BigInt(Math.trunc(count)) : count;
}
