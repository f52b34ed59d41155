/**
 * The changes of a value: line by line for reading, and in a few words for a list.
 *
 * @module
 */
import { toArray } from "../../../formats/tuples.js";
import { compareLines } from "./diff.js";
import { decodeUtf8 } from "./key_names.js";
import { isRawNumber } from "./ask.js";
import { duration } from "./words.js";

const hexRowCountMax = 256;
const decoded = new WeakMap();
const wrappedJobType = "application/x-ankylo-item";

/** Skips the retry policy that precedes a wrapped job: a varint length, and as many bytes. */
function payloadOf(array) {
  let at = 0, length = 0;
  do length += (array[at] & 127) * 128 ** at; while (array[at++] > 127);
  return at + length <= array.length ? array.subarray(at + length) : array;
}

/** Returns the text of a value that arrived as base64, or undefined if it is binary. */
function decodedText(version) {
  if (!decoded.has(version)) {
    const stored = toArray(atob(version.valueBase64));
    const array = version.contentType === wrappedJobType ? payloadOf(stored) : stored;
    const isCounter = version.contentType === "application/x-deno-u64" && array.length === 8;
    decoded.set(
      version,
      isCounter ? String(new DataView(array.buffer).getBigUint64(0, true)) : decodeUtf8(array),
    );
  }
  return decoded.get(version);
}

/** Returns whether a value cannot be shown as text. */
export const isBinary = (version) =>
  version.valueBase64 !== undefined && decodedText(version) === undefined;

const isPlainText = (version) => typeof version.value === "string" && !isJson(version);

/** Returns a value that is not binary as text. */
function textOf(version, indent) {
  if (version.valueBase64 !== undefined) return decodedText(version);
  return isPlainText(version) ? version.value : JSON.stringify(version.value, null, indent);
}

/** Returns the lines of a text, without its BOM and line endings. */
export const splitLines = (text) => text.replace(/^\ufeff/, "").split(/\r\n?|\n/);

/** Returns the start of a value, for a table cell. */
export function preview(entry, lengthMax) {
  if (isBinary(entry)) return `${sizeOfBase64(entry.valueBase64)} B of binary data`;
  const text = textOf(entry);
  return text.length > lengthMax ? `${text.slice(0, lengthMax)}…` : text;
}

/** Bytes as rows of hexadecimal digits, with the text beside them: the first 4 KiB. */
function toHex(base64) {
  const bytes = atob(base64.slice(0, Math.ceil(hexRowCountMax * 16 / 3) * 4));
  const rows = [];
  for (let at = 0; at < bytes.length && rows.length < hexRowCountMax; at += 16) {
    const row = [...bytes.slice(at, at + 16)];
    const digits = row.map((byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");
    const text = row.map((byte) => (/[ -~]/.test(byte) ? byte : "·")).join("");
    rows.push(`${at.toString(16).padStart(4, "0")}  ${digits.padEnd(47)}  ${text}`);
  }
  return rows;
}

/** The size of a value given as base64, in bytes. */
export const sizeOfBase64 = (text) => text.length * 3 / 4 - (text.match(/=*$/)?.[0].length ?? 0);

/** A value as lines: JSON with two spaces, text as it is, bytes in hexadecimal digits. */
export function toLines(version) {
  if (version?.op !== "set") return [];
  return isBinary(version) ? toHex(version.valueBase64) : splitLines(textOf(version, 2));
}

/** Tells if the type of a value is JSON. */
export const isJson = ({ contentType }) =>
  /^application\/([^;]*\+)?json\s*(;|$)/i.test(contentType);

/** Tells if a value is stored as the text that is shown. One of Deno KV, or a wrapped job, is converted. */
export const isEditable = (version) =>
  !isBinary(version) && !/^application\/x-(deno|ankylo)-/.test(version.contentType);

/** Compares the lines of two values, as `compareLines` does. */
export function compareValues(before, version) {
  // In indented JSON, a field gains a comma when another one is added after it.
  const isIndented = (one) => one.valueBase64 === undefined && !isPlainText(one);
  const keyOf = isIndented(before) && isIndented(version)
    ? (line) => line.replace(/,$/, "")
    : undefined;
  return compareLines(toLines(before), toLines(version), keyOf);
}

const isRecord = (value) =>
  value !== null && typeof value === "object" && !Array.isArray(value) && !isRawNumber(value);

/** A stored field may be named `constructor`, which every object inherits. */
const fieldOf = (record, name) => Object.hasOwn(record, name) ? record[name] : undefined;

function short(value) {
  const text = JSON.stringify(value);
  return text.length > 26 ? `${text.slice(0, 25)}…` : text;
}

/**
 * The changes of a version in a few words: `freeShippingFrom 50 → 5`, `+ banner`, `TTL removed`, `deleted`.
 * `hasOlder` tells that `before` is missing only because it has not been read.
 */
export function summarise(before, version, { hasOlder = false } = {}) {
  if (version.op === "drop") return "partition dropped";
  if (version.op !== "set") return version.op === "expire" ? "expired" : "deleted";
  if (before === undefined) return hasOlder ? preview(version, 25) : "oldest retained version";
  if (before.op !== "set") return "recreated";
  const ofValue = valueChanges(before, version);
  const changes = [...ofValue, ...metadataChanges(before, version, ofValue.length > 0)];
  if (changes.length === 0) return "unchanged";
  return changes.slice(0, 2).join(", ") +
    (changes.length > 2 ? `, ${changes.length - 2} more` : "");
}

function valueChanges(before, version) {
  const isSame = version.valueBase64 === before.valueBase64 &&
    JSON.stringify(version.value) === JSON.stringify(before.value);
  if (isSame) return [];
  if (version.valueBase64 !== undefined) {
    return [isBinary(version) ? "binary value changed" : preview(version, 25)];
  }
  if (!isRecord(version.value) || !isRecord(before.value)) return [short(version.value)];
  const changes = [];
  for (const name of new Set([...Object.keys(before.value), ...Object.keys(version.value)])) {
    const old = fieldOf(before.value, name), fresh = fieldOf(version.value, name);
    if (JSON.stringify(old) === JSON.stringify(fresh)) continue;
    if (old === undefined) changes.push(`+ ${name}`);
    else if (fresh === undefined) changes.push(`− ${name}`);
    else {
      const isLong = short(old).length + short(fresh).length > 24;
      changes.push(isLong ? `${name} changed` : `${name} ${short(old)} → ${short(fresh)}`);
    }
  }
  return changes.length > 0 ? changes : ["fields reordered"];
}

function metadataChanges(before, version, hasNewValue) {
  const changes = [];
  if (version.contentType !== before.contentType) changes.push(`now ${version.contentType}`);
  const ttlOf = ({ expiresAt, time }) => duration(Date.parse(expiresAt) - Date.parse(time));
  if (!version.expiresAt) {
    if (before.expiresAt) changes.push("TTL removed");
  } else if (version.expiresAt !== before.expiresAt) {
    // Many programs give every new value the same TTL, which is then no news.
    const isRoutine = hasNewValue && before.expiresAt && ttlOf(before) === ttlOf(version);
    if (!isRoutine) changes.push(`TTL set to ${ttlOf(version)}`);
  }
  if (version.lease !== before.lease) changes.push(version.lease ? "new lease" : "lease removed");
  return changes;
}
