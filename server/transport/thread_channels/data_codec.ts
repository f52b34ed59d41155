/**
 * Plain data as bytes, for ports. Both sides run the same program, so the format may change at any time.
 *
 * `node:v8` took 13 µs to write and read one small object, more than a whole put may. Here it only writes what is
 * rare: maps, big integers, wide characters.
 *
 * @module
 */
import { deserialize, serialize } from "node:v8";
import type { ByteReader, ByteWriter } from "../../../storage/env/mod.ts";

/** Values of one byte: their place is their tag. A word that is missing here only costs time. */
const constants: readonly unknown[] = [
  ...[undefined, null, false, true, ""],
  ...("kind op key value bytes contentType ttlMicros condition version versions expiresAt " +
    "hasConflicts put delete transaction checks mutations reads get set add operand absent " +
    "exists outcome committed deletedCount numbers result read write id fingerprint entries " +
    "start end deadlineMs writer label request freshness snapshot at limit reverse keysOnly " +
    "field field_add digits windowMicros merge patch isReturned " +
    "sizeBytesMax hasMore previous where application/json application/octet-stream text/plain")
    .split(" "),
];
const tagsOfWords = new Map(constants.map((word, tag) => [word, tag]));
const wordLengthMax = 24;

const integerTag = 249;
const floatTag = 250;
const latin1Tag = 251;
const bytesTag = 252;
const arrayTag = 253;
const objectTag = 254;
const rareTag = 255;

const float = new Float64Array(1);
const floatHalves = new Uint32Array(float.buffer);
const wide = /[\u0100-\uffff]/;

/** Writes what `structuredClone` takes, but for cycles and shared memory. */
export function writeData(out: ByteWriter, data: unknown): void {
  if (typeof data === "string") return writeText(out, data);
  if (typeof data === "number") return writeNumber(out, data);
  if (data === undefined) return out.u8(0);
  if (data === null || typeof data === "boolean") return out.u8(constants.indexOf(data));
  if (data instanceof Uint8Array) {
    out.u8(bytesTag);
    out.bytesPrefixed(data);
  } else if (Array.isArray(data)) {
    out.u8(arrayTag);
    out.varint(data.length);
    for (const item of data) writeData(out, item);
  } else if (Object.getPrototypeOf(data) === Object.prototype) {
    out.u8(objectTag);
    for (const name in data) {
      writeText(out, name);
      writeData(out, (data as Record<string, unknown>)[name]);
    }
    out.u8(0);
  } else writeRare(out, data);
}

/** Reads what `writeData` wrote. Bytes are views of the reader's. */
export function readData<Data>(reader: ByteReader): Data {
  return readAny(reader) as Data;
}

function writeText(out: ByteWriter, text: string): void {
  const tag = text.length <= wordLengthMax ? tagsOfWords.get(text) : undefined;
  if (tag !== undefined) return out.u8(tag);
  if (wide.test(text)) return writeRare(out, text);
  out.u8(latin1Tag);
  out.latin1Prefixed(text);
}

function writeNumber(out: ByteWriter, number: number): void {
  if (Object.is(number & 0x3fffffff, number)) {
    out.u8(integerTag);
    return out.varint(number);
  }
  float[0] = number;
  out.u8(floatTag);
  out.u32(floatHalves[0]);
  out.u32(floatHalves[1]);
}

function writeRare(out: ByteWriter, data: unknown): void {
  out.u8(rareTag);
  out.bytesPrefixed(serialize(data));
}

function readAny(reader: ByteReader): unknown {
  const tag = reader.u8();
  switch (tag) {
    case integerTag:
      return reader.varint();
    case floatTag:
      floatHalves[0] = reader.u32();
      floatHalves[1] = reader.u32();
      return float[0];
    case latin1Tag:
      return reader.latin1Prefixed();
    case bytesTag:
      return reader.bytesPrefixed();
    case arrayTag: {
      const items = [];
      for (let count = reader.varint(); count > 0; count--) items.push(readAny(reader));
      return items;
    }
    case objectTag:
      return readObject(reader);
    case rareTag:
      return deserialize(reader.bytesPrefixed());
    default:
      return constants[tag];
  }
}

function readObject(reader: ByteReader): object {
  let object: Record<string, unknown> = {};
  for (let name; (name = readAny(reader) as string | undefined) !== undefined;) {
    // A client may have chosen the name. Assigned, this one would set the prototype.
    if (name === "__proto__") object = { ...object, [name]: readAny(reader) };
    else object[name] = readAny(reader);
  }
  return object;
}
