/**
 * Reads a line of an export without changing a byte of the value.
 *
 * ```
 * {"key":"a","value":{"n":1.0},"contentType":"application/json","versionstamp":"…","expiresAt":null}
 * ```
 *
 * A JSON value keeps its exact text: parsing and printing it would turn `1.0` into `1` and lose digits. So
 * the text is cut out of the line, and sent as base64 like all values.
 *
 * An entry that expires keeps its remaining time: `expiresAt` becomes a `ttl`. A line may also have a `ttl`
 * itself. An expired entry is skipped.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import {
  ignoring,
  isRecord,
  jsonName,
  JsonScanner,
  jsonSpaceEnd,
  jsonStringEnd,
  parseUserJson,
} from "../../../storage/env/mod.ts";
import { streamedWarningOf } from "../../formats/entries.ts";
import { durationText, parseDurationMs, parseTime } from "../../formats/times.ts";
import { RequestError } from "../../formats/errors.ts";
import { v8OfJson, valueForm } from "../../node/values.ts";
import { checkJson } from "../../formats/entries.ts";

/** Marks an old value that a server stores only with `Prefer: verbatim`. A symbol is not serialized. */
export const verbatim: unique symbol = Symbol("verbatim");

/** The operation of a line. */
export interface ImportOperation {
  readonly op: "set";
  readonly key?: string;
  readonly keyBase64?: string;
  readonly valueBase64: string;
  readonly contentType: string;
  readonly ttl?: string;
  readonly lease?: string;
  readonly [verbatim]?: true;
}

const exportedTail = /^,"contentType":".*","versionstamp":"/;
export const entryFields: ReadonlySet<string> = new Set([
  "key",
  "keyBase64",
  "value",
  "valueBase64",
  "contentType",
  "versionstamp",
  "expiresAt",
  "ttl",
]);

/**
 * Returns the operation of a line, or `undefined` for an expired entry.
 *
 * @param nowMicros Microseconds since the Unix epoch.
 * @throws {TypeError} for a wrong line, with the reason.
 */
export function readImportLine(line: string, nowMicros: number): ImportOperation | undefined {
  const { operation, isExpired } = readExportedEntry(line, nowMicros);
  return isExpired ? undefined : operation;
}

/** An entry in the export format. */
export interface ExportedEntry {
  readonly operation: ImportOperation;
  readonly isExpired: boolean;
  /** Whether `valueBase64` was copied from the line without validation. */
  readonly hasGivenBase64: boolean;
  /** Set if the `ttl` of the operation was derived from a time. */
  readonly expiresAtMs?: number;
}

/** Like `readImportLine`, but also describes the expiry. @param options.ignored Further fields to allow. */
export function readExportedEntry(
  line: string,
  nowMicros: number,
  options?: { readonly ignored: readonly string[] },
): ExportedEntry {
  const fields = parseObject(line);
  for (const name of Object.keys(fields)) {
    if (name === "warning" && streamedWarningOf(line) !== undefined) continue;
    if (options?.ignored.includes(name)) continue;
    if (!entryFields.has(name)) throw new TypeError(`unknown field ${JSON.stringify(name)}`);
  }
  const { key, keyBase64 } = fields;
  if (typeof (key ?? keyBase64) !== "string" || (key !== undefined && keyBase64 !== undefined)) {
    throw new TypeError("exactly one of key and keyBase64 is required, as a string");
  }
  const value = readValue(line, fields);
  const ttl = readTtl(fields, nowMicros);
  const isExpired = ttl === "over";
  const named = key === undefined ? { keyBase64: String(keyBase64) } : { key: String(key) };
  return {
    operation: {
      op: "set",
      ...named,
      ...value,
      ...(ttl === undefined || isExpired ? {} : { ttl }),
    },
    isExpired,
    hasGivenBase64: fields.valueBase64 !== undefined,
    expiresAtMs: typeof fields.expiresAt === "string"
      ? Number(parseTime(fields.expiresAt)) / 1_000
      : undefined,
  };
}

function readValue(
  line: string,
  fields: Readonly<Record<string, unknown>>,
): Pick<ImportOperation, "valueBase64" | "contentType"> {
  const { value, valueBase64, contentType } = fields;
  if ((value === undefined) === (valueBase64 === undefined)) {
    throw new TypeError("exactly one of value and valueBase64 is required");
  }
  if (contentType !== undefined && typeof contentType !== "string") {
    throw new TypeError("contentType must be a string");
  }
  if (valueBase64 !== undefined) {
    if (typeof valueBase64 !== "string") throw new TypeError("valueBase64 must be a string");
    return { valueBase64, contentType: contentType ?? "application/octet-stream" };
  }
  const type = contentType ?? (typeof value === "string" ? "text/plain" : "application/json");
  const bytes = valueForm(type) === "v8"
    ? v8Bytes(value)
    : Buffer.from(valueText(line, value, type));
  return { valueBase64: bytes.toBase64(), contentType: type };
}

/** Returns the remaining time as a duration, `over` for an expired entry, `undefined` without expiry. */
function readTtl(
  fields: Readonly<Record<string, unknown>>,
  nowMicros: number,
): string | undefined {
  const { expiresAt, ttl } = fields;
  if (ttl !== undefined) {
    if (expiresAt !== undefined && expiresAt !== null) {
      throw new TypeError("expiresAt and ttl are mutually exclusive");
    }
    if (typeof ttl !== "string" || parseDurationMs(ttl) === undefined) {
      throw new TypeError("ttl must be a duration such as 30s");
    }
    return ttl;
  }
  if (expiresAt === undefined || expiresAt === null) return undefined;
  const expiryMicros = typeof expiresAt === "string" ? parseTime(expiresAt) : undefined;
  if (expiryMicros === undefined) {
    throw new TypeError("expiresAt must be a time such as 2026-11-23T08:00:00Z");
  }
  if (expiryMicros <= nowMicros) return "over";
  // Rounded up: a value may live a moment too long, but never too short.
  return remainingTtl((expiryMicros - nowMicros) / 1_000);
}

function parseObject(line: string): Record<string, unknown> {
  const parsed = ignoring(Error, () => parseUserJson(line));
  if (parsed === undefined) throw new TypeError("the line is not JSON");
  if (!isRecord(parsed)) throw new TypeError("the line is not a JSON object");
  return parsed;
}

/** Returns a value of Deno KV that a list has shown as JSON. An export has the bytes. */
function v8Bytes(value: unknown): Uint8Array {
  try {
    checkJson(value, "value", 0);
  } catch (error) {
    throw error instanceof RequestError ? new TypeError(error.message) : error;
  }
  return v8OfJson(value);
}

function valueText(line: string, value: unknown, contentType: string): string {
  const form = valueForm(contentType);
  if (form === "json") return rawField(line, "value") ?? JSON.stringify(value);
  if (form === "bytes") throw new TypeError(`content type ${contentType} requires valueBase64`);
  if (typeof value !== "string") throw new TypeError("value must be a string");
  if (!value.isWellFormed()) throw new TypeError("value contains an unpaired surrogate");
  return value;
}

/**
 * Returns the exact text of a field in a JSON object. Of a repeated name the last one counts, as with
 * `JSON.parse`.
 *
 * @param json A valid JSON object.
 */
export function rawField(json: string, name: string): string | undefined {
  const scanner = new JsonScanner();
  let found: string | undefined;
  let nameStart = json.indexOf("{") + 1;
  for (;;) {
    nameStart = json.indexOf('"', nameStart);
    if (nameStart < 0) return found;
    const nameEnd = jsonStringEnd(json, nameStart);
    const valueStart = json.indexOf(":", nameEnd) + 1;
    const valueEnd = jsonSpaceEnd(json, scanner.scan(json, jsonSpaceEnd(json, valueStart)));
    if (jsonName(json.slice(nameStart, nameEnd)) === name) {
      found = json.slice(valueStart, valueEnd);
      // The server adds no spaces to an entry, so any around its value are stored bytes.
      const trimmed = found.trim();
      if (trimmed !== found && !exportedTail.test(json.slice(valueEnd))) found = trimmed;
    }
    nameStart = valueEnd + 1;
  }
}

/** Rounds up. A duration of many days needs no milliseconds. */
export function remainingTtl(leftMs: number): string {
  return durationText(
    leftMs <= 999_999_999 ? Math.ceil(leftMs) : Math.ceil(leftMs / 1_000) * 1_000,
  );
}
