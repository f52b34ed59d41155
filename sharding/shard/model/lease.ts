/**
 * Client leases in the tree. They share the space of links, so archives, restores and splits carry them, and no
 * read of user keys meets them.
 *
 * ```
 * id:     8 hex digits that select the shard | 16 hex digits, the version of the grant
 *         or, for an ID of etcd: 8 hex digits, the CRC-32 of the rest | 16 hex digits, that ID
 * record: "ml" | id         u8 1 if closed | varint TTL in ms | varint members | varint bytes of their keys
 *                           | varint KiB of their values | varint length, UTF-8 tenant | UTF-8 owner, to the end
 * member: "mk" | id | key   varint KiB of its value when it was last attached
 * ```
 *
 * A key is attached while its envelope names the lease (`value.ts`). Every attached key has a member. A key that was
 * deleted or overwritten keeps its member until a sweep. On disk: never change.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { ByteReader, ByteWriter, UnknownFormatError } from "../../../storage/env/mod.ts";
import { endOfPrefix, leaseIdLength, linkSpaces } from "../../../storage/definitions.ts";
import type { TreeRange } from "./key_codec.ts";

/** The stored part of a lease. Its deadline is only in the memory of the shard's leader. */
export interface LeaseRecord {
  readonly ttlMs: number;
  /** ID of the token that was granted it; empty while the API is open. */
  readonly owner: string;
  /** The tenant of that token, whose share of the shard's leases it counts against. */
  readonly tenant: string;
  /** Set once it has expired or was revoked. Its keys are about to be deleted. */
  readonly isClosed: boolean;
  readonly memberCount: number;
  readonly memberSizeBytes: number;
  readonly valueSizeKib: number;
}

/** A write of a record or a member; without bytes, its removal. */
export interface LeaseWrite {
  readonly entry: string;
  readonly bytes: Uint8Array | undefined;
}

/** Limits of leases. Replicas must agree on those of keys, which let one transaction delete them all. */
export const leaseLimits = {
  ttlMsMin: 1_000,
  ttlMsMax: 86_400_000,
  /** Of a lease with an ID of etcd. */
  etcdTtlMsMax: 9_000_000_000_000,
  keyCountMax: 10_000,
  keySizeBytesMax: 4_194_304,
  /** As they were attached. Edits do not count. */
  valueSizeKibMax: 49_152,
  /** In one shard. */
  leaseCountMax: 100_000,
} as const;

/** The tree keys of all records. */
export const recordRange: TreeRange = rangeOf(linkSpaces.lease);

const idPattern = new RegExp(`^[0-9a-f]{${leaseIdLength}}$`);
const decoder = new TextDecoder();
const versionDigitCount = 16;
const memberKeyStart = linkSpaces.leaseMember.length + leaseIdLength;

/** Tells whether a text has the form of an ID. */
export function isLeaseId(text: string): boolean {
  return idPattern.test(text);
}

/** Returns the ID of a lease. Versions are never reused, so neither are these IDs. */
export function leaseIdOf(shardDigits: string, version: number): string {
  return shardDigits + version.toString(16).padStart(versionDigitCount, "0");
}

/** Returns the ID of the lease that etcd's API calls by a signed 64-bit number. It may be granted again. */
export function leaseIdOfEtcd(etcdId: bigint): string {
  const digits = BigInt.asUintN(64, etcdId).toString(16).padStart(versionDigitCount, "0");
  return checksumOf(digits) + digits;
}

/** Tells whether an ID is one of `leaseIdOfEtcd`. */
export function isEtcdLease(id: string): boolean {
  return id.length === leaseIdLength && id.startsWith(checksumOf(id.slice(-versionDigitCount)));
}

/** Returns the number by which etcd's API shows any lease. */
export function etcdIdOf(id: string): bigint {
  return BigInt.asIntN(64, BigInt(`0x${id.slice(-versionDigitCount)}`));
}

/** Returns the version at which a lease was granted, unless it has an ID of etcd. */
export function grantVersionOf(id: string): number {
  return parseInt(id.slice(-versionDigitCount), 16);
}

/** Tells whether a token may use a lease. Without authentication on either side, there is nobody to keep out. */
export function mayUseLease({ owner }: Pick<LeaseRecord, "owner">, token: string): boolean {
  return owner === token || owner === "" || token === "";
}

/** Returns the tree key of a record. */
export function recordEntryOf(id: string): string {
  return linkSpaces.lease + id;
}

/** Returns the lease of a record's or a member's tree key. */
export function leaseOfEntry(entry: string): string {
  return entry.slice(linkSpaces.lease.length, memberKeyStart);
}

/** Returns the tree key of a member. */
export function memberEntryOf(id: string, key: string): string {
  return linkSpaces.leaseMember + id + key;
}

/** Returns the user key of a member's tree key. */
export function keyOfMember(entry: string): string {
  return entry.slice(memberKeyStart);
}

/** Returns the tree keys of the members of one lease, or of all. */
export function memberRangeOf(id = ""): TreeRange {
  return rangeOf(linkSpaces.leaseMember + id);
}

/** Returns the bytes of a record. */
export function encodeLeaseRecord(record: LeaseRecord): Uint8Array {
  const out = new ByteWriter(64);
  out.u8(record.isClosed ? 1 : 0);
  const { ttlMs, memberCount, memberSizeBytes, valueSizeKib } = record;
  for (const number of [ttlMs, memberCount, memberSizeBytes, valueSizeKib]) out.varint(number);
  out.bytesPrefixed(new TextEncoder().encode(record.tenant));
  out.bytes(new TextEncoder().encode(record.owner));
  return out.copy();
}

/** Reads a record. @throws {MalformedBytesError} */
export function decodeLeaseRecord(reader: ByteReader): LeaseRecord {
  const state = reader.u8();
  if (state > 1) {
    throw new UnknownFormatError(`A lease has state ${state}, which requires a newer release`);
  }
  return {
    isClosed: state === 1,
    ttlMs: reader.varint(),
    memberCount: reader.varint(),
    memberSizeBytes: reader.varint(),
    valueSizeKib: reader.varint(),
    tenant: textOf(reader.bytesPrefixed()),
    owner: textOf(reader.bytes(reader.remaining)),
  };
}

/** Returns whether the bytes of a record are those of a lease that is not closed. */
export function isOpenLeaseRecord(bytes: Uint8Array): boolean {
  return bytes[0] === 0;
}

/** Returns a copy of the bytes of a record that is closed; undefined if it was closed already. */
export function closedLeaseRecord(bytes: Uint8Array): Uint8Array | undefined {
  if (bytes[0] !== 0) return undefined;
  const closed = new Uint8Array(bytes);
  closed[0] = 1;
  return closed;
}

/** Returns the size of a value as leases count it. Rounding spares most rewrites a change of the record. */
export function sizeKibOf({ length }: { readonly length: number }): number {
  return Math.ceil(length / 1_024);
}

/** Returns the bytes of a member. */
export function encodeMember(valueSizeKib: number): Uint8Array {
  const out = new ByteWriter(8);
  out.varint(valueSizeKib);
  return out.copy();
}

/** Returns writes as the value of a lock: each `varint length, tree key | u8 1 if it has bytes | varint length, bytes`. */
export function encodeLeaseWrites(writes: readonly LeaseWrite[]): Uint8Array {
  const out = new ByteWriter(256);
  for (const { entry, bytes } of writes) {
    out.latin1Prefixed(entry);
    out.u8(bytes === undefined ? 0 : 1);
    if (bytes !== undefined) out.bytesPrefixed(bytes);
  }
  return out.view();
}

/** Reads the value of a lock. @throws {MalformedBytesError} */
export function decodeLeaseWrites(source: Uint8Array): LeaseWrite[] {
  const reader = new ByteReader(source);
  const writes: LeaseWrite[] = [];
  while (reader.remaining > 0) {
    const entry = reader.latin1Prefixed();
    writes.push({ entry, bytes: reader.u8() === 0 ? undefined : reader.bytesPrefixed() });
  }
  return writes;
}

function checksumOf(digits: string): string {
  return crc32(digits).toString(16).padStart(leaseIdLength - versionDigitCount, "0");
}

function textOf(bytes: Uint8Array): string {
  return bytes.length === 0 ? "" : decoder.decode(bytes);
}

function rangeOf(prefix: string): TreeRange {
  return { start: prefix, end: endOfPrefix(prefix) };
}
