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
 * ```
 *
 * Only what JSON says without loss is read: no `undefined`, bigint, `Date`, hole or -0, and no object that occurs
 * twice. So time and memory grow with the number of bytes only, whatever lengths they claim. `node:v8` is not used:
 * it builds all that the bytes ask for, and writes a form that older programs cannot read.
 *
 * Source: V8, `src/objects/value-serializer.cc`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../../storage/env/mod.ts";

/** Deepest nesting of JSON. */
export const jsonDepthMax = 64;

const formStart = 0xff;
/** Versions of the form that agree on the tags above. */
const versionMin = 13;
const versionMax = 16;
/** Node 20 reads no later one. */
const versionWritten = 15;
const doubleSizeBytes = 8;
/** Made once: a list may have thousands of values that are no JSON, and an error takes long to make. */
const noJson = new MalformedBytesError("It is no value that JSON can express");

/** Returns a value of V8 as JSON on one line; undefined if JSON would change it, or if the bytes are no value. */
export function jsonOfV8(bytes: Uint8Array): string | undefined {
  const reader = new ByteReader(bytes);
  try {
    expect(reader.u8() === formStart);
    const version = reader.varint();
    expect(version >= versionMin && version <= versionMax);
    const json = readItem(reader, readTag(reader), 0);
    reader.expectEnd();
    return json;
  } catch (error) {
    if (error instanceof MalformedBytesError) return undefined;
    throw error;
  }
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

function readTag(reader: ByteReader): string {
  let tag = reader.u8();
  while (tag === 0) tag = reader.u8();
  return String.fromCharCode(tag);
}

function readItem(reader: ByteReader, tag: string, depth: number): string {
  expect(depth <= jsonDepthMax);
  switch (tag) {
    case "0":
      return "null";
    case "T":
      return "true";
    case "F":
      return "false";
    case "o":
      return readObject(reader, depth + 1);
    case "A":
    case "a":
      return readArray(reader, tag === "a", depth + 1);
    default:
      return JSON.stringify(readPlain(reader, tag));
  }
}

function readObject(reader: ByteReader, depth: number): string {
  const fields: string[] = [];
  for (let tag = readTag(reader); tag !== "{"; tag = readTag(reader)) {
    const name = JSON.stringify(String(readPlain(reader, tag)));
    fields.push(`${name}:${readItem(reader, readTag(reader), depth)}`);
  }
  expect(reader.varint() === fields.length);
  return `{${fields.join(",")}}`;
}

/** @param hasIndexes Set for an array that may have holes. One that had some once is written so too. */
function readArray(reader: ByteReader, hasIndexes: boolean, depth: number): string {
  const length = reader.varint();
  const items: string[] = [];
  while (items.length < length) {
    if (hasIndexes) expect(readPlain(reader, readTag(reader)) === items.length);
    items.push(readItem(reader, readTag(reader), depth));
  }
  expect(readTag(reader) === (hasIndexes ? "@" : "$"));
  expect(reader.varint() === (hasIndexes ? length : 0) && reader.varint() === length);
  return `[${items.join(",")}]`;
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
      const number = Buffer.from(reader.bytes(doubleSizeBytes)).readDoubleLE();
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
    const isWide = /[\u0100-\uffff]/.test(value);
    out.latin1(isWide ? "c" : '"');
    out.bytesPrefixed(Buffer.from(value, isWide ? "utf16le" : "latin1"));
  } else if (typeof value === "number") {
    const bytes = Buffer.alloc(doubleSizeBytes);
    // JSON has no -0.
    bytes.writeDoubleLE(value === 0 ? 0 : value);
    out.latin1("N");
    out.bytes(bytes);
  } else if (Array.isArray(value)) {
    out.latin1("A");
    out.varint(value.length);
    for (const item of value) writeItem(out, item);
    out.latin1("$");
    out.varint(0);
    out.varint(value.length);
  } else if (typeof value === "object" && value !== null) {
    const fields = Object.entries(value);
    out.latin1("o");
    for (const field of fields) for (const part of field) writeItem(out, part);
    out.latin1("{");
    out.varint(fields.length);
  } else {
    out.latin1(value === null ? "0" : value ? "T" : "F");
  }
}
