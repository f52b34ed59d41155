/**
 * Values that are JSON numbers. They are read and written as text, whose rounding the language fixes.
 *
 * @module
 */
import { ByteWriter, latin1Bytes, latin1Decode } from "../../../storage/env/mod.ts";
import {
  contentTypeJson,
  encodeHead,
  type EnvelopeHead,
  valueBodyStart,
  valueContentType,
} from "./value.ts";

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
  try {
    const found: unknown = JSON.parse(latin1Decode(envelope, bodyStart, envelope.length));
    return typeof found === "number" && Number.isFinite(found) ? found : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** Returns the envelope of a finite number. */
export function numberEnvelope(number: number, head: EnvelopeHead): Uint8Array {
  const out = new ByteWriter(64);
  encodeHead(out, head);
  out.bytes(latin1Bytes(JSON.stringify(number)));
  return out.copy();
}

/** Returns the finite number that is next to a sum. */
export function finite(sum: number): number {
  return Math.max(-Number.MAX_VALUE, Math.min(sum, Number.MAX_VALUE));
}
