/**
 * Fields of entries, and the order of their values.
 *
 * An entry has the fields of its value if that is an object of JSON or of Deno KV, and the segments of its key. A field
 * has any number of values: none if it is absent or null, and one for each element of an array.
 *
 * Invariant: a result depends on the key, the content type and the bytes only. No locale, no size of a stack and no
 * setting has a part in it, so all replicas read the same.
 *
 * @module
 */
import { latin1Decode, mapInSteps, type Steps } from "../../../storage/env/mod.ts";
import { contentTypeV8 } from "../model/kv_number.ts";
import { fieldsOfV8, fieldsOfV8InSteps, jsonDepthMax } from "./v8_values.ts";

/** The names that lead to a field of a value, or the number of a segment of the key, from 1. */
export type FieldPath = readonly string[] | number;

/** A value that compares. Text is UTF-8, one character a byte, as keys are. */
export type Scalar = boolean | number | string;

/** A value of a field. Null stands for an object: it is there, and compares with nothing. */
export type FieldValue = Scalar | null;

/** Form in which clients see a value. */
export type ValueForm = "json" | "text" | "v8" | "bytes";

/** A value that is a JSON object. */
export interface Document {
  readonly json: string;
  readonly object: object;
}

const ascii = /^[^\u0080-\uffff]*$/;
const objectStart = /^\s*\{/;
const encoder = new TextEncoder();
/** Room for the UTF-8 of a short text: to make an array takes far longer than to fill it. */
const shortBytes = new Uint8Array(3_072);
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Returns the text of UTF-8 bytes; `undefined` for any others. */
export function utf8Text(bytes: Uint8Array): string | undefined {
  const text = latin1Decode(bytes, 0, bytes.length);
  if (ascii.test(text)) return text;
  try {
    return decoder.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Returns the UTF-8 bytes of a text, one character a byte. */
export function bytesOfText(text: string): string {
  if (ascii.test(text)) return text;
  if (3 * text.length <= shortBytes.length) {
    return latin1Decode(shortBytes, 0, encoder.encodeInto(text, shortBytes).written);
  }
  const bytes = encoder.encode(text);
  return latin1Decode(bytes, 0, bytes.length);
}

let formTypeKept = "";
let formKept: ValueForm = "bytes";

/** Returns the form that values of a media type have in a body. */
export function valueForm(contentType: string): ValueForm {
  // Deno gets bytes for any other spelling.
  if (contentType === contentTypeV8) return "v8";
  if (contentType !== formTypeKept) {
    formKept = formOfType(contentType.toLowerCase());
    formTypeKept = contentType;
  }
  return formKept;
}

function formOfType(contentType: string): ValueForm {
  const essence = contentType.split(";", 1)[0].trim();
  if (essence === "application/json") return "json";
  if (!essence.startsWith("text/")) return "bytes";
  const charset = /;\s*charset\s*=\s*"?([^";\s]+)/.exec(contentType)?.[1] ?? "utf-8";
  return ["utf-8", "utf8", "us-ascii"].includes(charset) ? "text" : "bytes";
}

/** Returns a value as an object with fields; undefined if it is none. */
export function documentOf(bytes: Uint8Array, form: ValueForm): Document | undefined {
  return parseDocument(jsonOf(bytes, form));
}

/** As `documentOf`, for a large value. */
export function* documentInSteps(bytes: Uint8Array, form: ValueForm): Steps<Document | undefined> {
  const json = form === "v8" ? yield* fieldsOfV8InSteps(bytes) : jsonOf(bytes, form);
  yield;
  const document = parseDocument(json);
  yield;
  return document;
}

function jsonOf(bytes: Uint8Array, form: ValueForm): string | undefined {
  return form === "json" ? utf8Text(bytes) : form === "v8" ? fieldsOfV8(bytes) : undefined;
}

function parseDocument(json: string | undefined): Document | undefined {
  if (json === undefined || !objectStart.test(json)) return undefined;
  try {
    return { json, object: JSON.parse(json) };
  } catch {
    return undefined;
  }
}

/** Returns the values that an entry has in a field. */
export function valuesOf(
  field: FieldPath,
  key: string,
  document: Document | undefined,
): FieldValue[] {
  if (typeof field === "number") return key.split("/", field).slice(field - 1);
  return gatherItems(field, document, fieldValueOf);
}

/** As `valuesOf`, for a large document. */
export function* valuesInSteps(
  field: FieldPath,
  key: string,
  document: Document | undefined,
): Steps<FieldValue[]> {
  if (typeof field === "number") return valuesOf(field, key, document);
  yield;
  return yield* mapInSteps(gatherItems(field, document, (item) => item), fieldValueOf);
}

function gatherItems<Value>(
  field: readonly string[],
  document: Document | undefined,
  convert: (item: unknown) => Value,
): Value[] {
  const values: Value[] = [];
  const gather = (item: unknown, nameCount: number, depth: number): void => {
    if (item === null || item === undefined || depth > jsonDepthMax) return;
    if (Array.isArray(item)) {
      for (const element of item) gather(element, nameCount, depth + 1);
    } else if (nameCount === field.length) {
      values.push(convert(item));
    } else if (typeof item === "object" && Object.hasOwn(item, field[nameCount])) {
      gather((item as Record<string, unknown>)[field[nameCount]], nameCount + 1, depth + 1);
    }
  };
  gather(document?.object, 0, 0);
  return values;
}

function fieldValueOf(item: unknown): FieldValue {
  if (typeof item === "string") return bytesOfText(item);
  if (typeof item === "number") return finite(item);
  return typeof item === "boolean" ? item : null;
}

/** Returns the nearest number that JSON can write: no infinity, and no -0. */
export function finite(number: number): number {
  return Math.max(-Number.MAX_VALUE, Math.min(number, Number.MAX_VALUE)) + 0;
}

/** Compares values: false, true, numbers, text by its bytes, and null last. */
export function compareValues(left: FieldValue, right: FieldValue): number {
  if (left === right) return 0;
  if (left === null || right === null) return left === null ? 1 : -1;
  // The names of the types are in this order.
  if (typeof left !== typeof right) return typeof left < typeof right ? -1 : 1;
  return left < right ? -1 : 1;
}
