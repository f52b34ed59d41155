/**
 * Values of Deno KV as JSON, and JSON as such values.
 *
 * ```
 * value    u8 255 | varint version of the form | item
 * item     u8 tag, after any number of zeros | what the tag needs
 *   "0" "T" "F"   null, true, false
 *   "I" "U" "N"   varint, zigzag; varint; a double, little-endian
 *   '"' "c"       varint size | text in Latin-1; in UTF-16, little-endian
 *   "o"           name and item for each field | "{" | varint number of fields
 *   "A"           varint length | items | "$" | varint 0 | varint length
 *   "a"           varint length | index and item for each | "@" | varint length | varint length
 * only for fields:
 *   "_" "-"       undefined, a hole                                    as null
 *   "D"           a `Date`: a double                                   as text of RFC 3339
 *   "Z"           a bigint: varint twice its size, and sign | bytes    as a number, or as text beyond 2^53
 *   "'" ";"       a `Set`, a `Map`: items | "," or ":" | varint count  as an array; as {}
 *   "B" "V" "\\"  bytes, a view of them, bytes of Node; "R" a pattern  as {}
 *   "^"           varint number of an earlier object                   as that `Date`; else as {}
 * ```
 *
 * A value is shown as JSON only if that loses nothing: no `undefined`, bigint, `Date`, hole or -0, and no object that
 * occurs twice. Its fields are read more freely. Entries of indexes rest on that: never change it.
 *
 * Time and memory grow with the number of bytes only, whatever lengths they claim. `node:v8` is not used:
 * it builds all that the bytes ask for, and writes a form that older programs cannot read.
 *
 * Source: V8, `src/objects/value-serializer.cc`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import {
  ByteReader,
  ByteWriter,
  ignoring,
  MalformedBytesError,
  type Steps,
} from "../../../storage/env/definitions.ts";

/** Deepest nesting of JSON. */
export const jsonDepthMax = 64;

const formStart = 0xff;
/** Versions of the form that agree on the tags above. */
const versionMin = 13;
const versionMax = 16;
/** Node 26 reads no later one. */
const versionWritten = 15;
const doubleSizeBytes = 8;
const double = new DataView(new ArrayBuffer(doubleSizeBytes));
const shortTextLengthMax = 10;
/** Array elements are joined in groups, so that their many small strings do not survive a garbage collection. */
const joinedCountMax = 256;
/** Each character of Latin-1 as it stands in a JSON string. */
const escapes = Array.from(
  { length: 256 },
  (_, code) => JSON.stringify(String.fromCharCode(code)).slice(1, -1),
);
/** A longer bigint is absent: its digits would take long. */
const bigintSizeBytesMax = 64;
/** Made once: a list may have thousands of values that are no JSON, and an error takes long to make. */
const noJson = new MalformedBytesError("The value cannot be represented as JSON");

/** Returns a value of V8 as JSON on one line; undefined if JSON would change it, or if the bytes are no value. */
export function jsonOfV8(bytes: Uint8Array): string | undefined {
  return readValue(new ValueReader(bytes));
}

/** Returns a value of V8 as JSON for its fields, also if that is not exact; undefined if the bytes are no value. */
export function fieldsOfV8(bytes: Uint8Array): string | undefined {
  const reader = new ValueReader(bytes);
  reader.objects = [];
  return readValue(reader);
}

/** As `fieldsOfV8`, in steps. A `Set` or a `Map` is read in one step. */
export function* fieldsOfV8InSteps(
  bytes: Uint8Array,
  stepSizeBytes = 65_536,
): Steps<string | undefined> {
  if (bytes.length <= 2 * stepSizeBytes) return fieldsOfV8(bytes);
  const reader = new ValueReader(bytes);
  reader.objects = [];
  try {
    readHeader(reader);
    const tag = readTag(reader);
    const json = isContainer(tag)
      ? yield* readContainer({ reader, stepSizeBytes, stepStart: 0 }, tag, 0)
      : readItem(reader, tag, 0);
    reader.expectEnd();
    return json;
  } catch (error) {
    if (error instanceof MalformedBytesError) return undefined;
    throw error;
  }
}

class ValueReader extends ByteReader {
  version = 0;
  /** The JSON for a second occurrence of each object so far. Undefined if only exact JSON is wanted. */
  objects: string[] | undefined;
}

function readValue(reader: ValueReader): string | undefined {
  return ignoring(MalformedBytesError, () => {
    readHeader(reader);
    const json = readItem(reader, readTag(reader), 0);
    reader.expectEnd();
    return json;
  });
}

/** Returns a value as V8 reads it. @param value One that JSON can express, at most `jsonDepthMax` deep. */
export function v8OfJson(value: unknown): Uint8Array {
  const out = new ByteWriter();
  out.u8(formStart);
  out.varint(versionWritten);
  writeItem(out, value);
  return out.copy();
}

function expect(isSo: boolean): void {
  if (!isSo) throw noJson;
}

function readHeader(reader: ValueReader): void {
  expect(reader.u8() === formStart);
  reader.version = reader.varint();
  expect(reader.version >= versionMin && reader.version <= versionMax);
}

function readTag(reader: ByteReader): string {
  let tag = reader.u8();
  while (tag === 0) tag = reader.u8();
  return String.fromCharCode(tag);
}

function readItem(reader: ValueReader, tag: string, depth: number): string {
  expect(depth <= jsonDepthMax);
  switch (tag) {
    case "0":
      return "null";
    case "T":
      return "true";
    case "F":
      return "false";
    case '"':
      return readQuoted(reader);
    case "I":
      return String(readPlain(reader, tag));
    case "o":
      return readObject(reader, depth + 1);
    case "A":
    case "a":
      return readArray(reader, tag === "a", depth + 1);
    default:
      return readInexact(reader, tag, depth) ?? JSON.stringify(readPlain(reader, tag));
  }
}

/** Reads an item that JSON may change; undefined for another one, or if only exact JSON is wanted. */
function readInexact(reader: ValueReader, tag: string, depth: number): string | undefined {
  const { objects } = reader;
  if (objects === undefined) return undefined;
  const object = (json = "{}") => objects[objects.push(json) - 1];
  switch (tag) {
    case "_":
    case "-":
      return "null";
    case "N":
      return JSON.stringify(readDouble(reader));
    case "c":
      return JSON.stringify(Buffer.from(reader.bytesPrefixed()).toString("utf16le").toWellFormed());
    case "Z":
      return readBigint(reader);
    case "D":
      return object(JSON.stringify(new Date(readDouble(reader))));
    case "^": {
      const json = objects[reader.varint()] ?? "null";
      // Two views may share their bytes.
      return readView(reader) ? object() : json;
    }
    case "'":
    case ";": {
      object();
      const items: string[] = [];
      const end = tag === "'" ? "," : ":";
      for (let next = readTag(reader); next !== end; next = readTag(reader)) {
        items.push(readItem(reader, next, depth + 1));
      }
      expect(reader.varint() === items.length);
      return tag === "'" ? `[${items.join(",")}]` : "{}";
    }
    case "R":
      readPlain(reader, readTag(reader));
      reader.varint();
      return object();
    case "\\":
      reader.varint();
      reader.bytesPrefixed();
      return object();
    case "B":
      reader.bytesPrefixed();
      object();
      return readView(reader) ? object() : "{}";
    default:
      return undefined;
  }
}

/** Passes the view that may follow bytes. Returns false if there is none. */
function readView(reader: ValueReader): boolean {
  const { position } = reader;
  if (reader.remaining === 0 || readTag(reader) !== "V") {
    reader.position = position;
    return false;
  }
  // Its kind, offset, length and flags.
  for (let count = reader.version > versionMin ? 4 : 3; count > 0; count--) reader.varint();
  return true;
}

function readBigint(reader: ByteReader): string {
  const head = reader.varint();
  const bytes = reader.bytes(Math.floor(head / 2));
  if (bytes.length > bigintSizeBytesMax) return "null";
  const digits = `${head % 2 === 1 ? "-" : ""}${BigInt(`0x0${bytes.toReversed().toHex()}`)}`;
  return Number.isSafeInteger(Number(digits)) ? digits : `"${digits}"`;
}

function readDouble(reader: ByteReader): number {
  for (let at = 0; at < doubleSizeBytes; at++) double.setUint8(at, reader.u8());
  return double.getFloat64(0, true);
}

function readObject(reader: ValueReader, depth: number): string {
  reader.objects?.push("{}");
  let json = "{";
  let count = 0;
  for (let tag = readTag(reader); tag !== "{"; tag = readTag(reader)) {
    const name = readName(reader, tag);
    json += `${count++ > 0 ? "," : ""}${name}:${readItem(reader, readTag(reader), depth)}`;
  }
  expect(reader.varint() === count);
  return `${json}}`;
}

/** Reads Latin-1 text as JSON. For short text, a loop is several times faster than two calls into the runtime. */
function readQuoted(reader: ByteReader): string {
  const length = reader.varint();
  if (length > shortTextLengthMax) return JSON.stringify(reader.latin1(length));
  let json = '"';
  for (let at = 0; at < length; at++) json += escapes[reader.u8()];
  return `${json}"`;
}

/** @param hasIndexes Set for an array that may have holes. One that had some once is written so too. */
function readArray(reader: ValueReader, hasIndexes: boolean, depth: number): string {
  reader.objects?.push("{}");
  const length = reader.varint();
  let json = "[";
  let items: string[] = [];
  for (let at = 0; at < length; at++) {
    if (items.length === joinedCountMax) {
      json += `${items.join(",")},`;
      items = [];
    }
    if (hasIndexes) expect(readPlain(reader, readTag(reader)) === at);
    items.push(readItem(reader, readTag(reader), depth));
  }
  readArrayEnd(reader, hasIndexes, length);
  return `${json}${items.join(",")}]`;
}

function readArrayEnd(reader: ByteReader, hasIndexes: boolean, length: number): void {
  expect(readTag(reader) === (hasIndexes ? "@" : "$"));
  expect(reader.varint() === (hasIndexes ? length : 0) && reader.varint() === length);
}

function readName(reader: ByteReader, tag: string): string {
  return tag === '"' ? readQuoted(reader) : JSON.stringify(String(readPlain(reader, tag)));
}

function isContainer(tag: string): boolean {
  return tag === "o" || tag === "A" || tag === "a";
}

/** As `readObject` and `readArray`, which remain because a generator would slow down small values. */
function* readContainer(
  state: { readonly reader: ValueReader; readonly stepSizeBytes: number; stepStart: number },
  kind: string,
  depth: number,
): Steps<string> {
  const { reader } = state;
  expect(depth <= jsonDepthMax);
  reader.objects?.push("{}");
  const length = kind === "o" ? Infinity : reader.varint();
  let json = "";
  let items: string[] = [];
  for (let count = 0; count < length; count++) {
    let name = "";
    if (kind === "a") expect(readPlain(reader, readTag(reader)) === count);
    if (kind === "o") {
      const nameTag = readTag(reader);
      if (nameTag === "{") {
        expect(reader.varint() === count);
        return `{${json}${items.join(",")}}`;
      }
      name = `${readName(reader, nameTag)}:`;
    }
    if (items.length === joinedCountMax) {
      json += `${items.join(",")},`;
      items = [];
    }
    const tag = readTag(reader);
    const item = isContainer(tag)
      ? yield* readContainer(state, tag, depth + 1)
      : readItem(reader, tag, depth + 1);
    items.push(name + item);
    if (reader.position - state.stepStart < state.stepSizeBytes) continue;
    state.stepStart = reader.position;
    yield;
  }
  readArrayEnd(reader, kind === "a", length);
  return `[${json}${items.join(",")}]`;
}

/** Reads a number or a text. */
function readPlain(reader: ByteReader, tag: string): number | string {
  switch (tag) {
    case "I":
    case "U": {
      const bits = reader.varint();
      expect(bits < 2 ** 32);
      return tag === "U" ? bits : (bits >>> 1) ^ -(bits & 1);
    }
    case "N": {
      const number = readDouble(reader);
      expect(Number.isFinite(number) && !Object.is(number, -0));
      return number;
    }
    case '"':
      return reader.latin1Prefixed();
    case "c": {
      const bytes = reader.bytesPrefixed();
      const text = Buffer.from(bytes).toString("utf16le");
      expect(bytes.length % 2 === 0 && text.isWellFormed());
      return text;
    }
    default:
      throw noJson;
  }
}

function writeItem(out: ByteWriter, value: unknown): void {
  if (typeof value === "string") {
    writeText(out, value);
  } else if (typeof value === "number") {
    // JSON has no -0.
    double.setFloat64(0, value === 0 ? 0 : value, true);
    out.latin1("N");
    for (let at = 0; at < doubleSizeBytes; at++) out.u8(double.getUint8(at));
  } else if (Array.isArray(value)) {
    out.latin1("A");
    out.varint(value.length);
    for (let at = 0; at < value.length; at++) writeItem(out, value[at]);
    out.latin1("$");
    out.varint(0);
    out.varint(value.length);
  } else if (typeof value === "object" && value !== null) {
    let count = 0;
    out.latin1("o");
    for (const name in value) {
      count++;
      writeText(out, name);
      writeItem(out, (value as Record<string, unknown>)[name]);
    }
    out.latin1("{");
    out.varint(count);
  } else {
    out.latin1(value === null ? "0" : value ? "T" : "F");
  }
}

function writeText(out: ByteWriter, text: string): void {
  let isWide = false;
  if (text.length > shortTextLengthMax) isWide = /[\u0100-\uffff]/.test(text);
  else for (let at = 0; at < text.length; at++) isWide ||= text.charCodeAt(at) > 0xff;
  out.latin1(isWide ? "c" : '"');
  if (isWide) out.bytesPrefixed(Buffer.from(text, "utf16le"));
  else out.latin1Prefixed(text);
}
