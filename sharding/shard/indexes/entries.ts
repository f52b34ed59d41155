/**
 * The entries that a key has in an index.
 *
 * ```
 * tree key: "i" | version of the index, 8 bytes big-endian | [segment] | a value for each field | 0 | user key
 * value:    u8 bit 0 the key has other entries too, bit 1 collapsed, bit 6 an expiry follows | [u64 expiry of the key's value]
 *
 * a value:  "1" false | "2" true | "3" number, 10 bytes of 7 bits | "4" text, 1 | "5" none
 *           in text, the bytes 0, 1 and 2 stand as 2 and a byte from 1 to 3
 *           a large integer: the nearest number | "6" | 128 + length | offset, in decimal digits
 * ```
 *
 * A field `nocase(…)` has its text after case folding (`documents/fields.ts`).
 *
 * Values have no zero byte, and their bytes are in the order of `compareValues`. So entries are in the order of their
 * values, then of their keys.
 *
 * Every key under the prefix has an entry. It has one for each combination of its values, if fields are arrays. A
 * key with a long text, long arrays, or many or large combinations is **odd**: it has one entry with "0" in place of
 * all values. Every use of the index reads those too.
 *
 * In an index on a pattern, the segment (`encodeSegment`) keeps the entries of each instance together. A key there also
 * has an **array marker** for each field in which it has several values: an entry with one byte from "!" to "$" in
 * place of all values. So the planner knows the arrays of one instance, whatever the others have.
 *
 * Invariant: the entries depend on the index, the key and its value only, unless they are collapsed (`collapse.ts`).
 * On disk: never change them.
 *
 * @module
 */
import { treeKeyOf } from "../model/key_codec.ts";
import { setU64 } from "../../../storage/env/mod.ts";
import {
  type DeclaredIndex,
  encodeSegment,
  indexFlagsOf,
  indexPrefix,
  instanceOf,
  keySizeBytesMax,
} from "../../../storage/mod.ts";
import {
  comparedValues,
  type Document,
  type FieldPath,
  type FieldValue,
  rootOf,
  valuesOf,
} from "../documents/fields.ts";
import { comparedIdentity, parseIndexFields } from "../documents/language.ts";
import { documentFor, fieldsFor } from "../legacy/index_rules.ts";
import { expiryFlag, valueBodyStart, valueContentType } from "../model/value.ts";
import { queriedValueOf } from "../documents/whole_value.ts";

/** Longest text in an entry, in bytes. */
export const textSizeBytesMax = 256;
/** Most entries of one key in one index. */
export const entryCountMax = 128;
/** Most bytes of those entries together. */
const entriesSizeBytesMax = 32_768;
/** Most elements of the arrays of one field, equal ones included. */
const elementCountMax = 1_024;
/** Stands for all values of an odd key. It comes before all others. */
export const oddValues = "0";
/** The bit of an entry whose key has others too. */
export const severalFlag = 0x01;
/** The bit of an odd entry that stands for the regular entries of its key. */
export const collapsedFlag = 0x02;

/** The entries of one key in one index. */
export interface KeyEntries {
  /** Tree keys, each once. */
  readonly keys: readonly string[];
  /** Bit n is set if they differ in field n. */
  readonly arrayFields: number;
  readonly isCollapsed?: true;
}

/** An index as its entries are made. */
interface Layout {
  readonly text: string;
  readonly isUnique: boolean;
  readonly legacyRules: DeclaredIndex["legacyRules"];
  readonly isPaired: boolean;
  readonly start: string;
  readonly fields: readonly FieldPath[];
  /** For each field, whether it ignores case. */
  readonly folds: readonly boolean[];
  readonly names: readonly string[];
}

const numberLength = 11;
const offsetTag = "6";
const firstArrayMarker = 0x21;
const layoutCountMax = 1_024;
const layouts = new Map<number, Layout>();
const bits = new DataView(new ArrayBuffer(8));
const lasting = [Uint8Array.of(0), Uint8Array.of(severalFlag), Uint8Array.of(collapsedFlag)];

/** Returns the fields of an index. */
export function fieldsOf(index: DeclaredIndex): readonly FieldPath[] {
  return layoutOf(index).fields;
}

/** Returns for each field of an index whether it ignores case. */
export function foldsOf(index: DeclaredIndex): readonly boolean[] {
  return layoutOf(index).folds;
}

/** Returns whether a unique index combines the fields of one array only within each element. */
export function isPaired(index: DeclaredIndex): boolean {
  return layoutOf(index).isPaired;
}

/** Returns the `comparedIdentity` of each field of an index. */
export function fieldNamesOf(index: DeclaredIndex): readonly string[] {
  return layoutOf(index).names;
}

/** Returns the start of all entries of an index, or of one instance of it. */
export function headOf(index: DeclaredIndex): string {
  const { start } = layoutOf(index);
  return index.segment === undefined ? start : start + encodeSegment(index.segment);
}

/** Returns the segment of a key in an index on a pattern; undefined in any other index. */
export function segmentOf({ prefix, tail }: DeclaredIndex, key: string): string | undefined {
  return tail === undefined ? tail : instanceOf({ head: prefix, tail }, treeKeyOf(key))?.segment;
}

/** Returns the start of the array markers of one field. @param head Of an instance. */
export function arrayMarkerPrefix(head: string, place: number): string {
  return head + String.fromCharCode(firstArrayMarker + place);
}

function headOfKey(index: DeclaredIndex, key: string): string {
  const segment = segmentOf(index, key);
  return segment === undefined ? headOf(index) : headOf(index) + encodeSegment(segment);
}

function layoutOf(index: DeclaredIndex): Layout {
  const { version, fields: text, isUnique, legacyRules } = index;
  let layout = layouts.get(version);
  // Several clusters may run in one process.
  if (layout?.text === text && layout.isUnique === isUnique && layout.legacyRules === legacyRules) {
    return layout;
  }
  if (layouts.size >= layoutCountMax) layouts.clear();
  const parsed = parseIndexFields(text);
  const fields = fieldsFor(index, parsed.map(({ field }) => field));
  const folds = parsed.map(({ isFolded }) => isFolded === true);
  const names = fields.map((field, place) => comparedIdentity({ ...parsed[place], field }));
  const start = indexPrefix(version);
  const isPaired = indexFlagsOf(index).hasArrayPaths && fields.length > 1;
  layout = { text, isUnique, legacyRules, isPaired, start, fields, folds, names };
  layouts.set(version, layout);
  return layout;
}

/** Returns the document of a value as it stands in the tree. */
export function documentIn(
  source: Uint8Array,
  start = 0,
  end = source.length,
): Document {
  const body = source.subarray(valueBodyStart(source, start, end), end);
  return queriedValueOf(body, valueContentType(source, start, end));
}

/** Returns the entries of a key that has a value, and that the index covers. */
export function entriesOf(
  index: DeclaredIndex,
  key: string,
  parsed: Document | undefined,
): KeyEntries {
  const document = documentFor(index, parsed);
  const { fields, folds } = layoutOf(index);
  const start = headOfKey(index, key);
  let heads = [start];
  let arrayFields = 0;
  for (let place = 0; place < fields.length; place++) {
    if (isLarge(fields[place], document)) return oddEntries(start, key);
    const values = distinct(comparedValues(valuesOf(fields[place], key, document), folds[place]));
    if (heads.length * values.length > entryCountMax || values.some(isLong)) {
      return oddEntries(start, key);
    }
    if (values.length === 1) {
      const encoded = encodeFieldValue(values[0]);
      for (let slot = 0; slot < heads.length; slot++) heads[slot] += encoded;
    } else {
      arrayFields |= 1 << place;
      const encoded = values.map(encodeFieldValue);
      heads = heads.flatMap((head) => encoded.map((value) => head + value));
    }
  }
  const sizeBytes = heads.reduce((sum, head) => sum + head.length + 1 + key.length, 0);
  if (sizeBytes > entriesSizeBytesMax) return oddEntries(start, key);
  if (arrayFields !== 0 && index.tail !== undefined) {
    for (const place of fields.keys()) {
      if (arrayFields >> place & 1) heads.push(arrayMarkerPrefix(start, place));
    }
  }
  // A join gives a flat string. The memtable compares it often.
  return { keys: heads.map((head) => [head, key].join("\0")), arrayFields };
}

/** Returns the one entry of a collapsed key. */
export function collapsedEntriesOf(index: DeclaredIndex, key: string): KeyEntries {
  return { ...oddEntries(headOfKey(index, key), key), isCollapsed: true };
}

function oddEntries(start: string, key: string): KeyEntries {
  return { keys: [`${start}${oddValues}\0${key}`], arrayFields: 0 };
}

/** Tells whether a field has a long text or long arrays, in a time that does not grow with them. */
function isLarge(field: FieldPath, document: Document | undefined): boolean {
  if (typeof field === "number") return false;
  const root = rootOf(field, document);
  if (root === undefined || root.json.length <= 2 * elementCountMax) return false;
  let count = 0;
  const look = (item: unknown, nameCount: number): boolean => {
    if (Array.isArray(item)) {
      return (count += item.length) > elementCountMax || item.some((one) => look(one, nameCount));
    }
    if (nameCount === field.length) return typeof item === "string" && isLong(item);
    return typeof item === "object" && item !== null && Object.hasOwn(item, field[nameCount]) &&
      look(Reflect.get(item, field[nameCount]), nameCount + 1);
  };
  return look(root.object, 0);
}

/** Returns the values that compare, each once; null if there is none. */
function distinct(values: readonly FieldValue[]): readonly FieldValue[] {
  if (values.length === 1) return values;
  const all = new Set(values);
  all.delete(null);
  return all.size === 0 ? [null] : [...all];
}

function isLong(value: FieldValue): boolean {
  return typeof value === "string" && value.length > textSizeBytesMax;
}

/** Returns the bytes of a value in an entry. Text may be longer than entries have it, to bound a range. */
export function encodeFieldValue(value: FieldValue): string {
  if (value === null) return "5";
  if (typeof value === "boolean") return value ? "2" : "1";
  if (typeof value === "number") return encodeNumber(value);
  if (typeof value === "bigint") {
    const offset = String(value - offsetBase(Number(value)));
    return encodeNumber(Number(value)) + offsetTag + String.fromCharCode(0x80 + offset.length) +
      offset;
  }
  return `4${escaped(value.slice(0, keySizeBytesMax))}\x01`;
}

/** Returns an integer just below all those that round to a large double. */
function offsetBase(rounded: number): bigint {
  return BigInt(rounded) - (BigInt(Math.abs(rounded)) >> 52n);
}

/** Returns the end of the number that begins at `start` in an entry, which may be truncated. */
export function numberEnd(entryKey: string, start: number): number {
  const end = start + numberLength;
  return entryKey[end] === offsetTag ? end + 2 + (entryKey.charCodeAt(end + 1) & 0x7f) : end;
}

function escaped(text: string): string {
  for (let at = 0; at < text.length; at++) {
    if (text.charCodeAt(at) > 2) continue;
    return [...text].map((one) => one > "\x02" ? one : `\x02${"\x01\x02\x03"[one.charCodeAt(0)]}`)
      .join("");
  }
  return text;
}

function encodeNumber(number: number): string {
  bits.setFloat64(0, number);
  // With the sign turned, and all bits of a negative number, the bits rise with the number.
  const high = number < 0 ? ~bits.getUint32(0) : bits.getUint32(0) | 0x8000_0000;
  const low = number < 0 ? ~bits.getUint32(4) : bits.getUint32(4);
  const digit = (word: number, shift: number) => 0x80 | ((word >>> shift) & 0x7f);
  return String.fromCharCode(
    0x33,
    digit(high, 28),
    digit(high, 21),
    digit(high, 14),
    digit(high, 7),
    digit(high, 0),
    digit(low, 28),
    digit(low, 21),
    digit(low, 14),
    digit(low, 7),
    digit(low, 0),
  );
}

/** Returns the values of an entry that is not odd as it has them, then its 0 and key. @param head Of its index. */
export function partsOf(entryKey: string, head: string): string[] {
  const parts: string[] = [];
  let start = head.length;
  while (entryKey[start] > "\0") {
    const end = valueEnd(entryKey, start);
    parts.push(entryKey.slice(start, end));
    start = end;
  }
  parts.push(entryKey.slice(start));
  return parts;
}

/** Returns the end of the value that begins at `start` in an entry. */
function valueEnd(entryKey: string, start: number): number {
  if (entryKey[start] === "3") return numberEnd(entryKey, start);
  let end = start + 1;
  if (entryKey[start] !== "4") return end;
  while (entryKey.charCodeAt(end) > 1) end += entryKey[end] === "\x02" ? 2 : 1;
  return end + 1;
}

/** Reads the value of one field from an entry that is not odd. @param head Of its index. */
export function fieldValueAt(entryKey: string, head: string, place: number): FieldValue {
  let start = head.length;
  for (let passed = 0; passed < place; passed++) start = valueEnd(entryKey, start);
  return decodeBetween(entryKey, start, valueEnd(entryKey, start));
}

/** Reads a value of an entry. */
export function decodeFieldValue(part: string): FieldValue {
  return decodeBetween(part, 0, part.length);
}

function decodeBetween(bytes: string, start: number, end: number): FieldValue {
  const tag = bytes[start];
  if (tag === "4") {
    let text = "";
    for (let at = start + 1; at < end - 1; at++) {
      text += bytes[at] === "\x02" ? String.fromCharCode(bytes.charCodeAt(++at) - 1) : bytes[at];
    }
    return text;
  }
  if (tag !== "3") return tag === "5" ? null : tag === "2";
  let high = 0;
  let low = 0;
  for (let at = start + 1; at <= start + 5; at++) {
    high = high << 7 | bytes.charCodeAt(at) & 0x7f;
    low = low << 7 | bytes.charCodeAt(at + 5) & 0x7f;
  }
  const isNegative = high >= 0;
  bits.setInt32(0, isNegative ? ~high : high & 0x7fff_ffff);
  bits.setInt32(4, isNegative ? ~low : low);
  const number = bits.getFloat64(0);
  return end - start > numberLength
    ? offsetBase(number) + BigInt(bytes.slice(start + numberLength + 2, end))
    : number;
}

/** Returns the value of each entry of a key. @param due The expiry of the key's value; `Infinity` if it stays. */
export function entryValue({ keys, isCollapsed }: KeyEntries, due: number): Uint8Array {
  const flags = keys.length > 1 ? severalFlag : isCollapsed ? collapsedFlag : 0;
  if (due === Infinity) return lasting[flags];
  const value = new Uint8Array(9);
  value[0] = flags | expiryFlag;
  setU64(new DataView(value.buffer), 1, due);
  return value;
}
