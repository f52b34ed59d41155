/**
 * Converts between the forms of a key.
 *
 * A name is the key's text. If the key is not UTF-8, each byte above 127 becomes a lone surrogate from U+DC80 to
 * U+DCFF, which no text contains. Bytes are strings with one character per byte, as `atob` returns them.
 *
 * @module
 */
import { folderEnds } from "../../../formats/key_folders.js";
import { databaseOf, parseTuple, toArray, tupleOf } from "../../../formats/tuples.js";
import { visible } from "./words.js";

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export const fromArray = (array) => Array.from(array, (byte) => String.fromCharCode(byte)).join("");

/** Returns the text of a byte array, including any BOM, or undefined if it is not UTF-8. */
export function decodeUtf8(array) {
  try {
    return decoder.decode(array);
  } catch {
    return undefined;
  }
}

export const bytesOf = (name) =>
  name.replace(
    /([\udc80-\udcff]+)|[^\udc80-\udcff]+/gu,
    (run, isEscaped) => fromArray(isEscaped ? toArray(run) : encoder.encode(run)),
  );

export const nameOfBytes = (bytes) =>
  decodeUtf8(toArray(bytes)) ??
    bytes.replace(/[\x80-\xff]/g, (byte) => String.fromCharCode(0xdc00 + byte.charCodeAt(0)));

/** Returns the name of the key or prefix of an object from the API. */
export const nameOf = (item) =>
  item.key ?? item.prefix ?? nameOfBytes(atob(item.keyBase64 ?? item.prefixBase64 ?? ""));

const hexOf = (byte) => (byte.charCodeAt(0) & 0xff).toString(16).toUpperCase().padStart(2, "0");

/** As `encodeURIComponent`, for a name. */
export const encodeName = (name) =>
  bytesOf(name).replace(/[^\w.!~*'()-]/g, (byte) => `%${hexOf(byte)}`);

/** Reverses `encodeName`. Text with a malformed escape is returned unchanged. */
export const decodeName = (text) =>
  /%(?![\da-f]{2})/i.test(text) ? text : nameOfBytes(
    bytesOf(text).replace(/%(..)/g, (_, hex) => String.fromCharCode(parseInt(hex, 16))),
  );

/** Returns a name for display: a tuple, or text in which control characters and binary bytes are escaped. */
export function showKey(name) {
  const tuple = tupleOf(bytesOf(name));
  return tuple
    ? `${tuple.database}[${tuple.parts.map(({ text }) => text).join(", ")}]`
    : visible(name).replace(/[\udc80-\udcff]/gu, (byte) => `\\x${hexOf(byte)}`);
}

/** Returns the name for a typed tuple such as `["user", 1]` or `db/shop/["user"]`, or undefined. */
export function readTuple(text) {
  const database = databaseOf(text);
  const array = parseTuple(text.slice(database.length));
  return array && nameOfBytes(database + fromArray(array));
}

/** Returns the names of the folders that contain a key, outermost first. */
export function foldersOf(name) {
  const bytes = bytesOf(name), tuple = tupleOf(bytes);
  return [
    ...folderEnds(tuple?.database ?? bytes),
    ...tuple?.parts.slice(0, -1).map(({ end }) => end) ?? [],
  ].map((end) => nameOfBytes(bytes.slice(0, end)));
}
