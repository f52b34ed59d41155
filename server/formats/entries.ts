/**
 * Values and entries between the wire and the database.
 *
 * In a body a value is `value`: JSON if its type is `application/json`, and text if its type is
 * text in UTF-8. A value of Deno KV is JSON too, if JSON can express it.
 * Any other value is `valueBase64` in JSON and raw bytes in MessagePack. So are stored
 * bytes that are not what their type promises: nothing is lost.
 *
 * JSON is written by hand: a stored JSON value goes in as the text it is, and a page of small entries
 * costs half of what it would to build objects and print them.
 *
 * @module
 */
import type { NewValue, StoredEntry, StoredValue, ValueForm } from "../node/mod.ts";
import {
  documentForm,
  jsonDepthMax,
  jsonOfV8,
  utf8Text,
  v8OfJson,
  valueForm,
} from "../node/values.ts";
import { latin1Bytes, parseUserJson } from "../../storage/env/mod.ts";
import { JsonDocument } from "./batch_json.ts";
import { RequestError } from "./errors.ts";
import { base64, type Field, textField, unreadable, type ValuesOf } from "./fields.ts";
import { decodeBody } from "./json_steps.ts";
import { isValidJson } from "./json_validity.ts";
import { keyText, packedKey } from "./keys.ts";
import { contentTypeLengthMax, valueSizeAdvice } from "./limits.ts";
import { timeText, versionstampText } from "./times.ts";
import { exactNumber, isRawNumber, parseExactJson } from "./exact_json.ts";
import { doubleOf, numberText, packableJson } from "./numbers.ts";
import { unportablePart } from "./portable_json.ts";

/** Flags in the result of `checkJson`. Only a bigint needs a replacer, which slows down `JSON.stringify`. */
const [hasRawNumber, hasBigint] = [1, 2];
const typePattern = /^[!#$%&'*+.^_`|~0-9A-Za-z-]+\/[!#$%&'*+.^_`|~0-9A-Za-z-]+( *;.*)?$/;
const printable = /^[\t\x20-\x7e]*$/;
/** Printable ASCII that needs no escape in JSON. */
const unescaped = /^[ !#-[\]-~]*$/;
const encoder = new TextEncoder();

/** Choices that a client has for the entries of an answer. */
export interface EntryShape {
  /** Leaves the value out. */
  readonly isKeysOnly?: boolean;
  /** Shows a value as bytes if the answer cannot contain it as it is stored, or if strict parsers would reject it. */
  readonly isExact?: boolean;
}

/** Returns an entry as a JSON object, on one line. */
export function entryJson(key: string, value: StoredValue, shape?: EntryShape): string {
  return `{${keyJson(key)},${storedJson(value, shape)}}`;
}

/** Returns a key as a field in JSON. */
export function keyJson(key: string): string {
  if (unescaped.test(key)) return `"key":"${key}"`;
  const text = keyText(key);
  return text === undefined
    ? `"keyBase64":"${latin1Bytes(key).toBase64()}"`
    : `"key":${JSON.stringify(text)}`;
}

/** Returns a value and all that is stored with it as fields in JSON. */
export function storedJson(value: StoredValue, shape?: EntryShape): string {
  return `${contentJson(value, shape)},"versionstamp":"${
    versionstampText(value.version)
  }","expiresAt":${expiresAtJson(value)}${leaseJson(value)}`;
}

let typeKept = "";
let typeJson = '""';

/** Returns a value and its type as fields in JSON. */
export function contentJson(value: StoredValue, shape: EntryShape = {}): string {
  const { contentType } = value;
  // Neighbours in a list nearly always share their type.
  if (contentType !== typeKept) {
    typeKept = contentType;
    typeJson = JSON.stringify(contentType);
  }
  const type = `"contentType":${typeJson}`;
  return shape.isKeysOnly ? type : `${valueJson(value, shape.isExact === true)},${type}`;
}

/** Returns the time from which a value is gone, in JSON. */
export function expiresAtJson({ expiresAt }: StoredValue): string {
  return expiresAt === undefined ? "null" : `"${timeText(expiresAt)}"`;
}

/** Returns the lease of a value as a further field in JSON; empty if it has none. */
export function leaseJson({ lease }: StoredValue): string {
  return lease === undefined ? "" : `,"lease":"${lease}"`;
}

function valueJson({ bytes, contentType }: StoredValue, isExact: boolean): string {
  const form = valueForm(contentType);
  const text = shownText(bytes, form, isExact);
  if (text !== undefined && form === "text") return `"value":${JSON.stringify(text)}`;
  if (text !== undefined && form === "v8") return `"value":${text}`;
  if (text !== undefined && isEmbeddable(text, bytes)) {
    // Line breaks stand between JSON's tokens only: inside a string they are escapes.
    const line = /[\r\n]/.test(text) ? text.replace(/[\r\n]/g, " ") : text;
    if (!isExact || (line === text && unportablePart(bytes) === undefined)) {
      return `"value":${line}`;
    }
  }
  return `"valueBase64":"${bytes.toBase64()}"`;
}

/** Parsing a document only to check it would allocate up to twenty times its size. */
function isEmbeddable(text: string, bytes: Uint8Array): boolean {
  return text[0] !== "\ufeff" && isValidJson(bytes);
}

/** Returns what strict parsers would reject if a response embedded this value as JSON; undefined if nothing. */
export function unportablePartOf(
  { bytes, contentType }: Pick<StoredValue, "bytes" | "contentType">,
): string | undefined {
  const form = contentType === "application/json" ? "json" : valueForm(contentType);
  if (form === "v8") {
    // Only a string of two-byte characters, which has the tag "c", can have a surrogate.
    const json = bytes.includes(0x63) ? jsonOfV8(bytes) : undefined;
    return json?.includes("\\ud") ? unportablePart(encoder.encode(json)) : undefined;
  }
  const part = form === "json" ? unportablePart(bytes) : undefined;
  return part !== undefined && isEmbeddable(utf8Text(bytes) ?? "", bytes) ? part : undefined;
}

/** Returns the text of the warning `unportable_json`. @param part A result of {@linkcode unportablePartOf}. */
export function unportableText(part: string): string {
  return `a value has ${part}, which strict JSON parsers reject; add exact=true to receive such values as valueBase64`;
}

/**
 * Returns the field `warning`, with a leading comma, for a line or event whose value needs it; otherwise nothing.
 * A stream has sent its headers before it reads its values.
 */
export function warningJson(value: StoredValue | undefined, shape: EntryShape): string {
  if (value === undefined || shape.isExact || shape.isKeysOnly) return "";
  const part = unportablePartOf(value);
  return part === undefined ? "" : `,"warning":"unportable_json: ${unportableText(part)}"`;
}

/** Returns the warning that {@linkcode warningJson} has put at the end of a line or event. */
export function streamedWarningOf(json: string): string | undefined {
  if (!json.endsWith('valueBase64"}')) return undefined;
  return /,"warning":"(unportable_json: [\w ,;=]*)"\}$/.exec(json)?.[1];
}

/** Returns an entry as a line of NDJSON. */
export function entryLine(entry: StoredEntry, shape: EntryShape): string {
  return `{${keyJson(entry.key)},${storedJson(entry, shape)}${warningJson(entry, shape)}}\n`;
}

/** Returns the text or the JSON that stands for stored bytes; `undefined` if there is none. */
function shownText(bytes: Uint8Array, form: ValueForm, isExact: boolean): string | undefined {
  if (form === "v8") return isExact ? undefined : jsonOfV8(bytes);
  return form === "bytes" ? undefined : utf8Text(bytes);
}

/** Returns an entry as an object for MessagePack. */
export function entryObject(
  key: string,
  value: StoredValue,
  shape?: EntryShape,
) {
  return {
    key: packedKey(key),
    ...contentObject(value, shape),
    versionstamp: versionstampText(value.version),
    expiresAt: value.expiresAt === undefined ? null : timeText(value.expiresAt),
    ...value.lease !== undefined && { lease: value.lease },
  };
}

const eagerSizeBytesMax = 128;

/**
 * Returns a value and its type as an object for MessagePack.
 *
 * A larger value is a function, which `packMessage` calls. A response thus has one parsed document at a time.
 */
export function contentObject(
  { bytes, contentType }: StoredValue,
  { isKeysOnly = false, isExact = false }: EntryShape = {},
) {
  if (isKeysOnly) return { contentType };
  const value: unknown = bytes.length > eagerSizeBytesMax
    ? () => packedValue(bytes, contentType, isExact)
    : packedValue(bytes, contentType, isExact);
  return { value, contentType };
}

function packedValue(bytes: Uint8Array, contentType: string, isExact: boolean): unknown {
  const form = valueForm(contentType);
  const text = shownText(bytes, form, isExact);
  const value = form === "text" || text === undefined
    ? text
    : isExact || unportablePart(form === "json" ? bytes : encoder.encode(text)) !== undefined
    ? undefined
    : packableJson(text);
  return value === undefined ? bytes : value;
}

let typeChecked = "";

/** Returns a media type; `undefined` for any other text. */
export function parseType(text: string): string | undefined {
  // The earlier string has its hash already, for the lookups that follow.
  if (text === typeChecked) return typeChecked;
  const isType = text.length <= contentTypeLengthMax && typePattern.test(text) &&
    printable.test(text);
  if (!isType) return undefined;
  typeChecked = text;
  return text;
}

/** Returns true for a wildcard such as `text/*`, which generated clients send although it names no type. */
export function isMediaRange(text: string): boolean {
  return text.includes("/*") && /^[^;/]+\/\*\s*(?:;|$)/.test(text);
}

/** Media type of a value. */
export const contentType: Field<string> = textField(
  `a media type of at most ${contentTypeLengthMax} characters`,
  parseType,
);

const anyValue: Field = {
  rule: "JSON, or a string for a text media type",
  schema: {},
  parse: (given) => given,
};

/** Fields that state a value: one of the first two. */
export const valueFields = { value: anyValue, valueBase64: base64, contentType };

/**
 * Returns the value that an object states.
 *
 * @param options.where Path of the object.
 * @throws {RequestError} `invalid_request` without a value or for one that does not fit its type;
 * `value_too_large`.
 */
export function readValue(
  fields: ValuesOf<typeof valueFields>,
  { where, sizeBytesMax }: { readonly where: string; readonly sizeBytesMax: number },
): NewValue {
  const value = decodedValue(fields, `${where}.value`);
  const sizeBytes = value.bytes.length;
  if (sizeBytes <= sizeBytesMax) return value;
  throw new RequestError(
    "value_too_large",
    `Cannot store a value of ${sizeBytes} bytes: the limit is ${sizeBytesMax}; ${valueSizeAdvice}`,
    { limit: sizeBytesMax },
  );
}

function decodedValue(
  { value, valueBase64, contentType }: ValuesOf<typeof valueFields>,
  field: string,
): NewValue {
  if (value !== undefined && value !== null && valueBase64 !== undefined) {
    throw unreadable({ field }, "it cannot be combined with valueBase64");
  }
  const bytes = valueBase64 ?? (value instanceof Uint8Array ? value : undefined);
  if (bytes !== undefined) {
    return { bytes, contentType: contentType ?? "application/octet-stream" };
  }
  if (value === undefined) throw unreadable({ field }, "it is missing");
  const type = contentType ?? (typeof value === "string" ? "text/plain" : "application/json");
  switch (valueForm(type) === "text" ? "text" : documentForm(type)) {
    case "json":
    case "+json": {
      if (value instanceof JsonDocument && value.isCanonical) {
        return { bytes: value.bytes, contentType: type };
      }
      const tree = parsedValue(value);
      const replacer = checkJson(tree, field, 0) & hasBigint ? printBigint : undefined;
      return { bytes: encoder.encode(JSON.stringify(tree, replacer)), contentType: type };
    }
    case "v8": {
      const tree = parsedValue(value);
      const plain = checkJson(tree, field, 0) ? withDoubles(tree, field) : tree;
      return { bytes: v8OfJson(plain), contentType: type };
    }
    case "text":
      if (typeof value === "string" && value.isWellFormed()) {
        return { bytes: encoder.encode(value), contentType: type };
      }
      throw unreadable({ field }, "it must be text");
    case "bytes":
      throw unreadable({ field }, `a value of type ${type} must be given as valueBase64`);
  }
}

function parsedValue(value: unknown): unknown {
  return value instanceof JsonDocument ? parseExactJson(decodeBody(value.bytes)) : value;
}

function printBigint(_name: string, item: unknown): unknown {
  return typeof item === "bigint" ? exactNumber(String(item)) : item;
}

/** Returns a copy of a value in which all numbers are doubles. @throws {RequestError} */
function withDoubles(value: unknown, field: string): unknown {
  return parseUserJson(JSON.stringify(value, (_name, item) => {
    const text = numberText(item);
    const plain = text === undefined ? item : doubleOf(text);
    if (plain !== undefined) return plain;
    throw unreadable(
      { field },
      `a Deno KV number cannot hold ${text?.slice(0, 100)} exactly; use a string`,
    );
  }));
}

/**
 * Refuses what MessagePack can say and JSON cannot, and what nests too deeply.
 *
 * @returns Zero unless the value contains a bigint or a raw number.
 * @throws {RequestError}
 */
export function checkJson(value: unknown, field: string, depth: number): number {
  if (depth > jsonDepthMax) throw unreadable({ field }, `it nests deeper than ${jsonDepthMax}`);
  if (value === null || typeof value === "string" || typeof value === "boolean") return 0;
  if (typeof value === "number" && Number.isFinite(value)) return 0;
  const isExact = typeof value === "bigint" || isRawNumber(value);
  if (isExact && numberText(value) !== undefined) {
    return typeof value === "bigint" ? hasBigint : hasRawNumber;
  }
  if (isExact || typeof value !== "object" || value instanceof Uint8Array) {
    throw unreadable({ field }, "it contains something that JSON cannot express");
  }
  let found = 0;
  // These loops allocate nothing. A garbage collection here would have to move the whole value, which was just parsed.
  if (Array.isArray(value)) {
    for (let at = 0; at < value.length; at++) {
      found |= checkJson(value[at], field, depth + 1);
    }
  } else {
    for (const name in value) {
      found |= checkJson((value as Record<string, unknown>)[name], field, depth + 1);
    }
  }
  return found;
}
