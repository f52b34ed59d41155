/**
 * An {@linkcode ObjectStore} that encrypts whole objects on their way into another one.
 *
 * ```
 * object := magic 8 bytes | key id 4 bytes | salt 16 bytes | CRC-32 of all before it | chunk*
 * chunk  := ciphertext of up to 65,536 bytes | tag 16 bytes
 * ```
 *
 * Each object has a key of its own, made of the key, the salt and the object's name. So an object under
 * another name cannot be read. The nonce of a chunk is its number, and whether it is the last one: chunks
 * cannot be left out, added or swapped. On disk since format 1.
 *
 * An archive is encrypted from its beginning or not at all: else whoever can write to the store could put
 * objects of their own there.
 *
 * Source: the STREAM construction (Hoang, Reyhanitabar, Rogaway and Vizár 2015), as in the files of `age`.
 *
 * @module
 */
import { createCipheriv, createDecipheriv, hkdfSync } from "node:crypto";
import { crc32 } from "node:zlib";
import type { Clock, NamedKey, Random } from "../env/mod.ts";
import { CopyPacer } from "./copy_pacer.ts";
import { isMetadataObject } from "./metadata_object.ts";
import {
  ArchiveError,
  type ListOptions,
  type ObjectStore,
  type StoredObject,
} from "./object_store.ts";
import { idSizeBytes, keyIdOf } from "./key_id.ts";

const keySizeBytes = 32;
const algorithm = "chacha20-poly1305";
const magic = new TextEncoder().encode("ankyseal");
const saltSizeBytes = 16;
const headSizeBytes = magic.length + idSizeBytes + saltSizeBytes + 4;
const chunkSizeBytes = 65_536;
const tagSizeBytes = 16;
/** Chunks between two pauses for requests: half a megabyte takes about a millisecond. */
const chunksPerTurn = 8;

/** Options of a {@linkcode EncryptedStore}. */
export interface EncryptedStoreOptions {
  /** The first encrypts, all decrypt. Without keys objects are neither encrypted nor decrypted. */
  readonly keys: readonly NamedKey[];
  /** Makes the salts. */
  readonly random: Pick<Random, "bytes">;
  readonly clock: Clock;
}

/** Encrypts and decrypts objects. */
export class EncryptedStore implements ObjectStore {
  /** Ids of the keys that the objects read so far were encrypted with. */
  readonly usedKeyIds: Set<string> = new Set();
  readonly #inner: ObjectStore;
  readonly #options: EncryptedStoreOptions;
  readonly #keys: ReadonlyMap<string, NamedKey>;

  constructor(inner: ObjectStore, options: EncryptedStoreOptions) {
    this.#inner = inner;
    this.#options = options;
    this.#keys = new Map(options.keys.map((key) => [keyIdOf(key.bytes), key]));
  }

  get remarks(): ReadonlySet<string> | undefined {
    return this.#inner.remarks;
  }

  get respondedAtMs(): number | undefined {
    return this.#inner.respondedAtMs;
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    const [key] = this.#options.keys;
    await this.#inner.put(
      name,
      key === undefined ? bytes : await this.#seal(name, bytes, key.bytes),
    );
  }

  async get(name: string): Promise<Uint8Array | undefined> {
    const bytes = await this.#inner.get(name);
    if (bytes === undefined) return undefined;
    const isSealed = magic.every((byte, at) => bytes[at] === byte);
    if (isSealed) return await this.#unseal(name, bytes);
    if (this.#keys.size === 0) return bytes;
    const advice = "an unencrypted archive cannot be given a key: start a new archive, or set " +
      "--archive-key-file none (--key-file none on the command line)";
    throw damaged(name, `it is not encrypted, or corrupt; ${advice}`);
  }

  /** Encrypts notes anew that are under an older key. Unlike backups they never expire, and would keep it in use. */
  async reencryptMetadata(): Promise<void> {
    const olderIds = [...this.#keys.keys()].slice(1);
    for (const { name } of olderIds.length === 0 ? [] : await this.#inner.list("")) {
      const sealed = isMetadataObject(name) ? await this.#inner.get(name) : undefined;
      if (sealed === undefined || !olderIds.includes(keyIdIn(sealed))) continue;
      // Whoever reads a damaged one tells of it.
      const bytes = await this.#unseal(name, sealed).catch(() => undefined);
      if (bytes !== undefined) await this.put(name, bytes);
    }
  }

  async list(prefix: string, options?: ListOptions): Promise<readonly StoredObject[]> {
    const found = await this.#inner.list(prefix, options);
    if (this.#keys.size === 0) return found;
    return found.map(({ name, sizeBytes }) => ({ name, sizeBytes: plainSizeBytes(sizeBytes) }));
  }

  delete(name: string): Promise<void> {
    return this.#inner.delete(name);
  }

  /** Not for encrypted objects: their names are a part of their keys. */
  get copy(): ObjectStore["copy"] {
    return this.#keys.size === 0 ? this.#inner.copy?.bind(this.#inner) : undefined;
  }

  async #seal(name: string, bytes: Uint8Array, key: Uint8Array): Promise<Uint8Array> {
    const salt = this.#options.random.bytes(saltSizeBytes);
    const objectKey = deriveKey(key, { salt, name });
    const chunkCount = Math.max(1, Math.ceil(bytes.length / chunkSizeBytes));
    const sealed = new Uint8Array(headSizeBytes + bytes.length + chunkCount * tagSizeBytes);
    sealed.set(magic);
    sealed.set(Uint8Array.fromHex(keyIdOf(key)), magic.length);
    sealed.set(salt, magic.length + idSizeBytes);
    viewOf(sealed).setUint32(headSizeBytes - 4, checksumOfHead(sealed), true);
    const pacer = new CopyPacer(this.#options.clock);
    let at = headSizeBytes;
    for (let number = 0; number < chunkCount; number++) {
      if (number % chunksPerTurn === 0 && number > 0) await pacer.pause(0);
      const start = number * chunkSizeBytes;
      const nonce = nonceOf(number, { isLast: number === chunkCount - 1 });
      const cipher = createCipheriv(algorithm, objectKey, nonce, { authTagLength: tagSizeBytes });
      const chunk = cipher.update(bytes.subarray(start, start + chunkSizeBytes));
      cipher.final();
      sealed.set(chunk, at);
      sealed.set(cipher.getAuthTag(), at + chunk.length);
      at += chunk.length + tagSizeBytes;
    }
    return sealed;
  }

  async #unseal(name: string, sealed: Uint8Array): Promise<Uint8Array> {
    if (sealed.length < headSizeBytes + tagSizeBytes) throw damaged(name, "it is truncated");
    const wanted = viewOf(sealed).getUint32(headSizeBytes - 4, true);
    if (checksumOfHead(sealed) !== wanted) throw damaged(name, "its header checksum is wrong");
    const saltStart = magic.length + idSizeBytes;
    const keyId = keyIdIn(sealed);
    const key = this.#keys.get(keyId);
    if (key === undefined) {
      const given = [...this.#keys].map(([known, { id }]) =>
        id === known ? id : `${known} (${id})`
      );
      const have = given.length === 0 ? "none was given" : `given: ${given}`;
      const message = `Cannot read ${name}: it is encrypted with the key ${keyId}, and ${have}`;
      throw new ArchiveError("key_missing", message);
    }
    const salt = sealed.subarray(saltStart, saltStart + saltSizeBytes);
    const objectKey = deriveKey(key.bytes, { salt, name });
    const bytes = new Uint8Array(plainSizeBytes(sealed.length));
    const pacer = new CopyPacer(this.#options.clock);
    let filled = 0;
    for (let number = 0, at = headSizeBytes; at < sealed.length; number++) {
      if (number % chunksPerTurn === 0 && number > 0) await pacer.pause(0);
      const end = Math.min(at + chunkSizeBytes + tagSizeBytes, sealed.length);
      const tagStart = Math.max(at, end - tagSizeBytes);
      const nonce = nonceOf(number, { isLast: end === sealed.length });
      const cipher = createDecipheriv(algorithm, objectKey, nonce, { authTagLength: tagSizeBytes });
      try {
        cipher.setAuthTag(sealed.subarray(tagStart, end));
        const chunk = cipher.update(sealed.subarray(at, tagStart));
        cipher.final();
        bytes.set(chunk, filled);
        filled += chunk.length;
      } catch (error) {
        throw damaged(name, `authentication of the data at offset ${at} failed`, error);
      }
      at = end;
    }
    this.usedKeyIds.add(key.id);
    return bytes;
  }
}

function keyIdIn(sealed: Uint8Array): string {
  return sealed.subarray(magic.length, magic.length + idSizeBytes).toHex();
}

function deriveKey(key: Uint8Array, of: { salt: Uint8Array; name: string }): Uint8Array {
  const text = `archive object ${of.name}`;
  return new Uint8Array(hkdfSync("sha256", key, of.salt, text, keySizeBytes));
}

function nonceOf(number: number, { isLast }: { isLast: boolean }): Uint8Array {
  const nonce = new Uint8Array(12);
  viewOf(nonce).setUint32(0, number, true);
  if (isLast) nonce[11] = 1;
  return nonce;
}

/** Returns the size of an object before it was encrypted. */
function plainSizeBytes(sealedSizeBytes: number): number {
  const restBytes = sealedSizeBytes - headSizeBytes;
  const chunkCount = Math.ceil(restBytes / (chunkSizeBytes + tagSizeBytes));
  return Math.max(0, restBytes - chunkCount * tagSizeBytes);
}

function checksumOfHead(sealed: Uint8Array): number {
  return crc32(sealed.subarray(0, headSizeBytes - 4));
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

function damaged(name: string, why: string, cause?: unknown): ArchiveError {
  return new ArchiveError("object_damaged", `Cannot read ${name}: ${why}`, { cause });
}
