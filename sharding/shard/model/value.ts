/**
 * The envelope of a value: the bytes that a user key has in the tree, and a value in a command.
 *
 * ```
 * u8 flags and content type code | [u64 expiry] | [varint length, writer]
 *                                | [varint length, UTF-8 content type] | bytes, to the end
 *    bits 0–5  the code; 0: the content type follows in full
 *    bit 6     an expiry follows: in the tree the version from which on the value has expired, in a
 *              command the time to live after the command's version, in microseconds
 *    bit 7     a writer follows: node, "/", token, and perhaps a line break and a label, in UTF-8.
 *              A write that came over a link has the name of its cluster as a third line,
 *              and its time after the node (`origin.ts`).
 *              Leading spaces encode a role (`item_role.ts`)
 * ```
 *
 * With code 63, more fields follow the writer. Another first byte, or a code that is not known, is refused.
 *
 * ```
 * u8 "L" | varint length, lease id | u8 code of the content type
 * u8 "C" | u64 version of the creation | varint writes | varint length, lease id or nothing | u8 code
 * ```
 *
 * Common content types cost one byte. The writer is stored with the value, because the
 * history of a key names it as long as the value is kept. On disk since format 1: codes
 * are only added.
 *
 * @module
 */
import {
  ByteReader,
  ByteWriter,
  getU64,
  latin1Bytes,
  latin1Decode,
  MalformedBytesError,
  setU64,
  UnknownFormatError,
  writePooled,
} from "../../../storage/env/mod.ts";
import { writerWithRole } from "./item_role.ts";

/** Longest content type, in characters. */
export const contentTypeLengthMax = 255;

/** Content type of JSON, the only one that arithmetic works on. */
export const contentTypeJson = "application/json";

// On disk since format 1: the place in the list is the code; never renumber.
const contentTypes: readonly string[] = [
  "",
  "application/octet-stream",
  contentTypeJson,
  "text/plain",
  "text/plain;charset=utf-8",
  "text/plain; charset=utf-8",
  "text/plain;charset=UTF-8",
  "text/plain; charset=UTF-8",
  "text/html",
  "text/html; charset=utf-8",
  "application/msgpack",
  "application/x-ndjson",
  "text/csv",
  "application/xml",
  "image/png",
  "image/jpeg",
  "application/x-www-form-urlencoded",
];
const codes = new Map(contentTypes.map((name, code) => [name, code]));
const codeExplicit = 0;
const asciiText = /^[\x20-\x7e]*$/;
const codeMask = 0x3f;
const codeExtended = 63;
const fieldLease = 0x4c;
const fieldCounters = 0x43;
/** The bit of an envelope that expires. The tree looks for it too. */
export const expiryFlag = 0x40;
const flagWriter = 0x80;
const expirySizeBytes = 8;
const writerLengthMax = 512;
const writersKeptMax = 64;

/** A value to be written. */
export interface NewValue {
  readonly bytes: Uint8Array;
  readonly contentType: string;
  /** Time to live after the commit, in microseconds of versions, from 1; for ever by default. */
  readonly ttlMicros?: number;
  /** ID of the lease to attach the key to. */
  readonly lease?: string;
}

/** The creation and the number of writes of a key. A write that does not count drops them. */
export interface WriteCounters {
  /** Version of the commit that created the key. */
  readonly createdAt: number;
  /** Writes since then, including the first. */
  readonly writeCount: number;
}

/** A value with everything that was stored beside it. */
export interface StoredValue {
  readonly bytes: Uint8Array;
  readonly contentType: string;
  /** Version of the commit that wrote it. */
  readonly version: number;
  /** Version from which on the key has no value any more; undefined if it stays. */
  readonly expiresAt: number | undefined;
  /** ID of the lease with which the key is deleted; absent if it has none. */
  readonly lease?: string;
  /** Absent unless a counted write has replaced an earlier value. See `writeCountersOf`. */
  readonly counters?: WriteCounters;
}

/** The part of an envelope in front of the bytes. */
export interface EnvelopeHead {
  readonly contentType: string;
  /** In the tree a version, in a command a time to live; undefined if the value stays for ever. */
  readonly expiry?: number;
  /** One character a byte; empty if there is none. */
  readonly writer?: string;
  readonly lease?: string;
  readonly counters?: WriteCounters;
}

/** Appends a command's envelope of a value. The bytes are copied. */
export function encodeValue(out: ByteWriter, value: NewValue, writer?: string): void {
  const { contentType, ttlMicros: expiry, lease } = value;
  encodeHead(out, { contentType, expiry, writer, lease });
  out.bytes(value.bytes);
}

/** Appends the head of an envelope. */
export function encodeHead(out: ByteWriter, head: EnvelopeHead): void {
  const { contentType, expiry, writer = "", lease, counters } = head;
  const code = codes.get(contentType) ?? codeExplicit;
  const isPlain = lease === undefined && counters === undefined;
  out.u8(
    (isPlain ? code : codeExtended) | (expiry === undefined ? 0 : expiryFlag) |
      (writer === "" ? 0 : flagWriter),
  );
  if (expiry !== undefined) out.u64(expiry);
  if (writer !== "") out.latin1Prefixed(writer);
  if (!isPlain) {
    out.u8(counters === undefined ? fieldLease : fieldCounters);
    if (counters !== undefined) {
      out.u64(counters.createdAt);
      out.varint(counters.writeCount);
    }
    out.latin1Prefixed(lease ?? "");
    out.u8(code);
  }
  if (code !== codeExplicit) return;
  // Every running job has such a type, and the encoder is slow for short texts.
  if (asciiText.test(contentType)) out.latin1Prefixed(contentType);
  else out.bytesPrefixed(new TextEncoder().encode(contentType));
}

/** Kept for all calls: the first view of a new small array takes as long as the rest of a put's encoding. */
const headOut = new ByteWriter();

/** Appends an envelope after its length. The bytes are copied. */
export function encodeSizedValue(out: ByteWriter, bytes: Uint8Array, head: EnvelopeHead): void {
  headOut.clear();
  encodeHead(headOut, head);
  out.varint(headOut.length + bytes.length);
  out.bytes(headOut.view());
  out.bytes(bytes);
}

/**
 * Returns the start of the bytes in the envelope [start, end) of `source`.
 *
 * @throws {MalformedBytesError} if it is no envelope.
 */
export function valueBodyStart(source: Uint8Array, start: number, end: number): number {
  const position = contentTypeStart(source, start, end);
  if (isExtended(source[start])) return extendedHead(source, position, end).bodyStart;
  if (checkedCode(source[start]) !== codeExplicit) return position;
  const reader = new ByteReader(source, position, end);
  reader.bytesPrefixed();
  return reader.position;
}

/** Returns the content type of the envelope [start, end) of `source`. */
export function valueContentType(source: Uint8Array, start: number, end: number): string {
  const position = contentTypeStart(source, start, end);
  if (isExtended(source[start])) return extendedHead(source, position, end).contentType;
  const code = checkedCode(source[start]);
  if (code !== codeExplicit) return contentTypes[code];
  return decodeType(new ByteReader(source, position, end));
}

/** Returns the expiry of the envelope [start, end) of `source`; `Infinity` if it has none. */
export function valueExpiry(source: Uint8Array, start: number, end: number): number {
  if ((source[start] & expiryFlag) === 0 || start >= end) return Infinity;
  if (end - start < 1 + expirySizeBytes) throw new MalformedBytesError("A value ends too early");
  const expiry = getU64(source, start + 1);
  if (!Number.isSafeInteger(expiry)) {
    throw new MalformedBytesError("An expiry is not a safe integer");
  }
  return expiry;
}

/** Returns the expiry of an envelope as clients see it: undefined if it has none. */
export function expiresAtOf(
  source: Uint8Array,
  start: number,
  end: number,
): number | undefined {
  const expiry = valueExpiry(source, start, end);
  return expiry === Infinity ? undefined : expiry;
}

/** Returns the lease of the envelope [start, end) of `source`; undefined if it has none. */
export function leaseOf(source: Uint8Array, start = 0, end = source.length): string | undefined {
  if (!isExtended(source[start])) return undefined;
  return extendedHead(source, contentTypeStart(source, start, end), end).lease;
}

/** Returns the counters of an envelope; undefined if it has none. */
export function countersOf(envelope: Uint8Array): WriteCounters | undefined {
  if (!isExtended(envelope[0])) return undefined;
  const end = envelope.length;
  return extendedHead(envelope, contentTypeStart(envelope, 0, end), end).counters;
}

/** Returns the counters of a value. Without any, its own commit counts as the creation of the key. */
export function writeCountersOf(
  { counters, version }: Pick<StoredValue, "counters" | "version">,
): WriteCounters {
  return counters ?? { createdAt: version, writeCount: 1 };
}

/** Returns an envelope without its counters: a copy if it has any, else the same bytes. */
export function withoutCounters(envelope: Uint8Array): Uint8Array {
  if (countersOf(envelope) === undefined) return envelope;
  const { bytes, contentType, expiresAt: expiry, lease } = decodeValue(envelope, 0);
  const writer = valueWriter(envelope, 0, envelope.length);
  const out = new ByteWriter(envelope.length);
  encodeHead(out, { contentType, expiry, writer, lease });
  out.bytes(bytes);
  return out.view();
}

/** Adds the lease and the counters of the envelope [start, end) of `source` to a value. */
export function withExtendedFields<Value extends StoredValue>(
  value: Value,
  source: Uint8Array,
  start: number,
  end: number,
): Value {
  if (!isExtended(source[start])) return value;
  const { lease, counters } = extendedHead(source, contentTypeStart(source, start, end), end);
  return withLease(counters === undefined ? value : { ...value, counters }, lease);
}

/** Adds a lease to a value. Most have none, and keep their shape. */
export function withLease<Value extends StoredValue>(
  value: Value,
  lease: string | undefined,
): Value {
  return lease === undefined ? value : { ...value, lease };
}

/** Returns the writer of the envelope [start, end) of `source`; empty if it names none. */
export function valueWriter(source: Uint8Array, start: number, end: number): string {
  if (start >= end || (source[start] & flagWriter) === 0) return "";
  const position = start + 1 + ((source[start] & expiryFlag) === 0 ? 0 : expirySizeBytes);
  return new ByteReader(source, position, end).latin1Prefixed();
}

/**
 * Returns the value in an envelope of the tree. Its bytes are a view of the envelope's.
 *
 * @throws {MalformedBytesError} if it is no envelope.
 */
export function decodeValue(envelope: Uint8Array, version: number): StoredValue {
  const value = {
    bytes: envelope.subarray(valueBodyStart(envelope, 0, envelope.length)),
    contentType: valueContentType(envelope, 0, envelope.length),
    version,
    expiresAt: expiresAtOf(envelope, 0, envelope.length),
  };
  return withExtendedFields(value, envelope, 0, envelope.length);
}

/**
 * Returns a command's envelope as it is to stand in the tree: with an expiry instead of a time to
 * live. A copy if it has one, else the same bytes.
 */
export function settledEnvelope(envelope: Uint8Array, version: number): Uint8Array {
  const ttlMicros = valueExpiry(envelope, 0, envelope.length);
  if (ttlMicros === Infinity) return envelope;
  const settled = envelope.slice();
  const expiry = expiryOf(version, ttlMicros);
  setU64(new DataView(settled.buffer), 1, expiry);
  return settled;
}

/** Returns a copy of an envelope that expires later by some microseconds. */
export function withLaterExpiry(envelope: Uint8Array, micros: number): Uint8Array {
  // The `slice` of a Buffer is no copy.
  const later = new Uint8Array(envelope);
  const expiry = expiryOf(valueExpiry(envelope, 0, envelope.length), micros);
  setU64(new DataView(later.buffer), 1, expiry);
  return later;
}

/** Returns a copy of an envelope with another expiry, or with none for `Infinity`. */
export function withExpiry(envelope: Uint8Array, expiry: number): Uint8Array {
  const rest = envelope.subarray((envelope[0] & expiryFlag) === 0 ? 1 : 1 + expirySizeBytes);
  const restStart = expiry === Infinity ? 1 : 1 + expirySizeBytes;
  const changed = new Uint8Array(restStart + rest.length);
  changed[0] = expiry === Infinity ? envelope[0] & ~expiryFlag : envelope[0] | expiryFlag;
  if (expiry !== Infinity) setU64(new DataView(changed.buffer), 1, expiry);
  changed.set(rest, restStart);
  return changed;
}

/** Returns a copy of an envelope with another writer. @param out Receives it, if given. */
export function withWriter(
  envelope: Uint8Array,
  writer: string,
  out?: ByteWriter,
): Uint8Array {
  if (out === undefined) return writePooled((pooled) => void withWriter(envelope, writer, pooled));
  const start = out.length;
  out.u8(writer === "" ? envelope[0] & ~flagWriter : envelope[0] | flagWriter);
  if ((envelope[0] & expiryFlag) !== 0) out.bytes(envelope.subarray(1, 1 + expirySizeBytes));
  if (writer !== "") out.latin1Prefixed(writer);
  out.bytes(envelope.subarray(contentTypeStart(envelope, 0, envelope.length)));
  return out.buffer.subarray(start, out.length);
}

/** Returns the version at which a value that is written at `version` expires. */
export function expiryOf(version: number, ttlMicros: number): number {
  return Math.min(version + ttlMicros, Number.MAX_SAFE_INTEGER - 1);
}

/** Returns the start of the content type, or of the bytes if a code stands for it. */
function contentTypeStart(source: Uint8Array, start: number, end: number): number {
  if (start >= end) throw new MalformedBytesError("A value has no first byte");
  const flags = source[start];
  let position = start + 1;
  if ((flags & expiryFlag) !== 0) position += expirySizeBytes;
  if ((flags & flagWriter) !== 0) {
    const sizeBytes = position < end ? source[position] : 0;
    if (sizeBytes < 0x80) position += 1 + sizeBytes;
    else {
      const reader = new ByteReader(source, position, end);
      reader.bytesPrefixed();
      position = reader.position;
    }
  }
  if (position > end) throw new MalformedBytesError("A value ends inside its header");
  return position;
}

function isExtended(first: number): boolean {
  return (first & codeMask) === codeExtended;
}

/** Reads the fields that follow the writer under code 63. */
function extendedHead(
  source: Uint8Array,
  position: number,
  end: number,
): EnvelopeHead & { readonly bodyStart: number } {
  const reader = new ByteReader(source, position, end);
  const field = reader.remaining === 0 ? undefined : reader.u8();
  if (field !== fieldLease && field !== fieldCounters) {
    throw new UnknownFormatError(
      `A value has code ${codeExtended}, which requires a newer release`,
    );
  }
  const counters = field === fieldCounters
    ? { createdAt: reader.u64(), writeCount: reader.varint() }
    : undefined;
  const named = reader.latin1Prefixed();
  const lease = counters !== undefined && named === "" ? undefined : named;
  const code = checkedCode(reader.u8());
  const contentType = code === codeExplicit ? decodeType(reader) : contentTypes[code];
  return { lease, counters, contentType, bodyStart: reader.position };
}

function checkedCode(first: number): number {
  const code = first & codeMask;
  if (code >= contentTypes.length) {
    throw new UnknownFormatError(`A value has code ${code}, which requires a newer release`);
  }
  return code;
}

/** Reason for which a key has no value any more. On disk since format 1: never renumber. All others are refused. */
export const TombstoneCause = { deleted: 0, expired: 1 } as const;

/** One of {@linkcode TombstoneCause}. */
export type TombstoneCause = typeof TombstoneCause[keyof typeof TombstoneCause];

/** Returns a tombstone's bytes, owned by the caller. */
export function encodeTombstone(cause: TombstoneCause, writer: string): Uint8Array {
  const out = new ByteWriter(1 + writer.length);
  out.u8(cause);
  out.latin1(writer);
  return out.copy();
}

/** Reads the tombstone [start, end) of `source`. @throws {UnknownFormatError} */
export function decodeTombstone(
  source: Uint8Array,
  start: number,
  end: number,
): { readonly isExpired: boolean; readonly writer: string } {
  if (start === end) return { isExpired: false, writer: "" };
  const cause = source[start];
  if (cause !== TombstoneCause.deleted && cause !== TombstoneCause.expired) {
    throw new UnknownFormatError(
      `A tombstone has cause ${cause}, which requires a newer release`,
    );
  }
  return {
    isExpired: cause === TombstoneCause.expired,
    writer: latin1Decode(source, start + 1, end),
  };
}

/** A node and a token by their names. */
export interface WriterNames {
  /** Node that took the request; empty for the leader's own commands, an expiry and a drop. */
  readonly node: string;
  /** Name of the client's token; empty without tokens. */
  readonly token: string;
  /** Label of the transaction, if it had one. */
  readonly label?: string;
  /** The cluster that took the write, if it came over a link. */
  readonly cluster?: string;
}

/** Makes the writers that one node names in commands. */
export class WriterTexts {
  readonly #node: string;
  readonly #known = new Map<string, string>();

  constructor(nodeName: string) {
    this.#node = nodeName;
  }

  /** Returns the writer for a token. */
  of(token: string, label?: string): string {
    if (label !== undefined) return this.of(`${token}\n${label}`);
    let text = this.#known.get(token);
    if (text === undefined) {
      const bytes = new TextEncoder().encode(`${this.#node}/${token}`);
      text = latin1Decode(bytes, 0, Math.min(bytes.length, writerLengthMax));
      if (this.#known.size >= writersKeptMax) this.#known.clear();
      this.#known.set(token, text);
    }
    return text;
  }
}

/** Returns the names in a writer. */
export function writerNames(writer: string): WriterNames {
  const text = writerWithRole(writer, "job");
  const [who, label, cluster] = new TextDecoder().decode(latin1Bytes(text)).split("\n");
  const slash = who.indexOf("/");
  // The details of an origin follow the node's name (`origin.ts`).
  const [node] = who.split(/[~/]/, 1);
  const names = { node, token: slash < 0 ? "" : who.slice(slash + 1) };
  if (cluster !== undefined) {
    return { ...names, ...label !== "" && { label }, ...cluster && { cluster } };
  }
  return label === undefined ? names : { ...names, label };
}

/** Reads a content type that is stored in full. Nearly all are ASCII, and need no decoder. */
function decodeType(reader: ByteReader): string {
  const text = reader.latin1Prefixed();
  return asciiText.test(text) ? text : new TextDecoder().decode(latin1Bytes(text));
}
