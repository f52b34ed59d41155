/**
 * The messages of KV Connect, in protobuf: requests are read, answers are written.
 *
 * ```
 * SnapshotRead       1 ranges: 1 start, 2 end, 3 limit, 4 reverse
 * SnapshotReadOutput 1 ranges: 1 values: entries | 4 is strong | 8 status
 * AtomicWrite        1 checks: 1 key, 2 versionstamp
 *                    2 mutations: 1 key, 2 value: 1 data, 2 encoding | 3 type, 4 expiry in ms,
 *                                 5 lowest, 6 highest, 7 clamp
 *                    3 enqueues: 1 payload, 2 time in ms, 3 keys if undelivered, 4 pauses in ms
 * AtomicWriteOutput  1 status, 2 versionstamp, 4 failed checks
 * Watch              1 keys: 1 key
 * WatchOutput        1 status, 2 keys: 1 changed, 2 entry
 * entry              1 key, 2 value, 3 encoding, 4 versionstamp
 * ```
 *
 * Fields that are not known are skipped, and a field that is missing is 0 or empty. Any bytes are read or
 * refused. Keys are latin1 strings, one character a byte, and byte strings are views of the message.
 *
 * Source: `proto/schema/datapath.proto` of denoland/denokv.
 *
 * @module
 */
import {
  ByteReader,
  ByteWriter,
  latin1Decode,
  MalformedBytesError,
} from "../../storage/env/mod.ts";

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

/** Types of mutations. */
export const MutationType = { set: 1, delete: 2, sum: 3, max: 4, min: 5, setStamped: 9 } as const;
/** Encodings of values: as V8 writes them, 64 bits little-endian, bytes. */
export const ValueEncoding = { v8: 1, u64: 2, bytes: 3 } as const;
/** Outcomes of a commit. */
export const WriteStatus = { success: 1, checkFailure: 2, disabled: 5 } as const;

/** Most fields of a message, and most numbers of a list. Two bytes of a body may become an object. */
const fieldCountMax = 4_096;
const readSuccess = 1;
const versionstampSizeBytes = 10;
const noBytes = new Uint8Array(0);

/** Reads the ranges of a `SnapshotRead`. @throws {MalformedBytesError} */
export function readRanges(bytes: Uint8Array): ReadRange[] {
  const ranges: ReadRange[] = [];
  for (const fields = new Fields(bytes); fields.next();) {
    if (fields.number === 1) ranges.push(readRange(fields.bytes()));
    else fields.skip();
  }
  return ranges;
}

function readRange(bytes: Uint8Array): ReadRange {
  let [start, end, limit, reverse] = ["", "", 0, false];
  for (const fields = new Fields(bytes); fields.next();) {
    if (fields.number === 1) start = fields.text();
    else if (fields.number === 2) end = fields.text();
    else if (fields.number === 3) limit = fields.integer();
    else if (fields.number === 4) reverse = fields.integer() !== 0;
    else fields.skip();
  }
  return { start, end, limit, reverse };
}

/** Reads an `AtomicWrite`. @throws {MalformedBytesError} */
export function readWrite(bytes: Uint8Array): AtomicWrite {
  const checks: KvCheck[] = [];
  const mutations: KvMutation[] = [];
  const enqueues: KvEnqueue[] = [];
  for (const fields = new Fields(bytes); fields.next();) {
    if (fields.number === 1) checks.push(readCheck(fields.bytes()));
    else if (fields.number === 2) mutations.push(readMutation(fields.bytes()));
    else if (fields.number === 3) enqueues.push(readEnqueue(fields.bytes()));
    else fields.skip();
  }
  return { checks, mutations, enqueues };
}

function readEnqueue(bytes: Uint8Array): KvEnqueue {
  let payload: Uint8Array = noBytes;
  let dueMs = 0;
  const undelivered: string[] = [];
  const pausesMs: number[] = [];
  for (const fields = new Fields(bytes); fields.next();) {
    if (fields.number === 1) payload = fields.bytes();
    else if (fields.number === 2) dueMs = fields.integer();
    else if (fields.number === 3) undelivered.push(fields.text());
    else if (fields.number === 4) pausesMs.push(...fields.integers());
    else fields.skip();
  }
  return { payload, dueMs, undelivered, pausesMs };
}

function readCheck(bytes: Uint8Array): KvCheck {
  let key = "";
  let versionstamp: Uint8Array = noBytes;
  for (const fields = new Fields(bytes); fields.next();) {
    if (fields.number === 1) key = fields.text();
    else if (fields.number === 2) versionstamp = fields.bytes();
    else fields.skip();
  }
  return { key, versionstamp };
}

function readMutation(bytes: Uint8Array): KvMutation {
  let [key, type, expireAtMs, encoding, sumClamp] = ["", 0, 0, 0, false];
  let [sumMin, sumMax]: Uint8Array[] = [noBytes, noBytes];
  let data: Uint8Array | undefined;
  for (const fields = new Fields(bytes); fields.next();) {
    switch (fields.number) {
      case 1:
        key = fields.text();
        break;
      case 2:
        data = noBytes;
        for (const value = new Fields(fields.bytes()); value.next();) {
          if (value.number === 1) data = value.bytes();
          else if (value.number === 2) encoding = value.integer();
          else value.skip();
        }
        break;
      case 3:
        type = fields.integer();
        break;
      case 4:
        expireAtMs = fields.integer();
        break;
      case 5:
        sumMin = fields.bytes();
        break;
      case 6:
        sumMax = fields.bytes();
        break;
      case 7:
        sumClamp = fields.integer() !== 0;
        break;
      default:
        fields.skip();
    }
  }
  return { key, type, expireAtMs, encoding, sumClamp, sumMin, sumMax, data };
}

/** Reads the keys of a `Watch`. @throws {MalformedBytesError} */
export function readWatchedKeys(bytes: Uint8Array): string[] {
  const keys: string[] = [];
  for (const fields = new Fields(bytes); fields.next();) {
    if (fields.number !== 1) {
      fields.skip();
      continue;
    }
    let key = "";
    for (const named = new Fields(fields.bytes()); named.next();) {
      if (named.number === 1) key = named.text();
      else named.skip();
    }
    keys.push(key);
  }
  return keys;
}

/** Returns a `SnapshotReadOutput` of a strong read. @param ranges The entries of each range. */
export function rangesAnswer(ranges: readonly (readonly KvEntry[])[]): Uint8Array<ArrayBuffer> {
  const sizes = ranges.map((entries) =>
    entries.reduce((sum, entry) => sum + lengthyField(entrySize(entry)), 0)
  );
  const out = new ByteWriter(sizes.reduce((sum, size) => sum + lengthyField(size), 16));
  for (const [place, entries] of ranges.entries()) {
    out.u8(lengthy(1));
    out.varint(sizes[place]);
    for (const entry of entries) writeEntry(out, 1, entry);
  }
  writeInteger(out, 4, 1);
  writeInteger(out, 8, readSuccess);
  return out.view() as Uint8Array<ArrayBuffer>;
}

/** Returns an `AtomicWriteOutput`. */
export function writeAnswer(
  answer: {
    readonly status: number;
    readonly version?: number;
    readonly failedChecks?: readonly number[];
  },
): Uint8Array<ArrayBuffer> {
  const { status, version, failedChecks = [] } = answer;
  const out = new ByteWriter(32);
  writeInteger(out, 1, status);
  if (version !== undefined) writeVersionstamp(out, 2, version);
  if (failedChecks.length > 0) {
    const packed = new ByteWriter(failedChecks.length + 16);
    for (const check of failedChecks) packed.varint(check);
    out.u8(lengthy(4));
    out.bytesPrefixed(packed.view());
  }
  return out.view() as Uint8Array<ArrayBuffer>;
}

/**
 * Returns a frame with a `WatchOutput`: its length in four bytes, and the message. Each key is told as changed: Deno
 * 2.9 takes one that is not for a key without a value, and passes on only what has changed.
 *
 * @param entries Undefined for keys without a value.
 */
export function watchFrame(entries: readonly (KvEntry | undefined)[]): Uint8Array<ArrayBuffer> {
  const out = new ByteWriter(256);
  out.u32(0);
  writeInteger(out, 1, readSuccess);
  for (const entry of entries) {
    out.u8(lengthy(2));
    out.varint(2 + (entry === undefined ? 0 : lengthyField(entrySize(entry))));
    writeInteger(out, 1, 1);
    if (entry !== undefined) writeEntry(out, 2, entry);
  }
  out.u32At(0, out.length - 4);
  return out.view() as Uint8Array<ArrayBuffer>;
}

/** Returns a frame that says nothing but that the watch goes on. */
export function pingFrame(): Uint8Array<ArrayBuffer> {
  return new Uint8Array(4);
}

/** Returns the tag of a field with a length. */
function lengthy(field: number): number {
  return field << 3 | 2;
}

function varintSize(value: number): number {
  let size = 1;
  for (let rest = value; rest >= 0x80; rest = Math.floor(rest / 0x80)) size++;
  return size;
}

/** Returns the size of a field with a length, with its tag. */
function lengthyField(sizeBytes: number): number {
  return 1 + varintSize(sizeBytes) + sizeBytes;
}

function entrySize({ key, value }: KvEntry): number {
  return lengthyField(key.length) + lengthyField(value.length) + 2 +
    lengthyField(versionstampSizeBytes);
}

function writeEntry(out: ByteWriter, field: number, entry: KvEntry): void {
  out.u8(lengthy(field));
  out.varint(entrySize(entry));
  out.u8(lengthy(1));
  out.latin1Prefixed(entry.key);
  out.u8(lengthy(2));
  out.bytesPrefixed(entry.value);
  writeInteger(out, 3, entry.encoding);
  writeVersionstamp(out, 4, entry.version);
}

function writeInteger(out: ByteWriter, field: number, value: number): void {
  out.u8(field << 3);
  out.varint(value);
}

/** Writes a versionstamp: a version in eight bytes, big-endian, and two zeros. */
function writeVersionstamp(out: ByteWriter, field: number, version: number): void {
  out.u8(lengthy(field));
  out.u8(versionstampSizeBytes);
  for (let scale = 2 ** 56; scale >= 1; scale /= 256) out.u8(Math.floor(version / scale) % 256);
  out.u8(0);
  out.u8(0);
}

/** Returns the version of a versionstamp of ten bytes; undefined if no commit can have it. */
export function versionOf(versionstamp: Uint8Array): number | undefined {
  let version = 0;
  for (let at = 0; at < 8; at++) version = version * 256 + versionstamp[at];
  const isWhole = versionstamp[8] === 0 && versionstamp[9] === 0;
  return isWhole && Number.isSafeInteger(version) ? version : undefined;
}

/** The fields of a message, one after the other. @throws {MalformedBytesError} From every method. */
class Fields {
  readonly #reader: ByteReader;
  #wireType = 0;
  #count = 0;
  /** Number of the present field. */
  number = 0;

  constructor(bytes: Uint8Array) {
    this.#reader = new ByteReader(bytes);
  }

  /** Goes to the next field, whose value must be read or skipped. Returns false at the end. */
  next(): boolean {
    if (this.#reader.remaining === 0) return false;
    this.#countField();
    const tag = this.#reader.varint();
    this.number = Math.floor(tag / 8);
    this.#wireType = tag % 8;
    if (this.number < 1 || this.number >= 2 ** 29) {
      throw new MalformedBytesError(`A field has number ${this.number}`);
    }
    return true;
  }

  bytes(): Uint8Array {
    this.#expect(2);
    return this.#reader.bytesPrefixed();
  }

  /** Returns bytes as a latin1 string. */
  text(): string {
    const bytes = this.bytes();
    return latin1Decode(bytes, 0, bytes.length);
  }

  /** Returns a signed integer of 64 bits, rounded to a double. */
  integer(): number {
    this.#expect(0);
    return this.#varint();
  }

  /** Returns the integers of a list: some clients write them all into one field. */
  integers(): number[] {
    if (this.#wireType === 0) return [this.integer()];
    const list: number[] = [];
    for (const packed = new ByteReader(this.bytes()); packed.remaining > 0;) {
      this.#countField();
      list.push(packed.varint());
    }
    return list;
  }

  skip(): void {
    const reader = this.#reader;
    if (this.#wireType === 0) this.#varint();
    else if (this.#wireType === 1) reader.bytes(8);
    else if (this.#wireType === 2) reader.bytesPrefixed();
    else if (this.#wireType === 5) reader.bytes(4);
    else throw new MalformedBytesError(`Field ${this.number} has type ${this.#wireType}`);
  }

  /** A negative number takes ten bytes, more than the floor's varints may have. */
  #varint(): number {
    let [low, high] = [0, 0];
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.#reader.u8();
      const digits = byte & 0x7f;
      if (shift < 32) low |= digits << shift;
      if (shift === 28) high = digits >>> 4;
      else if (shift > 28) high |= digits << (shift - 32);
      if (byte < 0x80) return high * 2 ** 32 + (low >>> 0);
    }
    throw new MalformedBytesError(`Field ${this.number} has a number of more than ten bytes`);
  }

  #countField(): void {
    if (++this.#count <= fieldCountMax) return;
    throw new MalformedBytesError(`A message has more than ${fieldCountMax} fields`);
  }

  #expect(wireType: number): void {
    if (this.#wireType === wireType) return;
    throw new MalformedBytesError(
      `Field ${this.number} has type ${this.#wireType} in place of ${wireType}`,
    );
  }
}

/** Largest body of an atomic write: twice the size of the largest commit. */
export const writeSizeBytesMax = 2_097_152;
