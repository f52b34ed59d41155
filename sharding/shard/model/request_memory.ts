/**
 * The memory of requests: a retry gets the answer of the first attempt, for ten minutes of versions.
 *
 * A record stands in the tree beside the first key of its command, so it is replicated, survives
 * restarts and moves with the key's range. The entry that applies the command writes it, in the same
 * step as the effects. Versions decide whether it still counts, never a clock, so that all replicas
 * and replays agree.
 *
 * ```
 * tree key: "r" | key length, 2 bytes big-endian | first key | 16 bytes request id
 * value:    u8 format | 16 bytes fingerprint | format 2: 16 bytes name of the attempt
 *           | result (command_result.ts)
 * ```
 *
 * Format 2 is the decision of a transaction over several shards. It stays until all shards have settled it,
 * if that takes longer than ten minutes.
 *
 * A batch command packs the records of its operations into one (`batch_record.ts`). A lookup finds both kinds.
 *
 * Invariant: a record that compaction may drop (its version at or below the horizon that goes with
 * the last commit) is too old for every later command.
 *
 * @module
 */
import {
  ByteReader,
  ByteWriter,
  invariant,
  latin1Bytes,
  latin1Decode,
  UnknownFormatError,
} from "../../../storage/env/mod.ts";
import {
  type ContentEntry,
  EntryKind,
  requestMemoryMicros,
  requestSpace,
} from "../../../storage/mod.ts";
import {
  type BatchRecord,
  batchRecordKeyOf,
  decodeBatchRecord,
  encodeBatchRecord,
  isBatchRecordKey,
} from "./batch_record.ts";
import { type CommandResult, decodeClientResult, encodeResult } from "./command_result.ts";
import type { ReadStore, ReplicaStore, StoreValue } from "./replica_store.ts";

/** Names a request, so that a retry gets the answer of the first attempt for ten minutes. */
export interface RequestIdentity {
  /** 16 bytes that stand for the scope and the client's key. */
  readonly id: Uint8Array;
  /** 16 bytes that stand for the request's content. */
  readonly fingerprint: Uint8Array;
  /** The retry scope outside which the request only gets its recorded result. It does not enter the log. */
  readonly scope?: string;
}

/** Names the clusters that share their records. Stored as JSON in the meta group and in archives. */
export interface RetryScope {
  readonly id: string;
  /** The version at which a promotion began it; 0 or absent if none did. */
  readonly since?: number;
  /** The scope that it has replaced, if the archive named one. */
  readonly previous?: string;
}

/** Size of a request's id, and of its fingerprint. */
export const identitySizeBytes = 16;

const recordFormat = 1;
const decisionFormat = 2;

export { requestMemoryMicros };

/** The fingerprint of a request without an idempotency key. Only the node that has drawn its ID repeats it. */
export const drawnFingerprint: Uint8Array = new TextEncoder().encode("drawn by a node.");

/** Returns the version up to which records may be dropped once `lastVersion` is committed. */
export function requestHorizon(lastVersion: number): number {
  return Math.max(0, lastVersion - requestMemoryMicros - 1);
}

/** Returns the tree key of a request's record, beside the first key of its command. */
export function requestTreeKey(firstKey: string, { id }: Pick<RequestIdentity, "id">): string {
  const sizeBytes = firstKey.length;
  return requestSpace + String.fromCharCode(sizeBytes >>> 8, sizeBytes & 0xff) + firstKey +
    latin1Decode(id, 0, id.length);
}

/**
 * Returns the identity of one operation of a batch: the request's id with the index mixed into its last four
 * bytes. Ids are spread evenly, so it equals no other request's.
 */
export function requestOfOperation(request: RequestIdentity, index: number): RequestIdentity {
  const id = request.id.slice();
  // A `DataView` would move the bytes off the heap, which takes a twentieth of the whole operation.
  for (let place = 0; place < 4; place++) id[id.length - 1 - place] ^= index >>> 8 * place;
  return { id, fingerprint: request.fingerprint, scope: request.scope };
}

/** Returns the first key of the command of a record; empty for a batch record. */
export function firstKeyOfRequest(treeKey: string): string {
  return treeKey.slice(requestSpace.length + 2, -identitySizeBytes);
}

/** Tells whether a client can ask for a record. The fingerprint of an internal one is drawn, or repeats its ID. */
export function isClientRecord(treeKey: string, record: Uint8Array): boolean {
  const idStart = treeKey.length - identitySizeBytes;
  let isDrawn = true;
  let isId = true;
  for (let at = 0; at < identitySizeBytes && (isDrawn || isId); at++) {
    isDrawn &&= record[1 + at] === drawnFingerprint[at];
    isId &&= record[1 + at] === treeKey.charCodeAt(idStart + at);
  }
  return !isDrawn && !isId;
}

/** A larger buffer is not reused, or every shard would keep its largest result in memory. */
const keptSizeBytesMax = 65_536;

/** Remembers the answers of requests in a replica's tree. */
export class RequestMemory {
  readonly #store: ReplicaStore;
  #out = new ByteWriter();

  constructor(store: ReplicaStore) {
    this.#store = store;
  }

  /**
   * Returns the answer of the request's first attempt, or `request_mismatch` if that one had other
   * content. Undefined for a new request.
   *
   * @param treeKey The request's `requestTreeKey`.
   */
  recall(treeKey: string, request: RequestIdentity, version: number): CommandResult | undefined {
    return recall(this.#store, { treeKey, request }, version);
  }

  /** Returns `recall` for the operations in the block of a request. It checks only once for batch records. */
  recallerOfBlock(
    request: RequestIdentity,
    version: number,
  ): (firstKey: string, operation: RequestIdentity) => CommandResult | undefined {
    const store = this.#store;
    const batchKey = batchRecordKeyOf(requestTreeKey("", request));
    const hasBatchRecord = store.get(batchKey, version) !== undefined;
    return (firstKey, operation) => {
      const treeKey = requestTreeKey(firstKey, operation);
      const record = hasBatchRecord
        ? findRecord(store, treeKey, version)
        : store.get(treeKey, version);
      return recordedResult(record, operation, version);
    };
  }

  /** Remembers the new results of a batch command. @param request That of any of its operations. */
  rememberBatch(request: RequestIdentity, record: Omit<BatchRecord, "fingerprint">): void {
    const out = this.#out;
    out.clear();
    encodeBatchRecord(out, { ...record, fingerprint: request.fingerprint });
    const batchKey = batchRecordKeyOf(requestTreeKey("", request));
    this.#store.write(batchKey, record.version, EntryKind.value, out.buffer, 0, out.length);
    if (out.length > keptSizeBytesMax) this.#out = new ByteWriter();
  }

  /** Remembers the answer of a new request. @param answer.attempt Name of the attempt that has decided it. */
  remember(
    treeKey: string,
    request: RequestIdentity,
    answer: {
      readonly version: number;
      readonly result: CommandResult;
      readonly attempt?: string;
      /** Set if another shard has decided it, at a version below that of the current entry. */
      readonly isLate?: boolean;
    },
  ): void {
    const { version, result, attempt, isLate } = answer;
    invariant(
      result.outcome !== "committed" || result.version === version,
      () => `A new answer has its command's version: ${version}`,
    );
    const out = this.#out;
    out.clear();
    out.u8(attempt === undefined ? recordFormat : decisionFormat);
    out.bytes(request.fingerprint);
    if (attempt !== undefined) out.latin1(attempt);
    encodeResult(out, result);
    const write = isLate === true ? "writeLate" : "write";
    this.#store[write](treeKey, version, EntryKind.value, out.buffer, 0, out.length);
    if (out.length > keptSizeBytesMax) this.#out = new ByteWriter();
  }
}

/** As `RequestMemory.recall`, for a reader. */
export function recall(
  store: Pick<ReadStore, "get" | "entry">,
  { treeKey, request }: { readonly treeKey: string; readonly request: RequestIdentity },
  version: number,
): CommandResult | undefined {
  return recordedResult(findRecord(store, treeKey, version), request, version);
}

/**
 * Returns the newest record of a request, which may have expired. One in a batch record is unpacked.
 *
 * @param store The tree of one shard.
 */
export function findRecord(
  store: Pick<ReadStore, "get" | "entry">,
  treeKey: string,
  version: number,
): StoreValue | undefined {
  const own = store.get(treeKey, version);
  const oldestVersion = Math.max(own?.version ?? 0, version - requestMemoryMicros);
  const batchKey = batchRecordKeyOf(treeKey);
  let batch = store.get(batchKey, version);
  while (batch !== undefined && batch.version >= oldestVersion) {
    const lastIdByte = treeKey.charCodeAt(treeKey.length - 1);
    const { fingerprint, operations: [operation] } = decodeBatchRecord(batch, lastIdByte);
    if (operation?.firstKey === firstKeyOfRequest(treeKey)) {
      return { version: operation.version, bytes: singleRecord(fingerprint, operation.result) };
    }
    const older = store.entry(batchKey, batch.version - 1);
    batch = older &&
      { version: older.version, bytes: older.source.subarray(older.valueStart, older.valueEnd) };
  }
  return own;
}

/** Returns the records that the operations of a batch record would have written alone. Any other record stays. */
export function unpackRecord(record: ContentEntry): ContentEntry[] {
  if (!isBatchRecordKey(record.key)) return [record];
  const { fingerprint, operations } = decodeBatchRecord({ ...record, bytes: record.value });
  const id = latin1Bytes(record.key.slice(-identitySizeBytes));
  return operations.map(({ lastIdByte, firstKey, version, result }) => ({
    key: requestTreeKey(firstKey, { id: id.with(-1, lastIdByte) }),
    version,
    kind: record.kind,
    value: singleRecord(fingerprint, result),
  }));
}

/** Returns the result in a record, as `RequestMemory.recall` does. */
export function recordedResult(
  found: StoreValue | undefined,
  request: RequestIdentity,
  version: number,
): CommandResult | undefined {
  if (found === undefined || version - found.version > requestMemoryMicros) return undefined;
  const { fingerprint, result } = decodeRecord(found.bytes);
  const isSame = fingerprint.every((byte, index) => byte === request.fingerprint[index]);
  return isSame ? decodeClientResult(result) : { outcome: "request_mismatch" };
}

/** Returns the result in a record that is not a batch record. */
export function resultIn(record: Uint8Array): CommandResult {
  return decodeClientResult(decodeRecord(record).result);
}

/** The recorded decision of an attempt. */
export interface Decision {
  readonly attempt: string;
  readonly version: number;
  readonly result: CommandResult;
}

/** Yields the decisions under a tree key, newest first. A result is valid until the next step. */
export function* decisionsOf(
  store: Pick<ReadStore, "versions">,
  treeKey: string,
  from: number,
): Generator<Decision, void, undefined> {
  for (const entry of store.versions(treeKey, from)) {
    if (entry.kind !== EntryKind.value) continue;
    const { attempt, result } = decodeRecord(
      entry.source.subarray(entry.valueStart, entry.valueEnd),
    );
    if (attempt === undefined) continue;
    yield { attempt, version: entry.version, result: decodeClientResult(result) };
  }
}

/** Returns the version at which an attempt has committed; undefined if it has not. */
export function commitOf(
  store: Pick<ReadStore, "versions">,
  { treeKey, attempt }: { readonly treeKey: string; readonly attempt: string },
  version: number,
): number | undefined {
  // After ten minutes the same identity may have got another record above the first.
  for (const { kind, source, valueStart, valueEnd } of store.versions(treeKey, version)) {
    if (kind !== EntryKind.value) continue;
    const record = decodeRecord(source.subarray(valueStart, valueEnd));
    if (record.attempt !== attempt) continue;
    const result = decodeClientResult(record.result);
    return result.outcome === "committed" ? result.version : undefined;
  }
  return undefined;
}

function singleRecord(fingerprint: Uint8Array, result: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(1 + identitySizeBytes + result.length);
  bytes[0] = recordFormat;
  bytes.set(fingerprint, 1);
  bytes.set(result, 1 + identitySizeBytes);
  return bytes;
}

function decodeRecord(bytes: Uint8Array): {
  readonly fingerprint: Uint8Array;
  readonly attempt: string | undefined;
  readonly result: Uint8Array;
} {
  const reader = new ByteReader(bytes);
  const format = reader.u8();
  if (format !== recordFormat && format !== decisionFormat) {
    throw new UnknownFormatError(`An idempotency record has format ${format}, expected 1 or 2`);
  }
  const fingerprint = reader.bytes(identitySizeBytes);
  const attempt = format === decisionFormat ? reader.latin1(identitySizeBytes) : undefined;
  return { fingerprint, attempt, result: reader.bytes(reader.remaining) };
}
