/**
 * Header compression (RFC 7541). Responses use plain literals, so only the decoder has a table.
 *
 * @module
 */
import { latin1Decode } from "../../../storage/env/mod.ts";
import { ConnectionError } from "./frames.ts";
import { decodeHuffman } from "./huffman.ts";

/** A name and a value. Fields of the tables are shared between requests, and must not be changed. */
export type Field = [name: string, value: string];

const staticTable: Field[] = (
  ":authority|:method GET|:method POST|:path /|:path /index.html|:scheme http|:scheme https|" +
  ":status 200|:status 204|:status 206|:status 304|:status 400|:status 404|:status 500|" +
  "accept-charset|accept-encoding gzip, deflate|accept-language|accept-ranges|accept|" +
  "access-control-allow-origin|age|allow|authorization|cache-control|content-disposition|" +
  "content-encoding|content-language|content-length|content-location|content-range|content-type|" +
  "cookie|date|etag|expect|expires|from|host|if-match|if-modified-since|if-none-match|if-range|" +
  "if-unmodified-since|last-modified|link|location|max-forwards|proxy-authenticate|" +
  "proxy-authorization|range|referer|refresh|retry-after|server|set-cookie|" +
  "strict-transport-security|transfer-encoding|user-agent|vary|via|www-authenticate"
).split("|").map((text) => {
  const [name, ...value] = text.split(" ");
  return [name, value.join(" ")];
});

/** The protocol's default size of the dynamic table. */
export const tableSizeBytesMax = 4_096;
const fieldOverheadBytes = 32;
const noBytes = new Uint8Array(0);

/** The decoder of one connection. */
export class HeaderDecoder {
  /** Oldest first. */
  readonly #table: Field[] = [];
  #sizeBytes = 0;
  #sizeBytesMax = tableSizeBytesMax;
  #bytes: Uint8Array = noBytes;
  #at = 0;
  #end = 0;

  /** Returns the fields of the block in [start, end). @throws {ConnectionError} */
  decode(bytes: Uint8Array, start: number, end: number): Field[] {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
    const fields: Field[] = [];
    while (this.#at < end) {
      const first = bytes[this.#at];
      if (first >= 0x80) fields.push(this.#field(this.#integer(0x7f)));
      else if ((first & 0xe0) !== 0x20) fields.push(this.#literal(first >= 0x40));
      else if (fields.length === 0) this.#resize(this.#integer(0x1f));
      else throw malformed("a table size follows a field");
    }
    this.#bytes = noBytes;
    return fields;
  }

  #resize(sizeBytes: number): void {
    if (sizeBytes > tableSizeBytesMax) throw malformed("the table size is too large");
    this.#sizeBytesMax = sizeBytes;
    this.#evict();
  }

  #literal(isIndexed: boolean): Field {
    const index = this.#integer(isIndexed ? 0x3f : 0x0f);
    const field: Field = [index === 0 ? this.#text() : this.#field(index)[0], this.#text()];
    if (!isIndexed) return field;
    this.#table.push(field);
    this.#sizeBytes += sizeOf(field);
    this.#evict();
    return field;
  }

  #evict(): void {
    while (this.#sizeBytes > this.#sizeBytesMax) {
      this.#sizeBytes -= sizeOf(this.#table.shift() as Field);
    }
  }

  #field(index: number): Field {
    const field = index <= staticTable.length
      ? staticTable[index - 1]
      : this.#table[this.#table.length + staticTable.length - index];
    if (field === undefined) throw malformed("a field has an unknown index");
    return field;
  }

  #integer(mask: number): number {
    if (this.#at >= this.#end) throw malformed("a header block is truncated");
    let value = this.#bytes[this.#at++] & mask;
    if (value < mask) return value;
    for (let shift = 0; shift <= 21 && this.#at < this.#end; shift += 7) {
      const byte = this.#bytes[this.#at++];
      value += (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw malformed("an integer is truncated or too large");
  }

  #text(): string {
    const bytes = this.#bytes;
    const isHuffman = bytes[this.#at] >= 0x80;
    const length = this.#integer(0x7f);
    const start = this.#at;
    const end = this.#at += length;
    if (end > this.#end) throw malformed("a string is truncated");
    return isHuffman ? decodeHuffman(bytes, start, end) : latin1Decode(bytes, start, end);
  }
}

/** Returns the size of fields as the protocol's limits count it. `encodeFields` never needs more. */
export function listSizeOf(fields: readonly Field[]): number {
  let sizeBytes = 0;
  for (let at = 0; at < fields.length; at++) sizeBytes += sizeOf(fields[at]);
  return sizeBytes;
}

/** Writes fields without indexing, and returns their end. */
export function encodeFields(fields: readonly Field[], out: Uint8Array, at: number): number {
  for (const field of fields) {
    out[at++] = 0;
    at = encodeText(field[1], out, encodeText(field[0].toLowerCase(), out, at));
  }
  return at;
}

/** Writes `:status` in at most five bytes, and returns its end. */
export function encodeStatus(status: number, out: Uint8Array, at: number): number {
  out[at++] = status === 200 ? 0x88 : 0x08;
  return status === 200 ? at : encodeText(String(status), out, at);
}

function encodeText(text: string, out: Uint8Array, at: number): number {
  out[at++] = Math.min(text.length, 0x7f);
  let rest = text.length - 0x7f;
  for (; rest >= 0x80; rest >>= 7) out[at++] = rest | 0x80;
  if (rest >= 0) out[at++] = rest;
  for (let index = 0; index < text.length; index++) out[at++] = text.charCodeAt(index);
  return at;
}

function sizeOf(field: Field): number {
  return field[0].length + field[1].length + fieldOverheadBytes;
}

function malformed(reason: string): ConnectionError {
  return new ConnectionError("compression", reason);
}
