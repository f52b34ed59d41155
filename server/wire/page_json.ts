/**
 * A page of entries as JSON, with stored JSON and plain ASCII text copied byte for byte.
 *
 * `entryJson` decodes such a value, parses it to know that it is JSON, and leaves it to be encoded again. That takes
 * longer than to read it. Here one pass over the bytes checks the syntax, and one over the whole page that it is UTF-8.
 * Anything else is left to `entryJson`.
 *
 * Invariant: the page has the bytes that `entryJson` gives.
 *
 * @module
 */
import { isUtf8 } from "node:buffer";
import type { StoredEntry } from "../node/mod.ts";
import { ByteWriter, latin1Bytes } from "../../storage/env/mod.ts";
import { entryJson, type EntryShape, expiresAtJson } from "./entries.ts";
import { versionstampText } from "./times.ts";

const jsonType = "application/json";
const textType = "text/plain";
const keyStart = latin1Bytes('{"key":"');
const valueStart = latin1Bytes('","value":');
const versionstampStart = latin1Bytes(`,"contentType":"${jsonType}","versionstamp":"`);
const textSuffix = latin1Bytes(`","contentType":"${textType}","versionstamp":"`);
const expiryStart = latin1Bytes('","expiresAt":');
/** Bytes of an entry beside its key and value, at most. */
const frameSizeBytes = 144;
/** Bytes of a key that need no escape in JSON. */
const unescaped = /^[ !#-[\]-\xff]*$/;
const chunkSizeBytes = 65_536;
const depthMax = 32;
const encoder = new TextEncoder();

/** Returns an object with `entries`. @param rest Its other fields, as JSON. */
export function pageJson(
  entries: readonly StoredEntry[],
  shape: EntryShape,
  rest: string,
): string | Uint8Array<ArrayBuffer> {
  return entriesJson(entries, shape, ['{"entries":[', `],${rest}}`]);
}

/** Yields the entries of a large page in chunks. Commas belong between those. */
export function* pageChunks(
  entries: readonly StoredEntry[],
  shape: EntryShape,
): Generator<string | Uint8Array> {
  let start = 0;
  let sizeBytes = 0;
  for (const [at, { key, bytes }] of entries.entries()) {
    sizeBytes += key.length + bytes.length + frameSizeBytes;
    if (sizeBytes < chunkSizeBytes && at < entries.length - 1) continue;
    yield entriesJson(entries.slice(start, at + 1), shape, ["", ""]);
    start = at + 1;
    sizeBytes = 0;
  }
}

function entriesJson(
  entries: readonly StoredEntry[],
  shape: EntryShape,
  [head, tail]: readonly [string, string],
): string | Uint8Array<ArrayBuffer> {
  if (
    !shape.isKeysOnly &&
    entries.every(({ contentType }) => contentType === jsonType || contentType === textType)
  ) {
    const out = new ByteWriter(entries.reduce(
      (sum, { key, bytes }) => sum + key.length + bytes.length + frameSizeBytes,
      head.length + tail.length,
    ));
    out.latin1(head);
    for (const entry of entries) {
      if (out.length > head.length) out.u8(comma);
      if (!copyEntry(out, entry)) out.bytes(encoder.encode(entryJson(entry.key, entry, shape)));
    }
    out.bytes(encoder.encode(tail));
    // Keys and values stand between ASCII, so none completes another.
    if (isUtf8(out.view())) return out.view() as Uint8Array<ArrayBuffer>;
  }
  // Appending leaves all copying to the moment when the answer is sent.
  let texts = "";
  for (const entry of entries) {
    if (texts !== "") texts += ",";
    texts += entryJson(entry.key, entry, shape);
  }
  return head + texts + tail;
}

/** Appends an entry. Returns false, and does not, if its key or its value cannot stand as it is. */
function copyEntry(out: ByteWriter, entry: StoredEntry): boolean {
  if (!unescaped.test(entry.key)) return false;
  const before = out.length;
  out.bytes(keyStart);
  out.latin1(entry.key);
  out.bytes(valueStart);
  const isText = entry.contentType === textType;
  if (isText) out.u8(quote);
  const start = out.length;
  out.bytes(entry.bytes);
  const end = out.length;
  // No token goes on over a zero, so the check needs no bounds.
  out.u8(0);
  const isJson = (isText ? plainEnd(out.buffer, start) : valueEnd(out.buffer, start, 0)) === end;
  out.truncate(isJson ? end : before);
  if (!isJson) return false;
  out.bytes(isText ? textSuffix : versionstampStart);
  out.latin1(versionstampText(entry.version));
  out.bytes(expiryStart);
  out.latin1(expiresAtJson(entry));
  out.u8(closingBrace);
  return true;
}

const [quote, backslash, smallU, comma, colon, space] = latin1Bytes('"\\u,: ');
const [openingBrace, closingBrace, openingBracket, closingBracket] = latin1Bytes("{}[]");
const [zero, nine, minus, plus, point, smallE, largeE] = latin1Bytes("09-+.eE");
const words = ["true", "false", "null"].map(latin1Bytes);
const escaped = new Set(latin1Bytes('"\\/bfnrt'));
const hexDigits = new Set(latin1Bytes("0123456789abcdefABCDEF"));
const isPlain = Uint8Array.from(
  { length: 256 },
  (_, byte) => Number(byte >= space && byte < 0x80 && byte !== quote && byte !== backslash),
);

// The functions below return the position behind a part of JSON, or -1 if there is none.

/** ASCII that a string holds without escapes. */
function plainEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  while (isPlain[bytes[at]] === 1) at++;
  return at;
}

/** A value with the spaces around it. Other white space and deep nesting do not pass. */
function valueEnd(bytes: Uint8Array, start: number, depth: number): number {
  const at = spacesEnd(bytes, start);
  const first = bytes[at];
  const end = first === quote
    ? textEnd(bytes, at)
    : first === openingBrace || first === openingBracket
    ? membersEnd(bytes, at, depth + 1)
    : first <= nine
    ? numberEnd(bytes, at)
    : wordEnd(bytes, at);
  return end < 0 ? end : spacesEnd(bytes, end);
}

function membersEnd(bytes: Uint8Array, start: number, depth: number): number {
  if (depth > depthMax) return -1;
  const isObject = bytes[start] === openingBrace;
  const closing = isObject ? closingBrace : closingBracket;
  let at = spacesEnd(bytes, start + 1);
  if (bytes[at] === closing) return at + 1;
  for (;; at++) {
    if (isObject) {
      at = textEnd(bytes, spacesEnd(bytes, at));
      if (at < 0) return at;
      at = spacesEnd(bytes, at);
      if (bytes[at++] !== colon) return -1;
    }
    at = valueEnd(bytes, at, depth);
    if (at < 0) return at;
    if (bytes[at] !== comma) return bytes[at] === closing ? at + 1 : -1;
  }
}

function textEnd(bytes: Uint8Array, start: number): number {
  if (bytes[start] !== quote) return -1;
  for (let at = start + 1;; at++) {
    const byte = bytes[at];
    if (byte === quote) return at + 1;
    if (byte < space) return -1;
    if (byte !== backslash) continue;
    if (escaped.has(bytes[++at])) continue;
    if (bytes[at] !== smallU) return -1;
    for (let count = 0; count < 4; count++) if (!hexDigits.has(bytes[++at])) return -1;
  }
}

function numberEnd(bytes: Uint8Array, start: number): number {
  let at = bytes[start] === minus ? start + 1 : start;
  at = bytes[at] === zero ? at + 1 : digitsEnd(bytes, at);
  if (at >= 0 && bytes[at] === point) at = digitsEnd(bytes, at + 1);
  if (at < 0 || (bytes[at] !== smallE && bytes[at] !== largeE)) return at;
  return digitsEnd(bytes, bytes[at + 1] === plus || bytes[at + 1] === minus ? at + 2 : at + 1);
}

function digitsEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  while (bytes[at] >= zero && bytes[at] <= nine) at++;
  return at > start ? at : -1;
}

function wordEnd(bytes: Uint8Array, start: number): number {
  const found = words.find((word) => word.every((byte, at) => bytes[start + at] === byte));
  return found === undefined ? -1 : start + found.length;
}

function spacesEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  while (bytes[at] === space) at++;
  return at;
}
