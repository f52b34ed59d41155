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
import { scanJson, type StoredEntry } from "../node/mod.ts";
import { latin1Bytes, latin1Encode } from "../../storage/env/mod.ts";
import { entryJson, type EntryShape, expiresAtJson, leaseJson } from "./entries.ts";
import { classifyJson, isPlainText, spaces } from "./json_bytes.ts";
import { unportablePart } from "./portable_json.ts";
import { writeVersionstamp } from "./times.ts";

/** Receives, once and in order, each entry of a page that is not known to be portable (`portable_json.ts`). */
type PortabilityCheck = (entry: StoredEntry) => void;

/** Constant ASCII in words of eight bytes, none of which is a NaN. Storing those is faster than a call that copies. */
interface Literal {
  readonly length: number;
  readonly words: readonly number[];
}

const jsonType = "application/json";
const textType = "text/plain";
const keyStart = literalOf('{"key":"');
const valueStart = literalOf('","value":');
const jsonSuffix = literalOf(`,"contentType":"${jsonType}","versionstamp":"`);
const textSuffix = literalOf(`","contentType":"${textType}","versionstamp":"`);
const usualEnd = literalOf('","expiresAt":null}');
/** Bytes of an entry beside its key, value and lease, at most. Includes the padding of its last literal. */
const frameSizeBytes = 144;
const chunkSizeBytes = 65_536;
const depthMax = 32;
const byteOrderMarkStart = 0xef;
const [quote, comma, openingBrace, backslash, space] = latin1Bytes('",{\\ ');
const encoder = new TextEncoder();

/** Returns an object with `entries`. @param rest Its other fields, as JSON. */
export function pageJson(
  entries: readonly StoredEntry[],
  shape: EntryShape,
  rest: string,
  check: PortabilityCheck,
): string | Uint8Array<ArrayBuffer> {
  return entriesJson(entries, shape, ['{"entries":[', `],${rest}}`], check);
}

/** Yields the entries of a large page in chunks. Commas belong between those. */
export function* pageChunks(
  entries: readonly StoredEntry[],
  shape: EntryShape,
  check: PortabilityCheck,
): Generator<string | Uint8Array> {
  let start = 0;
  let sizeBytes = 0;
  for (const [at, { key, bytes }] of entries.entries()) {
    sizeBytes += key.length + bytes.length + frameSizeBytes;
    if (sizeBytes < chunkSizeBytes && at < entries.length - 1) continue;
    yield entriesJson(entries.slice(start, at + 1), shape, ["", ""], check);
    start = at + 1;
    sizeBytes = 0;
  }
}

function entriesJson(
  entries: readonly StoredEntry[],
  shape: EntryShape,
  [head, tail]: readonly [string, string],
  check: PortabilityCheck,
): string | Uint8Array<ArrayBuffer> {
  let isCopied = !shape.isKeysOnly;
  let sizeBytes = head.length + tail.length;
  for (const entry of entries) {
    isCopied &&= entry.contentType === jsonType || entry.contentType === textType;
    sizeBytes += copySizeOf(entry);
  }
  if (isCopied) {
    const out = new PageWriter(sizeBytes, shape, check);
    out.text(head);
    for (let place = 0; place < entries.length; place++) out.entry(entries[place], place === 0);
    out.text(tail);
    const page = out.written();
    // Keys and values stand between ASCII, so none completes another.
    if (isUtf8(page)) return page;
  } else for (const entry of entries) check(entry);
  // Appending leaves all copying to the moment when the answer is sent.
  let texts = "";
  for (const entry of entries) {
    if (texts !== "") texts += ",";
    texts += entryJson(entry.key, entry, shape);
  }
  return head + texts + tail;
}

/** Writes one page into a buffer of its own, because a response may keep that. */
class PageWriter {
  readonly #shape: EntryShape;
  readonly #check: PortabilityCheck;
  #bytes: Uint8Array<ArrayBuffer>;
  #view: DataView;
  #length = 0;

  constructor(capacityBytes: number, shape: EntryShape, check: PortabilityCheck) {
    this.#shape = shape;
    this.#check = check;
    this.#bytes = new Uint8Array(capacityBytes);
    this.#view = new DataView(this.#bytes.buffer);
  }

  written(): Uint8Array<ArrayBuffer> {
    return this.#bytes.subarray(0, this.#length);
  }

  text(text: string): void {
    const { read, written } = encoder.encodeInto(text, this.#bytes.subarray(this.#length));
    this.#length += written;
    if (read === text.length) return;
    const rest = encoder.encode(text.slice(read));
    this.#makeRoom(rest.length);
    this.#bytes.set(rest, this.#length);
    this.#length += rest.length;
  }

  /** Appends an entry whose type is JSON or text. */
  entry(entry: StoredEntry, isFirst: boolean): void {
    this.#makeRoom(copySizeOf(entry));
    if (!isFirst) this.#bytes[this.#length++] = comma;
    if (this.#copy(entry)) return;
    this.#check(entry);
    this.text(entryJson(entry.key, entry, this.#shape));
  }

  /** Appends an entry. Returns false, and does not, if its key or its value cannot stand as it is. */
  #copy(entry: StoredEntry): boolean {
    const { key, bytes } = entry;
    const out = this.#bytes;
    const view = this.#view;
    let at = writeLiteral(view, this.#length, keyStart);
    for (let place = 0; place < key.length; place++) {
      const code = key.charCodeAt(place);
      if (code < space || code === quote || code === backslash) return false;
      out[at++] = code;
    }
    at = writeLiteral(view, at, valueStart);
    const isText = entry.contentType === textType;
    if (isText) out[at++] = quote;
    out.set(bytes, at);
    const end = at + bytes.length;
    view.setInt32(end, spaces);
    if (!(isText ? isPlainText(view, at, end) : this.#acceptJson(entry, at, end))) return false;
    at = writeLiteral(view, end, isText ? textSuffix : jsonSuffix);
    at = writeVersionstamp(view, at, entry.version);
    this.#length = entry.expiresAt === undefined && entry.lease === undefined
      ? writeLiteral(view, at, usualEnd)
      : latin1Encode(`","expiresAt":${expiresAtJson(entry)}${leaseJson(entry)}}`, out, at);
    return true;
  }

  /** Tells whether the copy of a value can stand as it is. If so, has its portability checked where necessary. */
  #acceptJson(entry: StoredEntry, start: number, end: number): boolean {
    const kind = classifyJson(this.#view, start, end);
    const first = this.#bytes[start];
    // Valid JSON may begin with a byte order mark, and have line breaks.
    if (kind === "control" || first === byteOrderMarkStart) return false;
    const isValid = (entry.isDocument === true && first === openingBrace) ||
      typeof scanJson(entry.bytes, depthMax) === "object";
    if (!isValid || kind === "portable") return isValid;
    if (this.#shape.isExact) return unportablePart(entry.bytes) === undefined;
    this.#check(entry);
    return true;
  }

  #makeRoom(sizeBytes: number): void {
    const neededBytes = this.#length + sizeBytes;
    if (neededBytes <= this.#bytes.length) return;
    const grown = new Uint8Array(Math.max(neededBytes, 2 * this.#bytes.length));
    grown.set(this.written());
    this.#bytes = grown;
    this.#view = new DataView(grown.buffer);
  }
}

/** Returns the room that copying an entry needs. */
function copySizeOf(entry: StoredEntry): number {
  return entry.key.length + entry.bytes.length + leaseJson(entry).length + frameSizeBytes;
}

function literalOf(text: string): Literal {
  const length = Math.ceil(text.length / 8);
  const view = new DataView(latin1Bytes(text.padEnd(8 * length)).buffer);
  const words = Array.from({ length }, (_, place) => view.getFloat64(8 * place, true));
  return { length: text.length, words };
}

/** Returns the end of the literal. Overwrites up to seven bytes after it. */
function writeLiteral(view: DataView, start: number, { length, words }: Literal): number {
  for (let place = 0; place < words.length; place++) {
    view.setFloat64(start + 8 * place, words[place], true);
  }
  return start + length;
}
