/**
 * Bytes of the calls that fetch a raft snapshot. Numbers are varints unless a width is given, and bytes
 * stand after their length.
 *
 * ```
 * snapshot_open   u8 1 | group | smallest index | u8 is a witness
 *       answer    transfer | index | term | bytes membership | bytes head | count | size of each part
 * snapshot_read   transfer | part | position | size
 *       answer    u32 crc32 of the rest | the bytes
 * snapshot_close  transfer
 *       answer    nothing
 * ```
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { ByteReader, ByteWriter, MalformedBytesError, within } from "../../storage/env/mod.ts";
import { decodeMembership, encodeMembership } from "../raft/membership.ts";
import type { Membership } from "../raft/types.ts";

const versionNow = 1;
const partCountMax = 1_000_000;

/** Request for a raft snapshot. */
export interface SnapshotRequest {
  readonly groupId: number;
  /** Smallest index that the caller can use. */
  readonly indexMin: number;
  /** The caller keeps no data. */
  readonly isWitness: boolean;
}

/** Offer of a raft snapshot. */
export interface SnapshotAnswer {
  readonly transferId: number;
  readonly index: number;
  readonly term: number;
  readonly membership: Membership;
  readonly head: Uint8Array;
  readonly parts: readonly number[];
}

/** Request for some bytes of a part. */
export interface ChunkRequest {
  readonly transferId: number;
  readonly part: number;
  readonly position: number;
  readonly sizeBytes: number;
}

/** Encodes a request for a raft snapshot. */
export function encodeSnapshotRequest(request: SnapshotRequest): Uint8Array {
  const out = new ByteWriter(32);
  out.u8(versionNow);
  out.varint(request.groupId);
  out.varint(request.indexMin);
  out.u8(request.isWitness ? 1 : 0);
  return out.copy();
}

/** Decodes a request for a raft snapshot. @throws {MalformedBytesError} */
export function decodeSnapshotRequest(body: Uint8Array): SnapshotRequest {
  const reader = new ByteReader(body);
  const version = reader.u8();
  if (version !== versionNow) throw new MalformedBytesError(`Unsupported version: ${version}`);
  const groupId = reader.varint();
  const indexMin = reader.varint();
  const isWitness = reader.u8() === 1;
  reader.expectEnd();
  return { groupId, indexMin, isWitness };
}

/** Encodes an offer. */
export function encodeSnapshotAnswer(answer: SnapshotAnswer): Uint8Array {
  const out = new ByteWriter(256);
  out.varint(answer.transferId);
  out.varint(answer.index);
  out.varint(answer.term);
  out.bytesPrefixed(encodeMembership(answer.membership));
  out.bytesPrefixed(answer.head);
  out.list(answer.parts, (out, sizeBytes) => out.varint(sizeBytes));
  return out.copy();
}

/** Decodes an offer. @throws {MalformedBytesError} */
export function decodeSnapshotAnswer(body: Uint8Array): SnapshotAnswer {
  const reader = new ByteReader(body);
  const transferId = reader.varint();
  const index = reader.varint();
  const term = reader.varint();
  const membership = decodeMembership(reader.bytesPrefixed());
  const head = reader.bytesPrefixed().slice();
  const count = reader.varint();
  if (count > partCountMax) throw new MalformedBytesError(`Too many parts: ${count}`);
  const parts: number[] = [];
  for (let part = 0; part < count; part++) parts.push(reader.varint());
  reader.expectEnd();
  return { transferId, index, term, membership, head, parts };
}

/** Encodes a request for some bytes. */
export function encodeChunkRequest(request: ChunkRequest): Uint8Array {
  const out = new ByteWriter(32);
  out.varint(request.transferId);
  out.varint(request.part);
  out.varint(request.position);
  out.varint(request.sizeBytes);
  return out.copy();
}

/** Decodes a request for some bytes. @throws {MalformedBytesError} */
export function decodeChunkRequest(body: Uint8Array): ChunkRequest {
  const reader = new ByteReader(body);
  const transferId = reader.varint();
  const part = reader.varint();
  const position = reader.varint();
  const sizeBytes = reader.varint();
  reader.expectEnd();
  return { transferId, part, position, sizeBytes };
}

/** Encodes some bytes after their checksum. */
export function encodeChunk(bytes: Uint8Array): Uint8Array {
  const body = new Uint8Array(4 + bytes.length);
  new DataView(body.buffer).setUint32(0, crc32(bytes), true);
  body.set(bytes, 4);
  return body;
}

/** Decodes some bytes; undefined if the checksum does not match. */
export function decodeChunk(body: Uint8Array): Uint8Array | undefined {
  if (body.length < 4) return undefined;
  const bytes = body.subarray(4);
  const checksum = new DataView(body.buffer, body.byteOffset).getUint32(0, true);
  return crc32(bytes) === checksum ? bytes : undefined;
}

/** Encodes the end of a transfer. */
export function encodeTransferId(transferId: number): Uint8Array {
  const out = new ByteWriter(8);
  out.varint(transferId);
  return out.copy();
}

/** Decodes the end of a transfer. @throws {MalformedBytesError} */
export function decodeTransferId(body: Uint8Array): number {
  const reader = new ByteReader(body);
  const transferId = reader.varint();
  reader.expectEnd();
  return transferId;
}

const mebibyte = 1_048_576;

/** Options of the transfer of raft snapshots. */
export interface SnapshotOptions {
  /** Bytes that one call returns. */
  readonly chunkSizeBytes: number;
  /** Bytes a second that a node sends to all others together. */
  readonly bytesPerSecondMax: number;
  /** Raft snapshots that a node serves at once. */
  readonly sourceCountMax: number;
  /** Milliseconds for which a raft snapshot is kept that is not read. */
  readonly sourceKeptMs: number;
  /** Milliseconds that one call may take. */
  readonly callMs: number;
  /** Milliseconds between a failure and the next try. */
  readonly retryMs: number;
  /** Failures in a row after which a fetch is given up. */
  readonly failureCountMax: number;
}

/** Default options. */
export const snapshotOptionsDefault: SnapshotOptions = {
  // Large enough for disk and network, small beside a peer's queue.
  chunkSizeBytes: mebibyte / 2,
  // Half of a disk or of a gigabit network: clients get the rest.
  bytesPerSecondMax: 64 * mebibyte,
  sourceCountMax: 2,
  sourceKeptMs: 60_000,
  callMs: 10_000,
  retryMs: 250,
  failureCountMax: 20,
};

/**
 * Returns complete options: the defaults, replaced by those that are given.
 *
 * @throws {InvariantError} if a value is out of its bounds. Callers check the input of users.
 */
export function snapshotOptions(given: Partial<SnapshotOptions> = {}): SnapshotOptions {
  const options = { ...snapshotOptionsDefault, ...given };
  within("chunkSizeBytes", options.chunkSizeBytes, [1, 4 * mebibyte]);
  within("bytesPerSecondMax", options.bytesPerSecondMax, [1, Number.MAX_SAFE_INTEGER]);
  within("sourceCountMax", options.sourceCountMax, [1, 1_024]);
  within("sourceKeptMs", options.sourceKeptMs, [1, 86_400_000]);
  within("callMs", options.callMs, [1, 600_000]);
  within("retryMs", options.retryMs, [1, 600_000]);
  within("failureCountMax", options.failureCountMax, [1, 1_000_000]);
  return options;
}
