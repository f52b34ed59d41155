/**
 * A check that compares one attribute of a key with an operand, as etcd's transactions do. Unlike the check of a
 * version, it still holds after a write that does not change its result.
 *
 * ```
 * u8 attribute | u8 accepted results | varint length, operand: the bytes, or a decimal integer
 * ```
 *
 * @module
 */
import {
  type ByteReader,
  type ByteWriter,
  latin1Decode,
  MalformedBytesError,
  UnknownFormatError,
} from "../../../storage/env/mod.ts";
import { etcdIdOf } from "../model/lease.ts";
import type { StoreValue } from "../model/replica_store.ts";
import { decodeValue, type StoredValue, writeCountersOf } from "../model/value.ts";

/** What can be compared, in the order of etcd's `CompareTarget`. On disk: never reorder. */
export const comparedAttributes = ["writeCount", "createdAt", "version", "bytes", "lease"] as const;

/** The results of a comparison, as bits. On disk: never renumber. */
export const Compared = { less: 1, equal: 2, greater: 4, absent: 8, any: 15 } as const;

/** Holds if the comparison has one of the accepted results. */
export interface CompareCheck {
  readonly key: string;
  readonly attribute: typeof comparedAttributes[number];
  /**
   * Bytes as latin1 for `bytes`, and otherwise a number. A version must be closed, or beyond all versions, because
   * the writes of a round have none yet.
   */
  readonly operand: string | bigint;
  /** Bits of {@linkcode Compared}. */
  readonly accepted: number;
}

/** Appends a check without its key. */
export function encodeCompareCheck(out: ByteWriter, check: CompareCheck): void {
  out.u8(comparedAttributes.indexOf(check.attribute));
  out.u8(check.accepted);
  out.latin1Prefixed(String(check.operand));
}

/** Reads a check. @throws {MalformedBytesError} @throws {UnknownFormatError} */
export function decodeCompareCheck(reader: ByteReader, key: string): CompareCheck {
  const attribute = comparedAttributes.at(reader.u8());
  const accepted = reader.u8();
  if (attribute === undefined || accepted > Compared.any) {
    throw new UnknownFormatError("A check has a comparison that requires a newer release");
  }
  const text = reader.latin1Prefixed();
  if (attribute === "bytes") return { key, attribute, accepted, operand: text };
  if (!/^-?\d{1,19}$/.test(text)) throw new MalformedBytesError("An operand is not an integer");
  return { key, attribute, accepted, operand: BigInt(text) };
}

/** Returns whether a check holds for an entry of the tree. */
export function meetsCompare(check: CompareCheck, found: StoreValue | undefined): boolean {
  // The write of an earlier member of a round has a negative version, and commits above all closed ones.
  const value = found &&
    decodeValue(found.bytes, found.version < 0 ? Number.MAX_SAFE_INTEGER : found.version);
  return acceptsValue(check, value);
}

/** Returns whether a check holds for a value. */
export function acceptsValue(check: CompareCheck, value: StoredValue | undefined): boolean {
  const { operand, accepted } = check;
  if (value === undefined) return (accepted & Compared.absent) !== 0;
  const own = attributeOf(value, check);
  const result = own < operand ? Compared.less : own > operand ? Compared.greater : Compared.equal;
  return (accepted & result) !== 0;
}

function attributeOf(value: StoredValue, { attribute, operand }: CompareCheck): string | bigint {
  switch (attribute) {
    case "bytes":
      // Further bytes cannot change the result.
      return latin1Decode(value.bytes, 0, Math.min(value.bytes.length, String(operand).length + 1));
    case "lease":
      return value.lease === undefined ? 0n : etcdIdOf(value.lease);
    case "version":
      return BigInt(value.version);
    default:
      return BigInt(writeCountersOf(value)[attribute]);
  }
}
