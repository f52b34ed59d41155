/**
 * Values that are JSON numbers. They are read and written as text, whose rounding the language fixes.
 *
 * @module
 */
import { ByteWriter, latin1Bytes, latin1Decode, tryParseJson } from "../../../storage/env/mod.ts";
import {
  contentTypeJson,
  encodeHead,
  type EnvelopeHead,
  valueBodyStart,
  valueContentType,
} from "./value.ts";
import { decimalLengthMax } from "./decimal.ts";

/** Longer text is not parsed: no number needs as many digits. */
const numberTextLengthMax = 1_024;

/** Tells whether a content type is that of JSON. */
export function isJson(contentType: string): boolean {
  return contentType === contentTypeJson ||
    contentType.split(";", 1)[0].trim().toLowerCase() === contentTypeJson;
}

/** Returns the number in an envelope; undefined if its value is no finite JSON number. */
export function numberOf(envelope: Uint8Array): number | undefined {
  const bodyStart = valueBodyStart(envelope, 0, envelope.length);
  if (envelope.length - bodyStart > numberTextLengthMax) return undefined;
  if (!isJson(valueContentType(envelope, 0, envelope.length))) return undefined;
  const found = tryParseJson(latin1Decode(envelope, bodyStart, envelope.length));
  return typeof found === "number" && Number.isFinite(found) ? found : undefined;
}

/** Returns the trimmed text of a value that is short enough to be a number. It is not validated. */
export function numberTextIn(body: Uint8Array): string | undefined {
  return body.length > decimalLengthMax ? undefined : latin1Decode(body, 0, body.length).trim();
}

/** A JSON number: a double if that prints with the same digits, and otherwise its text. */
export type ExactNumber = number | string;

/** Returns the representation of a JSON number. */
export function exactNumberOf(text: string): ExactNumber {
  return String(Number(text)) === text ? Number(text) : text;
}

/** Returns the envelope of a finite number. */
export function numberEnvelope(number: ExactNumber, head: EnvelopeHead): Uint8Array {
  const out = new ByteWriter(64);
  encodeHead(out, head);
  out.bytes(latin1Bytes(String(number)));
  return out.copy();
}

/** Returns the finite number that is next to a sum. */
export function finite(sum: number): number {
  return Math.max(-Number.MAX_VALUE, Math.min(sum, Number.MAX_VALUE));
}
