/**
 * Writes and reads integers, strings and bytes: the primitives of every format on disk and between
 * nodes.
 *
 * Integers are little-endian. Keys are latin1 strings, one character a byte: `<` compares them in
 * byte order, and they work as keys of a `Map`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { invariant } from "./invariant.ts";

/** The error for bytes that do not fit their format. */
export class MalformedBytesError extends Error {
  override readonly name: string = "MalformedBytesError";
}

/**
 * The error for bytes in a form that this version does not know. Their checksum is right: they are not damaged, a later
 * version has written them.
 */
export class UnknownFormatError extends MalformedBytesError {
  override readonly name = "UnknownFormatError";
  readonly code = "unsupported_format";
}

// Missing in the types of node:buffer. It takes a fifth of the time of a TextDecoder.
const latin1Slice = (Buffer.prototype as unknown as {
  latin1Slice: (this: Uint8Array, start: number, end: number) => string;
}).latin1Slice;

/** One argument list per length. Building a short string this way is cheaper than a call into the runtime. */
const charCodes: number[][] = Array.from(
  { length: 21 },
  (_, length) => [...new Uint8Array(length)],
);

/** Returns the bytes [start, end) as a latin1 string. */
export function latin1Decode(source: Uint8Array, start: number, end: number): string {
  const length = end - start;
  const isShort = length > 0 && length < charCodes.length && start >= 0 && end <= source.length;
  if (!isShort) return latin1Slice.call(source, start, end);
  const codes = charCodes[length];
  for (let at = 0; at < length; at++) codes[at] = source[start + at];
  return String.fromCharCode.apply(null, codes);
}

/** Returns a character followed by the end of a latin1 string. The result is flat, so it compares quickly. */
export function latin1Prepend(first: string, text: string, start: number): string {
  const length = 1 + text.length - start;
  if (length >= charCodes.length) return [first, text.slice(start)].join("");
  const codes = charCodes[length];
  codes[0] = first.charCodeAt(0);
  for (let at = 1; at < length; at++) codes[at] = text.charCodeAt(start + at - 1);
  return String.fromCharCode.apply(null, codes);
}

/**
 * Writes a latin1 string into `target`, which has room for it. Returns the position after it.
 *
 * @param text Characters up to U+00FF. A larger one is cut to its low byte.
 */
export function latin1Encode(text: string, target: Uint8Array, position: number): number {
  for (let index = 0; index < text.length; index++) {
    target[position + index] = text.charCodeAt(index);
  }
  return position + text.length;
}

/** Returns the bytes of a latin1 string, owned by the caller. */
export function latin1Bytes(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length);
  latin1Encode(text, bytes, 0);
  return bytes;
}

/** Writes a safe integer from 0 up as eight bytes. */
export function setU64(view: DataView, position: number, value: number): void {
  view.setUint32(position, value >>> 0, true);
  view.setUint32(position + 4, Math.floor(value / 0x100000000), true);
}

/** Reads four bytes, without a `DataView`: making one costs more than reading a whole command. */
export function getU32(source: Uint8Array, at: number): number {
  return (source[at] | source[at + 1] << 8 | source[at + 2] << 16 | source[at + 3] << 24) >>> 0;
}

/** Reads eight bytes. The caller checks that the result is a safe integer. */
export function getU64(source: Uint8Array, position: number): number {
  return getU32(source, position) + getU32(source, position + 4) * 0x100000000;
}

/** Spare capacity after a large write, so that a trailer or padding does not cause a second copy. */
const trailerSizeBytes = 8_192;
const largeSizeBytes = 131_072;

/** A buffer that grows with each write. `clear()` keeps its memory for the next use. */
export class ByteWriter {
  #bytes: Uint8Array;
  #length = 0;

  constructor(capacityBytes: number = 256) {
    this.#bytes = new Uint8Array(Math.max(capacityBytes, 16));
  }

  /** The number of bytes written. */
  get length(): number {
    return this.#length;
  }

  /** The memory, valid until the next write. Bytes from `length` on mean nothing. */
  get buffer(): Uint8Array {
    return this.#bytes;
  }

  clear(): void {
    this.#length = 0;
  }

  /** Drops all bytes from `length` on. */
  truncate(length: number): void {
    invariant(length <= this.#length, () => `Cannot cut ${this.#length} bytes to ${length}`);
    this.#length = length;
  }

  /** Returns the written bytes without a copy, valid until the next write. */
  view(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** Returns a copy of the written bytes, owned by the caller. */
  copy(): Uint8Array {
    return this.#bytes.slice(0, this.#length);
  }

  /** Adds `sizeBytes` bytes of any content and returns their position. */
  reserve(sizeBytes: number): number {
    const start = this.#length;
    const needed = start + sizeBytes;
    if (needed > this.#bytes.length) this.#grow(needed);
    this.#length = needed;
    return start;
  }

  /** Announces about `sizeBytes` more bytes. If they are many, the buffer grows once instead of doubling repeatedly. */
  expect(sizeBytes: number): void {
    if (sizeBytes >= largeSizeBytes) this.#length = this.reserve(sizeBytes);
  }

  u8(value: number): void {
    const at = this.reserve(1);
    this.#bytes[at] = value;
  }

  u32(value: number): void {
    this.u32At(this.reserve(4), value);
  }

  /** Writes a safe integer from 0 up as eight bytes. */
  u64(value: number): void {
    this.u64At(this.reserve(8), value);
  }

  /** Overwrites four written bytes. */
  u32At(position: number, value: number): void {
    const bytes = this.#bytes;
    invariant(position >= 0 && position + 4 <= bytes.length, "Bytes are written inside the buffer");
    // A `DataView` would move the bytes of each small writer off the heap.
    bytes[position] = value;
    bytes[position + 1] = value >>> 8;
    bytes[position + 2] = value >>> 16;
    bytes[position + 3] = value >>> 24;
  }

  /** Overwrites eight written bytes. */
  u64At(position: number, value: number): void {
    this.u32At(position, value >>> 0);
    this.u32At(position + 4, Math.floor(value / 0x100000000));
  }

  /** Writes a safe integer from 0 up in seven bits a byte, low bits first. */
  varint(value: number): void {
    let at = this.reserve(8);
    const bytes = this.#bytes;
    let rest = value;
    // The low bits come from `&`: the remainder of a large number takes a call.
    while (rest >= 0x80) {
      bytes[at++] = (rest & 0x7f) | 0x80;
      rest = rest < 0x80000000 ? rest >>> 7 : Math.floor(rest / 0x80);
    }
    bytes[at++] = rest;
    this.#length = at;
  }

  bytes(source: Uint8Array): void {
    const at = this.reserve(source.length);
    this.#bytes.set(source, at);
  }

  /** Writes the characters of a latin1 string, without a length. */
  latin1(text: string): void {
    const at = this.reserve(text.length);
    latin1Encode(text, this.#bytes, at);
  }

  /** Writes a latin1 string after its length as a varint. */
  latin1Prefixed(text: string): void {
    this.varint(text.length);
    this.latin1(text);
  }

  /** Writes bytes after their length as a varint. */
  bytesPrefixed(source: Uint8Array): void {
    this.varint(source.length);
    this.bytes(source);
  }

  /** Writes items after their count as a varint. */
  list<Item>(items: readonly Item[], write: (out: ByteWriter, item: Item) => void): void {
    this.varint(items.length);
    for (const item of items) write(this, item);
  }

  #grow(needed: number): void {
    const wanted = needed < largeSizeBytes ? needed : needed + trailerSizeBytes;
    const grown = new Uint8Array(Math.max(wanted, this.#bytes.length * 2));
    grown.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = grown;
  }
}

/**
 * Reads the formats of {@linkcode ByteWriter}, never beyond the end.
 *
 * @throws {MalformedBytesError} From every read that finds too few or wrong bytes.
 */
export class ByteReader {
  readonly #bytes: Uint8Array;
  readonly #end: number;
  position: number;

  /** @param source Shared with the views that reads return. */
  constructor(source: Uint8Array, start: number = 0, end: number = source.length) {
    this.#bytes = source;
    this.position = start;
    this.#end = end;
  }

  get remaining(): number {
    return this.#end - this.position;
  }

  u8(): number {
    return this.#bytes[this.#take(1)];
  }

  u32(): number {
    return getU32(this.#bytes, this.#take(4));
  }

  u64(): number {
    const value = getU64(this.#bytes, this.#take(8));
    if (!Number.isSafeInteger(value)) throw new MalformedBytesError(`Not a safe integer: ${value}`);
    return value;
  }

  varint(): number {
    let value = 0;
    let scale = 1;
    for (let count = 0; count < 8; count++) {
      const byte = this.#bytes[this.#take(1)];
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        if (!Number.isSafeInteger(value)) break;
        return value;
      }
      scale *= 0x80;
    }
    throw new MalformedBytesError("A varint is longer than a safe integer");
  }

  /** Returns the next bytes without a copy. */
  bytes(sizeBytes: number): Uint8Array {
    const at = this.#take(sizeBytes);
    return this.#bytes.subarray(at, at + sizeBytes);
  }

  latin1(sizeBytes: number): string {
    const at = this.#take(sizeBytes);
    return latin1Decode(this.#bytes, at, at + sizeBytes);
  }

  latin1Prefixed(): string {
    return this.latin1(this.varint());
  }

  bytesPrefixed(): Uint8Array {
    return this.bytes(this.varint());
  }

  /** Reads a count as a varint, and that many items. Each must consume a byte, which limits a wrong count. */
  list<Item>(read: (reader: ByteReader) => Item): Item[] {
    const items: Item[] = [];
    for (let count = this.varint(); count > 0; count--) items.push(read(this));
    return items;
  }

  /** Throws if bytes are left. */
  expectEnd(): void {
    if (this.remaining !== 0) throw new MalformedBytesError(`${this.remaining} bytes too many`);
  }

  #take(sizeBytes: number): number {
    const at = this.position;
    if (sizeBytes > this.#end - at) {
      throw new MalformedBytesError(`Ends ${sizeBytes - (this.#end - at)} bytes too early`);
    }
    this.position = at + sizeBytes;
    return at;
  }
}

const poolSizeBytes = 16_384;
/** Room with which a pool is still worth writing into. */
const poolRoomBytesMin = 1_024;
let pool = new ByteWriter(poolSizeBytes);

/**
 * Returns the bytes that a function appends. They never change, but share their memory with others and keep
 * it: for bytes that live briefly. A buffer of their own would cost more than writing them.
 *
 * @param write Must not call this function.
 */
export function writePooled(write: (out: ByteWriter) => void): Uint8Array {
  const out = pool;
  const start = out.length;
  try {
    write(out);
    return out.buffer.subarray(start, out.length);
  } finally {
    if (out.length > poolSizeBytes - poolRoomBytesMin) pool = new ByteWriter(poolSizeBytes);
  }
}

/** Returns bytes as they stand in the query of a URL. */
export function escapedBytes(bytes: string): string {
  return bytes.replace(
    /[^A-Za-z0-9._~-]/g,
    (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`,
  );
}
