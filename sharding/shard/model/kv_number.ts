/**
 * The numbers of Deno KV, which its `sum`, `min` and `max` change.
 *
 * ```
 * KvU64    8 bytes, little-endian
 * others   as V8 writes them: u8 255 | varint version of the form | u8 tag
 *   "I"    varint, zigzag: an integer of 32 bits
 *   "U"    varint: an unsigned one
 *   "N"    8 bytes, little-endian: a double
 *   "Z"    varint: bit 0 the sign, then the number of bytes | a bigint, little-endian
 * ```
 *
 * Every replica gets the same bytes: integers are exact, and there is one NaN. Errors have the texts that Deno's
 * own database gives.
 *
 * Source: V8, `src/objects/value-serializer.cc`.
 *
 * @module
 */
import {
  ByteReader,
  ByteWriter,
  ignoring,
  MalformedBytesError,
} from "../../../storage/env/definitions.ts";

/** Content type of a `KvU64`. */
export const contentTypeU64 = "application/x-deno-u64";
/** Content type of any other value of Deno KV but bytes: as V8 writes it. */
export const contentTypeV8 = "application/x-deno-v8";

/** A value of Deno KV. */
export interface KvValue {
  readonly bytes: Uint8Array;
  readonly contentType: string;
}

/** Bounds of a sum, as V8 writes numbers. */
export interface SumBounds {
  readonly lowest?: Uint8Array;
  readonly highest?: Uint8Array;
  /** Set if a sum beyond a bound becomes the bound. It is refused otherwise. */
  readonly isClamped?: boolean;
}

type KvNumber =
  | { readonly type: "KvU64" | "BigInt"; readonly value: bigint }
  | { readonly type: "Number"; readonly value: number };

const formStart = 0xff;
/** V8 reads this version and older ones, and writes 16 since 2026. */
const formVersion = 15;
const tagInteger = 0x49;
const tagUnsigned = 0x55;
const tagDouble = 0x4e;
const tagBigInt = 0x5a;
const u64SizeBytes = 8;
/** Larger values are not read as numbers: every replica would take seconds for the sums of one commit. */
const numberSizeBytesMax = 1_024;
const u64Max = 2n ** 64n - 1n;

/**
 * Returns the value that a change leaves behind, or the reason for which it cannot be made.
 *
 * @param change.current The value before; undefined if there is none.
 */
export function changedNumber(
  op: "sum" | "min" | "max",
  change: { readonly operand: KvValue; readonly current?: KvValue; readonly bounds: SumBounds },
): KvValue | string {
  const { operand, current, bounds } = change;
  const isU64 = operand.contentType === contentTypeU64;
  if (op !== "sum" && !isU64) return `Failed to perform '${op}' mutation on a non-U64 operand`;
  if (isU64 && current !== undefined && current.contentType !== contentTypeU64) {
    return `Failed to perform '${op}' mutation on a non-U64 value in the database`;
  }
  const given = readNumber(operand);
  if (given === undefined) return notNumber;
  const limits = op === "sum" ? readBounds(bounds, given) : noLimits;
  if (typeof limits === "string") return limits;
  if (current === undefined) return operand;
  const before = readNumber(current);
  if (before === undefined) return notNumber;
  if (op === "sum") {
    const sum = sumOf(before, given, limits);
    return typeof sum === "string" ? sum : writeNumber(sum);
  }
  const isSmaller = given.value < before.value;
  return isSmaller === (op === "min") ? operand : current;
}

interface Limits {
  readonly lowest?: KvNumber;
  readonly highest?: KvNumber;
  readonly isClamped?: boolean;
}

const noLimits: Limits = {};
const notNumber = "unsupported value type";

/** Returns the bounds of a sum, or the reason for which they do not fit the operand. */
function readBounds({ lowest, highest, isClamped }: SumBounds, given: KvNumber): Limits | string {
  const numbers = [lowest, highest].map((bytes) =>
    bytes === undefined ? undefined : readNumber({ bytes, contentType: contentTypeV8 }) ?? notNumber
  );
  if (numbers.includes(notNumber)) return notNumber;
  const [low, high] = numbers as (KvNumber | undefined)[];
  const isMixed = [low, high].some((limit) => limit !== undefined && limit.type !== given.type);
  if (isMixed) return "Sum bounds must match operand type";
  return { lowest: low, highest: high, isClamped };
}

function sumOf(before: KvNumber, given: KvNumber, limits: Limits): KvNumber | string {
  const { lowest, highest, isClamped = false } = limits;
  if (before.type === "KvU64" && given.type !== "Number") {
    const isPlain = lowest === undefined && highest === undefined && !isClamped;
    const fits = given.value >= 0n && given.value <= u64Max;
    if (isPlain && fits) return { type: "KvU64", value: (before.value + given.value) & u64Max };
  }
  let sum: KvNumber;
  if (before.type === "Number" && given.type === "Number") {
    sum = { type: "Number", value: before.value + given.value };
  } else if (before.type === "BigInt" && given.type === "BigInt") {
    sum = { type: "BigInt", value: before.value + given.value };
  } else {
    return `Cannot sum ${before.type} with ${given.type}`;
  }
  const isBelow = lowest !== undefined && sum.value < lowest.value;
  const isAbove = highest !== undefined && sum.value > highest.value;
  if (!isBelow && !isAbove) return sum;
  if (!isClamped) return "The result of a Sum operation would exceed its range limit";
  return (isBelow && !isAbove ? lowest : highest) ?? sum;
}

/** Returns a number; undefined for any other value. */
function readNumber({ bytes, contentType }: KvValue): KvNumber | undefined {
  if (contentType === contentTypeU64) {
    return bytes.length === u64SizeBytes ? { type: "KvU64", value: bigintOf(bytes) } : undefined;
  }
  if (contentType !== contentTypeV8 || bytes.length > numberSizeBytesMax) return undefined;
  return ignoring(MalformedBytesError, () => {
    const reader = new ByteReader(bytes);
    const isTagged = reader.u8() === formStart;
    // Numbers are written alike in all versions.
    reader.varint();
    const number = isTagged ? readTagged(reader) : undefined;
    reader.expectEnd();
    return number;
  });
}

function readTagged(reader: ByteReader): KvNumber | undefined {
  switch (reader.u8()) {
    case tagInteger: {
      const value = reader.varint();
      return { type: "Number", value: value % 2 === 0 ? value / 2 : -(value + 1) / 2 };
    }
    case tagUnsigned:
      return { type: "Number", value: reader.varint() };
    case tagDouble: {
      const { buffer, byteOffset } = reader.bytes(8);
      return { type: "Number", value: new DataView(buffer, byteOffset).getFloat64(0, true) };
    }
    case tagBigInt: {
      const head = reader.varint();
      const value = bigintOf(reader.bytes(Math.floor(head / 2)));
      return { type: "BigInt", value: head % 2 === 0 ? value : -value };
    }
    default:
      return undefined;
  }
}

function writeNumber(number: KvNumber): KvValue {
  const out = new ByteWriter(16);
  if (number.type === "KvU64") {
    writeBigint(out, number.value, u64SizeBytes);
    return { bytes: out.copy(), contentType: contentTypeU64 };
  }
  out.u8(formStart);
  out.varint(formVersion);
  if (number.type === "Number") {
    out.u8(tagDouble);
    const view = new DataView(new ArrayBuffer(8));
    view.setFloat64(0, number.value, true);
    // The bits of a NaN depend on the processor.
    if (Number.isNaN(number.value)) view.setBigUint64(0, 0x7ff8n << 48n, true);
    out.bytes(new Uint8Array(view.buffer));
  } else {
    const { value } = number;
    const size = value < 0n ? -value : value;
    const wordCount = size === 0n ? 0 : Math.ceil(size.toString(16).length / 16);
    out.u8(tagBigInt);
    out.varint(wordCount * 16 + (value < 0n ? 1 : 0));
    writeBigint(out, size, wordCount * 8);
  }
  return { bytes: out.copy(), contentType: contentTypeV8 };
}

/** Returns the integer in little-endian bytes. */
function bigintOf(bytes: Uint8Array): bigint {
  return bytes.length === 0 ? 0n : BigInt(`0x${bytes.toReversed().toHex()}`);
}

function writeBigint(out: ByteWriter, value: bigint, sizeBytes: number): void {
  if (sizeBytes === 0) return;
  const digits = value.toString(16).padStart(sizeBytes * 2, "0");
  out.bytes(Uint8Array.fromHex(digits).reverse());
}
