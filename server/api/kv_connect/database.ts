/**
 * The databases of KV Connect: the place of their keys and values in the cluster.
 *
 * | URL           | key in the cluster                |
 * | ------------- | --------------------------------- |
 * | `/`           | the key as Deno writes it         |
 * | `/db/NAME`    | `db/NAME/`, and then the same key |
 *
 * | value of Deno     | content type                                                  |
 * | ----------------- | ------------------------------------------------------------- |
 * | `Uint8Array`      | `application/octet-stream`; any type that is not below is one |
 * | `KvU64`           | `application/x-deno-u64`: 8 bytes, little-endian              |
 * | all others        | `application/x-deno-v8`: as V8 writes them                    |
 *
 * Deno writes a key as a list of parts, each after a byte with its type. Keys that are no such list belong to
 * other clients: a database does not show them.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { contentTypeU64, contentTypeV8, type NewValue, type StoredEntry } from "../../node/mod.ts";
import { RequestError } from "../../formats/errors.ts";
import { keyText } from "../../formats/keys.ts";
import { keySizeBytesMax } from "../../formats/limits.ts";
import { type KvEntry, ValueEncoding } from "../../formats/kv_messages.ts";

/** Beginning of the URLs of databases with a name. */
export const databasePathPrefix = "/db/";

const namePattern = /^[A-Za-z0-9._-]{1,64}$/;
const firstKey = "\x01";
const keysEnd = "\x28";
const contentTypeBytes = "application/octet-stream";
const u64SizeBytes = 8;

/** A database. */
export class KvDatabase {
  /** Empty for the one at `/`. */
  readonly name: string;
  readonly #prefix: string;

  /** @param path That of a request. @throws {RequestError} `not_found` if the name cannot be one. */
  constructor(path: string) {
    const isNamed = path.startsWith(databasePathPrefix);
    this.name = isNamed ? path.slice(databasePathPrefix.length).split("/", 1)[0] : "";
    this.#prefix = isNamed ? `db/${this.name}/` : "";
    if (!isNamed || namePattern.test(this.name)) return;
    const message = "Cannot open the database: a name has 1 to 64 letters, digits, and . _ -";
    throw new RequestError("not_found", message);
  }

  /** Path of its metadata, and of the endpoint without what follows. */
  get path(): string {
    return this.name === "" ? "" : databasePathPrefix + this.name;
  }

  /** Beginning of the keys of its messages: a queue of `/v1/queue`. Deno does not see them. */
  get queuePrefix(): string {
    return `${this.#prefix}messages/`;
  }

  /** Largest key that can be written. */
  get keySizeBytesMax(): number {
    return keySizeBytesMax - this.#prefix.length;
  }

  /** Returns its id in a cluster: a UUID that is the same on every node. */
  idIn(clusterId: string): string {
    const hash = createHash("sha256").update(`${clusterId}/${this.name}`).digest("hex");
    return [[0, 8], [8, 12], [12, 16], [16, 20], [20, 32]]
      .map(([start, end]) => hash.slice(start, end)).join("-");
  }

  /** Returns a key as the cluster has it. */
  storedKey(key: string): string {
    return this.#prefix + key;
  }

  /** Returns a range as the cluster has it, without keys that Deno cannot have written. */
  storedRange(start: string, end: string): { readonly start: string; readonly end: string } {
    return {
      start: this.#prefix + (start < firstKey ? firstKey : start),
      end: this.#prefix + (end > keysEnd ? keysEnd : end),
    };
  }

  /** Returns an entry of the cluster as Deno has it; undefined if its key belongs to another client. */
  entryOf({ key, bytes, contentType, version }: StoredEntry): KvEntry | undefined {
    const own = key.slice(this.#prefix.length);
    if (!isKvKey(own)) return undefined;
    const encoding = contentType === contentTypeV8
      ? ValueEncoding.v8
      // The client ends the process over one of another length.
      : contentType === contentTypeU64 && bytes.length === u64SizeBytes
      ? ValueEncoding.u64
      : ValueEncoding.bytes;
    return { key: own, value: bytes, encoding, version };
  }
}

/** Returns a value of Deno as the cluster has it; undefined if it is none. */
export function storedValue(bytes: Uint8Array, encoding: number): NewValue | undefined {
  switch (encoding) {
    case ValueEncoding.v8:
      return { bytes, contentType: contentTypeV8 };
    case ValueEncoding.bytes:
      return { bytes, contentType: contentTypeBytes };
    case ValueEncoding.u64:
      return bytes.length === u64SizeBytes ? { bytes, contentType: contentTypeU64 } : undefined;
    default:
      return undefined;
  }
}

/** Tells whether a key is a list of one or more parts, as Deno writes it. */
export function isKvKey(key: string): boolean {
  let position = 0;
  while (position < key.length) {
    const end = partEnd(key, position);
    if (!(end <= key.length)) return false;
    position = end;
  }
  return key.length > 0;
}

/** Returns the end of the part at a position; `NaN` or too large if there is none. */
function partEnd(key: string, start: number): number {
  const type = key.charCodeAt(start);
  switch (type) {
    case 0x01:
    case 0x02:
      return textEnd(key, start, type === 0x02);
    // Integers of more than eight bytes, negative or positive, with their length.
    case 0x0b:
      return start + 2 + (0xff - key.charCodeAt(start + 1));
    case 0x1d:
      return start + 2 + key.charCodeAt(start + 1);
    case 0x21:
      return start + 9;
    case 0x26:
    case 0x27:
      return start + 1;
    default:
      return type > 0x0b && type < 0x1d ? start + 1 + Math.abs(type - 0x14) : NaN;
  }
}

/** Bytes end with a zero. One among them is followed by 255. */
function textEnd(key: string, start: number, isText: boolean): number {
  let end = key.indexOf("\0", start + 1);
  while (end >= 0 && key.charCodeAt(end + 1) === 0xff) end = key.indexOf("\0", end + 2);
  if (end < 0) return NaN;
  const text = isText ? key.slice(start + 1, end).replaceAll("\0\xff", "\0") : "";
  return keyText(text) === undefined ? NaN : end + 1;
}
