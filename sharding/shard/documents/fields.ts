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
import { caseFoldings } from "./case_folding.ts";
import {
  latin1Decode,
  mapInSteps,
  parseUserJson,
  type Steps,
} from "../../../storage/env/definitions.ts";
import { contentTypeV8 } from "../model/kv_number.ts";
import { fieldsOfV8, fieldsOfV8InSteps, jsonDepthMax } from "./v8_values.ts";
import { isLargeInteger, largeIntegerOf, parseWithIntegerTexts } from "./large_integers.ts";
import { selectedIndex, type ValuePath } from "./positions.ts";

/** The path to a field of a value, or the number of a segment of the key, from 1. */
export type FieldPath = ValuePath | number;

/** A value that compares. Text is UTF-8, one character a byte, as keys are. See `large_integers.ts` for bigints. */
export type Scalar = boolean | number | bigint | string;

/** A value of a field. Null stands for an object: it is there, and compares with nothing. */
export type FieldValue = Scalar | null;

/** Form in which clients see a value. */
export type ValueForm = "json" | "text" | "v8" | "bytes";

/** Form in which queries and indexes read a value. */
export type DocumentForm = ValueForm | "+json";

/** A value that is a JSON object, or the stand-in for another value (`whole_value.ts`). */
export interface Document {
  readonly json: string;
  readonly object: object;
  /** Set if the value has a BOM or a `+json` type. */
  readonly isExtended?: true;
  /** Set if numbers are taken from `object` as they are, without their digits in `json`. */
  readonly isRounded?: true;
  /** Set if the value is no object. Returns it as the only element of an array; undefined if it is unreadable. */
  readonly whole?: () => Document | undefined;
}

const byteOrderMark = "\ufeff";
const jsonSuffix = /^[^;]*\+json\s*(?:;|$)/i;
/** The result of `parseWithIntegerTexts` for each parsed object that has needed it. */
const integerTexts = new WeakMap<object, object>();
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

/** A queue appends this parameter to the type of a job's payload. */
const queuedV8Type = `${contentTypeV8};ankylo-job=`;

/** By the `packedAt` of a character. */
let foldingsByBytes: ReadonlyMap<number, string> | undefined;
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

/** Returns the form in which queries and indexes read values of a media type. */
export function documentForm(contentType: string): DocumentForm {
  const form = valueForm(contentType);
  if (form === "bytes" && contentType.startsWith(queuedV8Type)) return "v8";
  return form !== "json" && jsonSuffix.test(contentType) ? "+json" : form;
}

/** Returns whether a value has a JSON media type, but is not JSON in UTF-8. */
export function isInvalidJson(bytes: Uint8Array, form: DocumentForm): boolean {
  if (form !== "json" && form !== "+json") return false;
  try {
    JSON.parse(withoutMark(utf8Text(bytes) ?? ""));
    return false;
  } catch {
    return true;
  }
}

/** Returns a value as an object with fields; undefined if it is none. */
export function documentOf(bytes: Uint8Array, form: DocumentForm): Document | undefined {
  return parseDocument(jsonOf(bytes, form), form);
}

/** As `documentOf`, for a large value. */
export function* documentInSteps(
  bytes: Uint8Array,
  form: DocumentForm,
): Steps<Document | undefined> {
  const json = form === "v8" ? yield* fieldsOfV8InSteps(bytes) : jsonOf(bytes, form);
  yield;
  return parseDocument(json, form);
}

/** Returns the JSON text of a value, without validating it; undefined if its form has none. */
export function jsonOf(bytes: Uint8Array, form: DocumentForm): string | undefined {
  if (form === "json" || form === "+json") return utf8Text(bytes);
  return form === "v8" ? fieldsOfV8(bytes) : undefined;
}

/** Removes a leading byte order mark. */
export function withoutMark(text: string): string {
  return text[0] === byteOrderMark ? text.slice(1) : text;
}

function parseDocument(text: string | undefined, form: DocumentForm): Document | undefined {
  if (text === undefined || !objectStart.test(text)) return undefined;
  const json = withoutMark(text);
  try {
    const document = { json, object: parseUserJson(json) as object };
    return form === "+json" || json.length < text.length
      ? { ...document, isExtended: true }
      : document;
  } catch {
    return undefined;
  }
}

/** Returns whether a field is `.`, the whole value. */
export function isWholeValue(field: FieldPath): boolean {
  return typeof field !== "number" && field.length === 0;
}

/** Returns the document in whose `object` a path starts. */
export function rootOf(field: ValuePath, document: Document | undefined): Document | undefined {
  return field.length === 0 && document?.whole !== undefined ? document.whole() : document;
}

/** Returns the values that an entry has in a field. */
export function valuesOf(
  field: FieldPath,
  key: string,
  document: Document | undefined,
): FieldValue[] {
  if (typeof field === "number") return key.split("/", field).slice(field - 1);
  const root = rootOf(field, document);
  const values = gatherItems(field, root?.object, fieldValueOf);
  const texts = integerTextsOf(values, field, root);
  return texts === undefined ? values : values.map((value, at) => exactValue(value, texts[at]));
}

/**
 * As `valuesOf`, for a large document. It pauses only for an array or a long string: a parsed document takes up to twenty
 * times its size, and every paused request would keep one.
 */
export function* valuesInSteps(
  field: FieldPath,
  key: string,
  document: Document | undefined,
): Steps<FieldValue[]> {
  if (typeof field === "number") return valuesOf(field, key, document);
  const root = rootOf(field, document);
  if (meetsArray(field, root?.object)) yield;
  const values = yield* mapInSteps(
    gatherItems(field, root?.object, (item) => item),
    fieldValueOf,
    (value) => typeof value === "string" ? value.length : 0,
  );
  const texts = integerTextsOf(values, field, root);
  if (texts === undefined) return values;
  return yield* mapInSteps(values, (value, at) => exactValue(value, texts[at]));
}

function meetsArray(field: ValuePath, object: object | undefined): boolean {
  let item: unknown = object;
  for (const name of field) {
    if (typeof item !== "object" || item === null || Array.isArray(item)) break;
    item = (item as Record<string, unknown>)[name];
  }
  return Array.isArray(item);
}

/** Returns the items of a field again, with the text of each large integer; undefined if none is needed. */
function integerTextsOf(
  values: readonly FieldValue[],
  field: ValuePath,
  document: Document | undefined,
): unknown[] | undefined {
  if (document === undefined || document.isRounded || !values.some(mayBeRounded)) return undefined;
  return gatherItems(field, spelledObjectOf(document), (item) => item);
}

/** Returns the object of a document with the text of each large integer. */
export function spelledObjectOf(document: Document): object {
  const texts = integerTexts.get(document.object) ?? parseWithIntegerTexts(document.json);
  integerTexts.set(document.object, texts);
  return texts;
}

/** Returns the value of an item that is no object. @param spelled The same item in `spelledObjectOf`, if needed. */
export function scalarOf(item: unknown, spelled: unknown): Scalar {
  const value = fieldValueOf(item);
  return (spelled === undefined ? value : exactValue(value, spelled)) as Scalar;
}

function exactValue(value: FieldValue, text: unknown): FieldValue {
  return mayBeRounded(value) ? largeIntegerOf(String(text)) : value;
}

/** Returns whether a value is a double that stands for a large integer. */
export function mayBeRounded(value: FieldValue): boolean {
  return typeof value === "number" && isLargeInteger(value);
}

/** Returns the type of a value. Only values of the same type satisfy a comparison. */
export function typeOfValue(value: FieldValue): string {
  return typeof value === "bigint" ? "number" : typeof value;
}

/** Returns the items of a field in a parsed document, in order, with arrays flattened and without nulls. */
export function gatherItems<Value>(
  field: ValuePath,
  object: object | undefined,
  convert: (item: unknown) => Value,
): Value[] {
  const values: Value[] = [];
  const gather = (item: unknown, nameCount: number, depth: number, isNested = false): void => {
    if (item === null || item === undefined || depth > jsonDepthMax) return;
    if (Array.isArray(item)) {
      // A position applies to the array that the path names, not to the arrays within it.
      const selected = isNested ? -1 : selectedIndex(item, field, nameCount);
      for (let at = 0; at < item.length; at++) {
        gather(item[at], at === selected ? nameCount + 1 : nameCount, depth + 1, at !== selected);
      }
    } else if (nameCount === field.length) {
      values.push(convert(item));
    } else if (typeof item === "object" && Object.hasOwn(item, field[nameCount])) {
      gather((item as Record<string, unknown>)[field[nameCount]], nameCount + 1, depth + 1);
    }
  };
  gather(object, 0, 0);
  return values;
}

function fieldValueOf(item: unknown): FieldValue {
  if (typeof item === "string") return bytesOfText(item);
  if (typeof item === "number") return finite(item);
  return typeof item === "boolean" || typeof item === "bigint" ? item : null;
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
  const leftType = typeOfValue(left);
  const rightType = typeOfValue(right);
  if (leftType !== rightType) return leftType < rightType ? -1 : 1;
  return left < right ? -1 : 1;
}

/** Returns a value as `nocase(…)` compares it. Only the characters of valid UTF-8 in strings change. */
export function folded<Value extends FieldValue>(value: Value): Value {
  if (typeof value !== "string") return value;
  // All versions of Unicode agree on ASCII.
  return (ascii.test(value) ? value.toLowerCase() : foldedBytes(value)) as Value;
}

/** Returns the values of a field as a condition, an order or an index compares them. */
export function comparedValues<Value extends FieldValue>(
  values: readonly Value[],
  isFolded: boolean | undefined,
): readonly Value[] {
  return isFolded ? values.map(folded) : values;
}

/** Replicas run this without a pause. A `replace` with a callback would take several times as long. */
function foldedBytes(bytes: string): string {
  const foldings = foldingsByBytes ??= new Map(
    Array.from(caseFoldings(), ([from, to]) => [packedAt(bytesOfText(from), 0), bytesOfText(to)]),
  );
  // At most, two bytes become three.
  const out = 2 * bytes.length <= shortBytes.length ? shortBytes : new Uint8Array(2 * bytes.length);
  let end = 0;
  for (let at = 0; at < bytes.length;) {
    const first = bytes.charCodeAt(at);
    const folding = first < 0xc2 ? undefined : foldings.get(packedAt(bytes, at));
    if (folding === undefined) {
      out[end++] = first >= 0x41 && first <= 0x5a ? first + 0x20 : first;
      at++;
      continue;
    }
    for (let place = 0; place < folding.length; place++) out[end++] = folding.charCodeAt(place);
    at += sequenceLength(first);
  }
  return latin1Decode(out, 0, end);
}

/** Returns the bytes of a UTF-8 sequence as one number. Bytes past the end count as 0. */
function packedAt(bytes: string, start: number): number {
  const end = start + sequenceLength(bytes.charCodeAt(start));
  let packed = 0;
  for (let at = start; at < end; at++) packed = packed << 8 | bytes.charCodeAt(at);
  return packed;
}

function sequenceLength(first: number): number {
  return first < 0xc0 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
}
