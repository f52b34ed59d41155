/**
 * MessagePack bodies. `msgpackr` decodes them, after a walk that checks their lengths.
 *
 * The walk comes first because a decoder believes a length of 2^25 in five bytes, and reserves the
 * memory. It accepts what JSON can express, and bytes; extension types are refused.
 *
 * @module
 */
import { isUtf8 } from "node:buffer";
import { type Options, Packr, Unpackr } from "npm:msgpackr@2.1.6/index-no-eval";
import { jsonDepthMax } from "../node/mod.ts";
import { mapInSteps, type Steps } from "../../storage/env/mod.ts";
import type { SkippedItem } from "./body_survey.ts";
import { RequestError } from "./errors.ts";

/** A larger array element is validated and decoded in separate steps. */
const smallItemSizeBytesMax = 131_072;
const unpackr = new Unpackr({ useRecords: false, mapsAsObjects: true, int64AsType: "auto" });
const packr = new Packr({
  useRecords: false,
  mapsAsObjects: true,
  variableMapSize: true,
  // As in JSON. The default for undefined is an extension type.
  skipValues: [undefined],
  encodeUndefinedAsNil: true,
  // A document may have a field named `toJSON`.
  useToJSON: false,
} as Options);
const textDecoder = new TextDecoder("utf-8", { ignoreBOM: true });
/** Strings with a leading byte order mark that `skipText` has passed. A change shows that a value contains one. */
let markCount = 0;

/** Returns a value in MessagePack, with the result of each function in its place. The caller may keep the bytes. */
export function packMessage(value: unknown): Uint8Array<ArrayBuffer> {
  return new Uint8Array(packr.pack(packable(value)));
}

/**
 * Replaces what msgpackr writes wrongly: integers beyond 32 bits, which become floats, and unpaired surrogates, which
 * become invalid UTF-8. Stored values with such surrogates arrive here as bytes. Copies only what changes.
 */
function packable(value: unknown): unknown {
  if (typeof value === "string") return value.toWellFormed();
  if (typeof value === "number") {
    const isWide = (value >= 2 ** 32 || value < -(2 ** 31)) && Number.isSafeInteger(value);
    return isWide ? BigInt(value) : value;
  }
  if (typeof value === "function") return packable(value());
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return value;
  if (Array.isArray(value)) {
    let copy: unknown[] | undefined;
    for (let at = 0; at < value.length; at++) {
      const item = packable(value[at]);
      if (item !== value[at]) (copy ??= value.slice())[at] = item;
    }
    return copy ?? value;
  }
  const fields = value as Record<string, unknown>;
  let copy: typeof fields | undefined;
  for (const name in fields) {
    const item = packable(fields[name]);
    if (item !== fields[name]) (copy ??= { ...fields })[name] = item;
  }
  return copy ?? value;
}

/**
 * Returns the value of a MessagePack body. Byte strings in it are views of the body.
 *
 * @throws {RequestError} `invalid_request` if JSON could not express it.
 */
export function unpackMessage(bytes: Uint8Array): unknown {
  const value = checkedValue(bytes, 0, 0);
  const { end } = value;
  if (end !== bytes.length) throw malformed(`${bytes.length - end} bytes are left at its end`);
  return decode(value);
}

interface CheckedValue {
  readonly bytes: Uint8Array;
  /** Position after the value in its message. */
  readonly end: number;
  readonly hasMark: boolean;
}

function checkedValue(bytes: Uint8Array, start: number, depth: number): CheckedValue {
  const marksBefore = markCount;
  const end = skipValue(bytes, start, depth);
  return { bytes: bytes.subarray(start, end), end, hasMark: markCount !== marksBefore };
}

/** Decodes a checked value item by item, because msgpackr drops the byte order mark of a string over 64 bytes. */
function unpackWithMarks(bytes: Uint8Array): unknown {
  let position = 0;
  const next = (): unknown => {
    const map = itemsAt(bytes, position, { short: 0x80, long: 0xde });
    const items = map ?? itemsAt(bytes, position, { short: 0x90, long: 0xdc });
    if (items !== undefined) {
      position = items.start;
      const slots = { length: items.count };
      return map === undefined
        ? Array.from(slots, next)
        : Object.fromEntries(Array.from(slots, () => [nextName(), next()]));
    }
    const item = bytes.subarray(position, position = skipValue(bytes, position, 0));
    const isLongText = item[0] >= 0xd9 && item[0] <= 0xdb;
    return isLongText
      ? textDecoder.decode(item.subarray(1 + (1 << item[0] - 0xd9)))
      : unpackr.unpack(item);
  };
  const nextName = (): string => {
    const name = next();
    if (typeof name === "object" && name !== null) throw new TypeError("a map key is not text");
    return String(name);
  };
  return next();
}

function decode({ bytes, hasMark }: CheckedValue): unknown {
  try {
    return hasMark ? unpackWithMarks(bytes) : unpackr.unpack(bytes);
  } catch (error) {
    throw malformed(error instanceof Error ? error.message : "it cannot be decoded");
  }
}

/** Packs an object of up to 255 fields, each element of its arrays by itself. Returns the chunks of the message. */
export function* packInSteps(body: object): Steps<Uint8Array[]> {
  const fields = Object.entries(body).filter(([, value]) => value !== undefined);
  const count = fields.length;
  let chunks: Uint8Array[] = [Uint8Array.from(count < 16 ? [0x80 | count] : [0xde, 0, count])];
  for (const [name, value] of fields) {
    chunks.push(packMessage(name));
    if (Array.isArray(value)) {
      const head = Uint8Array.of(0xdd, 0, 0, 0, 0);
      new DataView(head.buffer).setUint32(1, value.length);
      chunks = chunks.concat([head], yield* mapInSteps(value, packMessage, ({ length }) => length));
    } else chunks.push(packMessage(value));
  }
  return chunks;
}

/**
 * As `unpackMessage`, with a step for each element of the arrays in a map.
 *
 * @param skipped Elements that are replaced with their errors, by their start.
 */
export function* unpackInSteps(
  bytes: Uint8Array,
  skipped?: ReadonlyMap<number, SkippedItem>,
): Steps<unknown> {
  const map = itemsAt(bytes, 0, { short: 0x80, long: 0xde });
  if (map === undefined) return unpackMessage(bytes);
  let position = map.start;
  const next = (depth: number): CheckedValue => {
    const value = checkedValue(bytes, position, depth);
    position = value.end;
    return value;
  };
  const body: Record<string, unknown> = {};
  for (let field = 0; field < map.count; field++) {
    const name = decode(next(1));
    if (typeof name !== "string") throw malformed("the name of a field is not text");
    if (name === "__proto__") throw malformed("it holds the name __proto__");
    const array = itemsAt(bytes, position, { short: 0x90, long: 0xdc });
    if (array === undefined) body[name] = decode(next(1));
    else {
      const items: unknown[] = body[name] = [];
      for (position = array.start; items.length < array.count; yield) {
        const oversized = skipped?.get(position);
        if (oversized !== undefined) {
          items.push(oversized.error);
          position = oversized.end;
          continue;
        }
        const item = next(2);
        if (item.bytes.length > smallItemSizeBytesMax) yield;
        items.push(decode(item));
      }
    }
    yield;
  }
  if (position < bytes.length) {
    throw malformed(`${bytes.length - position} bytes are left at its end`);
  }
  return body;
}

/** Reads the head of a map or an array, by the first tags of that type; undefined for another type. */
export function itemsAt(
  bytes: Uint8Array,
  position: number,
  tags: { readonly short: number; readonly long: number },
): Omit<Items, "depth"> | undefined {
  const tag = bytes[position];
  if ((tag & 0xf0) === tags.short) return { start: position + 1, count: tag & 0x0f };
  if ((tag & 0xfe) !== tags.long) return undefined;
  const lengthSize = tag & 1 ? 4 : 2;
  return { start: position + 1 + lengthSize, count: readLength(bytes, position + 1, lengthSize) };
}

const prototypeName = new TextEncoder().encode("__proto__");

/** Bytes after the first one, for 0xc0 to 0xdf. -1: the type is refused. -2: a length follows. */
export const fixedSizes: readonly number[] = [
  0, // nil
  -1, // never used
  0, // false
  0, // true
  ...[-2, -2, -2], // bytes after a length of 1, 2, 4
  ...[-1, -1, -1], // extension after a length
  ...[4, 8], // float
  ...[1, 2, 4, 8], // unsigned
  ...[1, 2, 4, 8], // signed
  ...[-1, -1, -1, -1, -1], // extension of fixed size
  ...[-2, -2, -2], // text after a length of 1, 2, 4
];

/** Returns the end of the value at `position`. */
function skipValue(bytes: Uint8Array, position: number, depth: number): number {
  if (depth > jsonDepthMax + 4) throw malformed(`it nests deeper than ${jsonDepthMax}`);
  if (position >= bytes.length) throw malformed("it is truncated");
  const tag = bytes[position];
  const next = position + 1;
  if (tag < 0x80 || tag >= 0xe0) return next;
  if (tag < 0x90) return skipMap(bytes, { start: next, count: tag & 0x0f, depth });
  if (tag < 0xa0) return skipMany(bytes, { start: next, count: tag & 0x0f, depth });
  if (tag < 0xc0) return skipText(bytes, next, tag & 0x1f);
  if (tag >= 0xdc) {
    const lengthSize = tag & 1 ? 4 : 2;
    const items = { start: next + lengthSize, count: readLength(bytes, next, lengthSize), depth };
    return tag >= 0xde ? skipMap(bytes, items) : skipMany(bytes, items);
  }
  const size = fixedSizes[tag - 0xc0];
  if (size === -1) throw malformed("it holds an extension type");
  if (size >= 0) return within(bytes, next + size);
  const isText = tag >= 0xd9;
  const lengthSize = 1 << (tag - (isText ? 0xd9 : 0xc4));
  const length = readLength(bytes, next, lengthSize);
  const start = next + lengthSize;
  return isText ? skipText(bytes, start, length) : within(bytes, start + length);
}

/** Refuses text that is not UTF-8: a decoder would replace parts of it, and change a key. */
function skipText(bytes: Uint8Array, start: number, length: number): number {
  const end = within(bytes, start + length);
  for (let position = start; position < end; position++) {
    if (bytes[position] < 0x80) continue;
    if (bytes[start] === 0xef && bytes[start + 1] === 0xbb && bytes[start + 2] === 0xbf) {
      markCount++;
    }
    if (isUtf8(bytes.subarray(position, end))) break;
    throw malformed("it holds text that is not UTF-8");
  }
  return end;
}

interface Items {
  readonly start: number;
  readonly count: number;
  readonly depth: number;
}

function skipMap(bytes: Uint8Array, items: Items): number {
  if (items.count * 2 > bytes.length - items.start) throw malformed("it is truncated");
  let position = items.start;
  for (let item = 0; item < items.count; item++) {
    position = skipValue(bytes, position, items.depth + 1);
    if (endsInPrototype(bytes, position)) throw malformed("it holds the name __proto__");
    position = skipValue(bytes, position, items.depth + 1);
  }
  return position;
}

/** Finds the name `__proto__`, which a decoder would rename. Its length stands before it. */
function endsInPrototype(bytes: Uint8Array, end: number): boolean {
  const start = end - prototypeName.length;
  if (start < 1 || (bytes[start - 1] !== 0xa9 && bytes[start - 1] !== 9)) return false;
  return prototypeName.every((byte, index) => bytes[start + index] === byte);
}

function skipMany(bytes: Uint8Array, items: Items): number {
  if (items.count > bytes.length - items.start) throw malformed("it is truncated");
  let position = items.start;
  for (let item = 0; item < items.count; item++) {
    position = skipValue(bytes, position, items.depth + 1);
  }
  return position;
}

/** Reads a big-endian length. @throws {RequestError} if the message ends first. */
export function readLength(bytes: Uint8Array, position: number, sizeBytes: number): number {
  within(bytes, position + sizeBytes);
  let length = 0;
  for (let index = 0; index < sizeBytes; index++) length = length * 256 + bytes[position + index];
  return length;
}

function within(bytes: Uint8Array, position: number): number {
  if (position > bytes.length) throw malformed("it is truncated");
  return position;
}

/** Returns the error for a body that is not valid MessagePack. */
export function malformed(reason: string): RequestError {
  return new RequestError("invalid_request", `Cannot read the MessagePack body: ${reason}`);
}
