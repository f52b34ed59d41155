/**
 * Parses the operations of a batch without their documents, which would only be printed again.
 *
 * A batch stores `JSON.stringify(parseExactJson(document))`. A document is _canonical_ if that is known to remove only
 * its whitespace, and `checkJson` accepts it. Such a document is validated as bytes, and never parsed.
 *
 * @module
 */
import { latin1Bytes, latin1Decode, mayHaveEscapedName } from "../../storage/env/mod.ts";
import {
  checkedEnd,
  compacted,
  jsonDepthMax,
  Mark,
  memberValueStart,
  nextItemStart,
  plainEnd,
  spaceEnd,
} from "../node/values.ts";
import { parseExactJsonInSteps } from "./exact_json.ts";

const { quote, backslash, arrayStart, arrayEnd, objectStart, objectEnd } = Mark;
const [slash, nine, letterU] = latin1Bytes("/9u");
const valueName = latin1Bytes('"value"');
const declined = -1;
/** Bounds wasted scanning: the bytes before the first document, and the excess of other documents over canonical ones. */
const probeSizeBytes = 2_048;
/** Bounds the search for a repeated name, which is quadratic. */
const memberCountMax = 256;
/** The hashes of the names in the open object at each depth. */
const nameHashes = new Int32Array(jsonDepthMax * memberCountMax);
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
/** Whether the document that is being scanned has whitespace between its tokens. */
let hasSpace = false;

/** The valid JSON of an array or object in a parsed batch. If it is canonical, it has no whitespace. */
export class JsonDocument {
  constructor(readonly bytes: Uint8Array, readonly isCanonical: boolean) {}
}

/**
 * As `parseExactJson`, with a {@linkcode JsonDocument} for each `value` that is an array or an object. Returns
 * undefined if the text must be parsed in full, which also reports its errors.
 *
 * @param isExcerpt Set if the bytes are elements of `operations` instead of the body. The result is then an array.
 */
export function parseBatchJson(bytes: Uint8Array, isExcerpt: boolean): unknown {
  const cut = cutDocuments(bytes);
  if (cut === undefined || mayHaveEscapedName(cut.outline)) return undefined;
  try {
    // An outline that needs several steps has no value yet, and is declined.
    const body = parseExactJsonInSteps(isExcerpt ? `[${cut.outline}]` : cut.outline).next().value;
    const operations = isExcerpt ? body : Object(body).operations;
    let count = 0;
    for (const operation of Array.isArray(operations) ? operations : []) {
      if (Array.isArray(operation?.value)) operation.value = cut.documents[count++];
    }
    // A document is left over if it was not in an operation, or a repeated name has replaced it.
    return count === cut.documents.length ? body : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** Returns whether a batch stores exactly these bytes if they are the `value` of an operation. */
export function isStoredVerbatim(bytes: Uint8Array): boolean {
  hasSpace = false;
  return isContainer(bytes[0]) && containerEnd(bytes, 0, 0) === bytes.length && !hasSpace;
}

/** Returns every array or object that is named `value`, and the text with `[]` in the place of each. */
function cutDocuments(bytes: Uint8Array): { outline: string; documents: JsonDocument[] } | void {
  const documents: JsonDocument[] = [];
  let [outline, outlineEnd, savedBytes] = ["", 0, 0];
  for (let at = 0, scanned = bytes.subarray(0, probeSizeBytes); at < scanned.length;) {
    const nameStart = at;
    at = bytes[at] === quote ? checkedEnd(scanned, at, 0) : at + 1;
    if (at < 0) return;
    if (at - nameStart !== valueName.length) continue;
    if (!valueName.every((byte, index) => byte === bytes[nameStart + index])) continue;
    const start = memberValueStart(bytes, at);
    if (start < 0 || !isContainer(bytes[start])) continue;
    hasSpace = false;
    const end = containerEnd(bytes, start, 0);
    at = end < 0 ? checkedEnd(bytes, start, jsonDepthMax) : end;
    savedBytes += end < 0 ? start - at : at - start;
    if (at < 0 || savedBytes < -probeSizeBytes) return;
    const json = end > 0 && hasSpace ? compacted({ bytes, start, end }) : bytes.subarray(start, at);
    documents.push(new JsonDocument(json, end > 0));
    outline += `${decoder.decode(bytes.subarray(outlineEnd, start))}[]`;
    outlineEnd = at;
    scanned = bytes;
  }
  if (documents.length === 0) return;
  return { outline: outline + decoder.decode(bytes.subarray(outlineEnd)), documents };
}

function isContainer(first: number): boolean {
  return first === objectStart || first === arrayStart;
}

// Each function below returns the position after a part of JSON, or a negative number unless it is canonical.

function containerEnd(bytes: Uint8Array, start: number, depth: number): number {
  if (depth === jsonDepthMax) return declined;
  const closing = bytes[start] === objectStart ? objectEnd : arrayEnd;
  let at = spaceEnd(bytes, start + 1);
  if (at > start + 1) hasSpace = true;
  for (let count = 0; bytes[at] !== closing; count++) {
    if (closing === objectEnd) {
      const afterName = nameEnd(bytes, at, depth * memberCountMax, count);
      at = memberValueStart(bytes, afterName);
      if (at < 0) return declined;
      if (at > afterName + 1) hasSpace = true;
    }
    let end: number;
    if (bytes[at] === quote) end = stringEnd(bytes, at);
    else end = isContainer(bytes[at]) ? containerEnd(bytes, at, depth + 1) : literalEnd(bytes, at);
    at = nextItemStart(bytes, end, closing);
    if (at < 0) return declined;
    if (at > (bytes[at] === closing ? end : end + 1)) hasSpace = true;
  }
  return at + 1;
}

/** Declines a name that may repeat one of the `count` before it, or may be an integer, which JavaScript sorts first. */
function nameEnd(bytes: Uint8Array, start: number, firstSlot: number, count: number): number {
  const end = bytes[start] === quote && count < memberCountMax ? stringEnd(bytes, start) : declined;
  let hash = 0;
  for (let at = start + 1; at < end - 1; at++) hash = Math.imul(hash, 257) ^ bytes[at];
  for (let at = 0; at < count; at++) if (nameHashes[firstSlot + at] === hash) return declined;
  nameHashes[firstSlot + count] = hash;
  for (let at = start + 1; at < end; at++) if (bytes[at] > nine) return end;
  return declined;
}

/** Declines the escapes that may be spelled differently. */
function stringEnd(bytes: Uint8Array, start: number): number {
  let at = plainEnd(bytes, start + 1);
  if (bytes[at] === quote) return at + 1;
  const end = checkedEnd(bytes, start, 0);
  for (; at < end; at++) {
    if (bytes[at] === backslash && (bytes[++at] === letterU || bytes[at] === slash)) {
      return declined;
    }
  }
  return end;
}

/** Declines a number beyond the range of a double, which takes an exponent or over 308 digits. */
function literalEnd(bytes: Uint8Array, start: number): number {
  const end = checkedEnd(bytes, start, 0);
  if (bytes[start] > nine) return end;
  let mayOverflow = end - start > 308;
  for (let at = start; at < end; at++) mayOverflow ||= bytes[at] > nine;
  return mayOverflow && !Number.isFinite(Number(latin1Decode(bytes, start, end))) ? declined : end;
}
