/**
 * A page of entries as JSON, with stored JSON and plain ASCII text copied byte for byte.
 *
 * `entryJson` decodes such a value, parses it to know that it is JSON, and leaves it to be encoded again. That takes
 * longer than to read it. Here `scanJson` checks the syntax, and one pass over the whole page that it is UTF-8.
 * The first is not needed for a document that a query has matched. Anything else is left to `entryJson`.
 *
 * Invariant: the page has the bytes that `entryJson` gives.
 *
 * @module
 */
import { isUtf8 } from "node:buffer";
import { plainEnd, scanJson, type StoredEntry } from "../node/mod.ts";
import { ByteWriter, latin1Bytes } from "../../storage/env/mod.ts";
import { entryJson, type EntryShape, expiresAtJson, leaseJson } from "./entries.ts";
import { hasControl } from "./json_bytes.ts";
import { unportablePart } from "./portable_json.ts";
import { writeVersionstamp } from "./times.ts";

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
const byteOrderMarkStart = 0xef;
const [quote, comma, openingBrace, closingBrace] = latin1Bytes('",{}');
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
    let view = new DataView(out.buffer.buffer);
    for (const entry of entries) {
      if (view.byteLength !== out.buffer.length) view = new DataView(out.buffer.buffer);
      if (out.length > head.length) out.u8(comma);
      const needsCheck = shape.isExact === true && unportablePart(entry.bytes) !== undefined;
      if (needsCheck || !copyEntry(out, entry, view)) {
        out.bytes(encoder.encode(entryJson(entry.key, entry, shape)));
      }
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

/**
 * Appends an entry. Returns false, and does not, if its key or its value cannot stand as it is.
 *
 * @param view Of the writer's buffer, unless that grows during the call.
 */
function copyEntry(out: ByteWriter, entry: StoredEntry, view: DataView): boolean {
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
  // A zero ends the scan of a text.
  out.u8(0);
  // Valid JSON may begin with a byte order mark, and have line breaks.
  const isJson = isText ? plainEnd(out.buffer, start) === end : (
    view.byteLength === out.buffer.length && !hasControl(view, start, end) &&
    entry.bytes[0] !== byteOrderMarkStart &&
    ((entry.isDocument === true && entry.bytes[0] === openingBrace) ||
      typeof scanJson(entry.bytes, depthMax) === "object")
  );
  out.truncate(isJson ? end : before);
  if (!isJson) return false;
  out.bytes(isText ? textSuffix : versionstampStart);
  writeVersionstamp(out, entry.version);
  out.bytes(expiryStart);
  out.latin1(expiresAtJson(entry));
  if (entry.lease !== undefined) out.latin1(leaseJson(entry));
  out.u8(closingBrace);
  return true;
}
