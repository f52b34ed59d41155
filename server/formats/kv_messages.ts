/**
 * The messages of KV Connect as handlers see them. Keys are latin1 strings, with one character per byte.
 *
 * `server/api/kv_connect/codec.ts` decodes and encodes them.
 *
 * @module
 */

/** A range of keys to read: from `start` up to before `end`. */
export interface ReadRange {
  readonly start: string;
  readonly end: string;
  readonly limit: number;
  readonly reverse: boolean;
}

/** A requirement of a commit: the key has this versionstamp, or no value if it is empty. */
export interface KvCheck {
  readonly key: string;
  readonly versionstamp: Uint8Array;
}

/** A change of a commit. */
export interface KvMutation {
  readonly type: number;
  readonly key: string;
  readonly data: Uint8Array | undefined;
  readonly encoding: number;
  /** Milliseconds since 1970; 0 if the value stays. */
  readonly expireAtMs: number;
  /** Bounds of a sum; empty if there are none. */
  readonly sumMin: Uint8Array;
  readonly sumMax: Uint8Array;
  readonly sumClamp: boolean;
}

/** A commit. */
export interface AtomicWrite {
  readonly checks: readonly KvCheck[];
  readonly mutations: readonly KvMutation[];
  readonly enqueues: readonly KvEnqueue[];
}

/** A message for a queue. */
export interface KvEnqueue {
  /** As V8 writes it. */
  readonly payload: Uint8Array;
  /** Milliseconds since 1970 from which on it is delivered. */
  readonly dueMs: number;
  /** Keys that get the payload if nobody has ended the message. */
  readonly undelivered: readonly string[];
  /** Pauses before each new try. */
  readonly pausesMs: readonly number[];
}

/** An entry of an answer. */
export interface KvEntry {
  readonly key: string;
  readonly value: Uint8Array;
  readonly encoding: number;
  readonly version: number;
}

/** The result of a commit. */
export interface WriteOutcome {
  readonly status: number;
  readonly version?: number;
  readonly failedChecks?: readonly number[];
}

/** Types of mutations. */
export const MutationType = { set: 1, delete: 2, sum: 3, max: 4, min: 5, setStamped: 9 } as const;
/** Encodings of values: as V8 writes them, 64 bits little-endian, bytes. */
export const ValueEncoding = { v8: 1, u64: 2, bytes: 3 } as const;
/** Outcomes of a commit. */
export const WriteStatus = { success: 1, checkFailure: 2, disabled: 5 } as const;

/** Returns a frame that says nothing but that the watch goes on. */
export function pingFrame(): Uint8Array<ArrayBuffer> {
  return new Uint8Array(4);
}

/** Returns the version of a versionstamp of ten bytes; undefined if no commit can have it. */
export function versionOf(versionstamp: Uint8Array): number | undefined {
  let version = 0;
  for (let at = 0; at < 8; at++) version = version * 256 + versionstamp[at];
  const isWhole = versionstamp[8] === 0 && versionstamp[9] === 0;
  return isWhole && Number.isSafeInteger(version) ? version : undefined;
}

/** Largest body of an atomic write: twice the size of the largest commit. */
export const writeSizeBytesMax = 2_097_152;
