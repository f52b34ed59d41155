/**
 * Counts: the numbers that merge. One is a finite JSON number, or a `KvU64` of Deno KV, whose sums wrap.
 *
 * @module
 */
import { ByteWriter } from "../../../storage/env/mod.ts";
import { contentTypeU64 } from "../model/kv_number.ts";
import { calculate } from "../model/decimal.ts";
import {
  type ExactNumber,
  exactNumberOf,
  finite,
  numberEnvelope,
  numberOf,
  numberTextIn,
} from "../model/numbers.ts";
import { encodeHead, type EnvelopeHead, valueBodyStart, valueContentType } from "../model/value.ts";

/** A bigint is a `KvU64`. */
export type Count = ExactNumber | bigint;

const u64SizeBytes = 8;

/** Returns the count in an envelope; undefined if its value is none. */
export function countOf(envelope: Uint8Array): Count | undefined {
  const { buffer, byteOffset, length } = envelope;
  const start = valueBodyStart(envelope, 0, length);
  if (valueContentType(envelope, 0, length) !== contentTypeU64) {
    if (numberOf(envelope) === undefined) return undefined;
    return exactNumberOf(numberTextIn(envelope.subarray(start)) ?? "");
  }
  if (length - start !== u64SizeBytes) return undefined;
  return new DataView(buffer, byteOffset).getBigUint64(start, true);
}

/** Tells whether two envelopes have counts that go together, or none. */
export function isSameType(left: Uint8Array, right: Uint8Array): boolean {
  const typeOf = (count?: Count) => typeof count === "string" ? "number" : typeof count;
  return typeOf(countOf(left)) === typeOf(countOf(right));
}

/** Returns the envelope of a count. */
export function countEnvelope(count: Count, head: EnvelopeHead): Uint8Array {
  if (typeof count !== "bigint") return numberEnvelope(count, head);
  const out = new ByteWriter(64);
  encodeHead(out, { ...head, contentType: contentTypeU64 });
  const body = new DataView(new ArrayBuffer(u64SizeBytes));
  body.setBigUint64(0, count, true);
  out.bytes(new Uint8Array(body.buffer));
  return out.copy();
}

/** Returns a sum: a `KvU64` if one of its parts is, and otherwise a double. */
export function plus(left: Count, right: Count): Count {
  if (typeof left !== "bigint" && typeof right !== "bigint") {
    return finite(Number(left) + Number(right));
  }
  return BigInt.asUintN(64, whole(left) + whole(right));
}

/** As {@linkcode plus}, but in decimal. Returns undefined beyond the limits of `calculate`. */
export function plusExactly(left: Count, right: Count): Count | undefined {
  if (typeof left === "bigint" || typeof right === "bigint") return plus(left, right);
  const sum = calculate("add", String(left), String(right));
  return sum === undefined ? undefined : exactNumberOf(sum);
}

/** Returns whether exact totals of increments like this one always stay within the limits of `calculate`. */
export function isSummable(increment: string): boolean {
  if (increment.length < 200 && !/e/i.test(increment)) return true;
  return Math.abs(Number(increment)) < 1e200 &&
    calculate("add", "-1.5e308", increment) !== undefined;
}

/** Adds to a total of increments. If they are all {@linkcode isSummable}, an exact total never rounds. */
export function accumulate(total: Count, increment: Count, isExact = false): Count {
  return (isExact ? plusExactly(total, increment) : undefined) ?? plus(total, increment);
}

/** Returns a count with the opposite sign. */
export function negated(count: Count): Count {
  if (typeof count !== "string") return -count;
  return count[0] === "-" ? count.slice(1) : `-${count}`;
}

/** Returns the smaller or the larger of two counts of one type. */
export function extremeOf(op: "min" | "max", left: Count, right: Count): Count {
  if (typeof left !== "string" && typeof right !== "string") {
    return (op === "min" ? right < left : right > left) ? right : left;
  }
  return calculate(op, String(left), String(right)) ?? Math[op](Number(left), Number(right));
}

function whole(count: Count): bigint {
  return typeof count === "bigint" ? count : BigInt(Math.trunc(Number(count)));
}
