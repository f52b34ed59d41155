/**
 * Bounds the work of decoding a message. Decoding blocks the thread, and its cost follows the number of fields and
 * nested messages rather than their size.
 *
 * @module
 */
import type { DescMessage } from "npm:@bufbuild/protobuf@2.17.0";
import { BinaryReader, WireType } from "npm:@bufbuild/protobuf@2.17.0/wire";

/** The largest transaction that is valid has about 2,000 messages and 16,000 fields. */
const messageCountMax = 4_096;
const fieldCountMax = 32_768;
/** A smaller message cannot reach either bound. */
const uncheckedSizeBytesMax = 4_096;

const [quote, backslash, brace, bracket, comma] = new TextEncoder().encode('"\\{[,');

interface Counts {
  messageCount: number;
  fieldCount: number;
}

/** Tells whether a message has too many parts to decode. @throws if its protobuf is malformed. */
export function isTooComplex(schema: DescMessage, bytes: Uint8Array, isJson: boolean): boolean {
  if (bytes.length <= uncheckedSizeBytesMax) return false;
  const counts = { messageCount: 0, fieldCount: 0 };
  if (isJson) countJson(bytes, counts);
  else countProtobuf(schema, bytes, counts);
  return isExceeded(counts);
}

function isExceeded({ messageCount, fieldCount }: Counts): boolean {
  return messageCount > messageCountMax || fieldCount > fieldCountMax;
}

function countProtobuf(schema: DescMessage, bytes: Uint8Array, counts: Counts): void {
  const reader = new BinaryReader(bytes);
  while (reader.pos < reader.len && !isExceeded(counts)) {
    const [number, type] = reader.tag();
    if (type === WireType.StartGroup) throw new SyntaxError("groups are not supported");
    const nested = schema.fields.find((field) => field.number === number)?.message;
    counts.fieldCount++;
    if (nested === undefined) {
      reader.skip(type, number);
    } else {
      counts.messageCount++;
      countProtobuf(nested, reader.bytes(), counts);
    }
  }
}

function countJson(bytes: Uint8Array, counts: Counts): void {
  let isInString = false;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at];
    if (byte === quote) isInString = !isInString;
    else if (isInString) at += Number(byte === backslash);
    else if (byte === brace) counts.messageCount++;
    else if (byte === comma || byte === bracket) counts.fieldCount++;
  }
}
