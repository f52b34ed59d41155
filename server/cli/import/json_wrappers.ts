/**
 * Converts the typed JSON of `mongoexport` to plain JSON. Numbers keep their digits.
 *
 * @module
 */
import { isRawNumber } from "../../formats/exact_json.ts";
import {
  hasSortPrefix,
  parseTimestamp,
  sortableText,
  sortPrefixNote,
  type Timestamp,
  timestampOfMs,
} from "./timestamps.ts";

export type Fields = Readonly<Record<string, unknown>>;

export const jsonNumber: RegExp = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d+)?$/;
/** A quote inside a string is escaped, so this matches only real objects. */
const mongoWrapper =
  /\{"\$(?:(?:oid|uuid)":("[^"\\]*")|date":(?:("(?:[^"\\]|\\.)*")|\{"\$number(?:Int|Long|Double)":"?([-+.\deE]+)"?\}|([-+.\deE]+))|number(?:Int|Long|Double|Decimal)":"([^"\\]*)")\}/g;
/** A BSON date counts milliseconds. */
const dateDigitCount = 3;
const sortableDate = /^"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z"$/;

export function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value) &&
    !isRawNumber(value);
}

/** Unwraps the IDs, numbers and dates in compact JSON. Other types have no plain form, and stay. */
export function unwrapMongo(json: string, note?: (text: string) => void): string {
  if (!json.includes('{"$')) return json;
  return json.replace(
    mongoWrapper,
    (whole, id?: string, date?: string, longMs?: string, ms?: string, number?: string) => {
      if (number !== undefined) return jsonNumber.test(number) ? number : `"${number}"`;
      if (id !== undefined) return id;
      if (date !== undefined && sortableDate.test(date)) return date;
      const timestamp = date === undefined
        ? parseMs(longMs ?? ms ?? "")
        : parseTimestamp(JSON.parse(date));
      if (timestamp === undefined) {
        note?.("invalid MongoDB dates that were kept as written, and will not sort by time");
        return date ?? whole;
      }
      if (/[1-9]/.test(timestamp.fraction.slice(dateDigitCount))) {
        note?.("MongoDB dates truncated to milliseconds");
      }
      const text = sortableText(timestamp, dateDigitCount);
      if (hasSortPrefix(text)) note?.(sortPrefixNote);
      return `"${text}"`;
    },
  );
}

function parseMs(text: string): Timestamp | undefined {
  if (/^-?\d{1,19}$/.test(text)) return timestampOfMs(BigInt(text));
  const ms = Math.floor(Number(text));
  return Number.isFinite(ms) ? timestampOfMs(BigInt(ms)) : undefined;
}
