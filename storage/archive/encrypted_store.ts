/**
 * An {@linkcode ObjectStore} that encrypts whole objects before it passes them to another store.
 *
 * ```
 * object := magic 8 bytes | key id 4 bytes | salt 16 bytes | CRC-32 of all before it | chunk*
 * chunk  := ciphertext of up to 65,536 bytes | tag 16 bytes
 * ```
 *
 * Each object has its own key, derived from the archive's key, the salt and the object's name, so a renamed object
 * cannot be decrypted. The nonce of a chunk contains its number and whether it is the last, so chunks cannot be
 * removed, added or reordered. On disk since format 1.
 *
 * A store with keys rejects unencrypted objects. Otherwise, anyone with write access could insert data.
 *
 * Source: the STREAM construction (Hoang, Reyhanitabar, Rogaway and Vizár 2015), as in the files of `age`.
 *
 * @module
 */
import { createCipheriv, createDecipheriv, hkdfSync } from "node:crypto";
import { crc32 } from "node:zlib";
import type { Clock, NamedKey, Random } from "../env/mod.ts";
import { CopyPacer } from "./copy_pacer.ts";
import { isMetadataObject, originalName } from "./metadata_object.ts";
import {
  ArchiveError,
  corrupt,
  type ListOptions,
  type ObjectStore,
  type StoredObject,
} from "./object_store.ts";
import { idSizeBytes, keyIdOf } from "./key_id.ts";

const keySizeBytes = 32;
const algorithm = "chacha20-poly1305";
const magic = new TextEncoder().encode("ankyseal");
const saltSizeBytes = 16;
const headerSizeBytes = magic.length + idSizeBytes + saltSizeBytes + 4;
const chunkSizeBytes = 65_536;
const tagSizeBytes = 16;
/** Chunks to process before yielding to the event loop. Half a megabyte takes about a millisecond. */
const chunksPerSlice = 8;

/** Options of an {@linkcode EncryptedStore}. */
export interface EncryptedStoreOptions {
  /** The first encrypts, all decrypt. Without keys objects are neither encrypted nor decrypted. */
  readonly keys: readonly NamedKey[];
  /** Generates the salts. */
  readonly random: Pick<Random, "bytes">;
  readonly clock: Clock;
}

/** Encrypts and decrypts objects. */
export class EncryptedStore implements ObjectStore {
  /** Ids of the keys that the objects read so far were encrypted with. */
  readonly usedKeyIds: Set<string> = new Set();
  observer: ObjectStore["observer"];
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

  get lifecycleRule(): ObjectStore["lifecycleRule"] {
    return this.#inner.lifecycleRule;
  }

  get respondedAtMs(): number | undefined {
    return this.#inner.respondedAtMs;
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    const [key] = this.#options.keys;
    await this.#inner.put(
      name,
      key === undefined ? bytes : await this.#encrypt(name, bytes, key.bytes),
    );
  }

  async get(name: string): Promise<Uint8Array | undefined> {
    const bytes = await this.#inner.get(name);
    if (bytes === undefined) return undefined;
    const isEncrypted = magic.every((byte, at) => bytes[at] === byte);
    if (isEncrypted) return await this.#decrypt(name, bytes);
    if (this.#keys.size === 0) return bytes;
    const advice = "an unencrypted archive cannot be given a key: start a new archive, or set " +
      "--archive-key-file none (--key-file none on the command line)";
    throw corrupt(name, `it is not encrypted, or corrupt; ${advice}`);
  }

  /** Re-encrypts the metadata objects that use an older key. They never expire, so that key could never be retired. */
  async reencryptMetadata(): Promise<void> {
    const olderIds = [...this.#keys.keys()].slice(1);
    for (const { name } of olderIds.length === 0 ? [] : await this.#inner.list("")) {
      const encrypted = isMetadataObject(originalName(name))
        ? await this.#inner.get(name)
        : undefined;
      if (encrypted === undefined || !olderIds.includes(keyIdIn(encrypted))) continue;
      // A corrupt object is skipped here, and reported by verification.
      const bytes = await this.#decrypt(name, encrypted).catch(() => undefined);
      if (bytes !== undefined) await this.put(name, bytes);
    }
  }

  async list(prefix: string, options?: ListOptions): Promise<readonly StoredObject[]> {
    const found = await this.#inner.list(prefix, options);
    if (this.#keys.size === 0) return found;
    return found.map((object) => ({ ...object, sizeBytes: plainSizeBytes(object.sizeBytes) }));
  }

  delete(name: string): Promise<void> {
    return this.#inner.delete(name);
  }

  /** Undefined with encryption, because an object's key depends on its name. */
  get copy(): ObjectStore["copy"] {
    return this.#keys.size === 0 ? this.#inner.copy?.bind(this.#inner) : undefined;
  }

  async #encrypt(name: string, bytes: Uint8Array, key: Uint8Array): Promise<Uint8Array> {
    const salt = this.#options.random.bytes(saltSizeBytes);
    const objectKey = deriveKey(key, { salt, name });
    const chunkCount = Math.max(1, Math.ceil(bytes.length / chunkSizeBytes));
    const encrypted = new Uint8Array(headerSizeBytes + bytes.length + chunkCount * tagSizeBytes);
    encrypted.set(magic);
    encrypted.set(Uint8Array.fromHex(keyIdOf(key)), magic.length);
    encrypted.set(salt, magic.length + idSizeBytes);
    viewOf(encrypted).setUint32(headerSizeBytes - 4, headerChecksum(encrypted), true);
    const pacer = new CopyPacer(this.#options.clock);
    let at = headerSizeBytes;
    for (let number = 0; number < chunkCount; number++) {
      if (number % chunksPerSlice === 0 && number > 0) await pacer.pause(0);
      const start = number * chunkSizeBytes;
      const nonce = nonceOf(number, { isLast: number === chunkCount - 1 });
      const cipher = createCipheriv(algorithm, objectKey, nonce, { authTagLength: tagSizeBytes });
      const chunk = cipher.update(bytes.subarray(start, start + chunkSizeBytes));
      cipher.final();
      encrypted.set(chunk, at);
      encrypted.set(cipher.getAuthTag(), at + chunk.length);
      at += chunk.length + tagSizeBytes;
    }
    return encrypted;
  }

  async #decrypt(name: string, encrypted: Uint8Array): Promise<Uint8Array> {
    if (encrypted.length < headerSizeBytes + tagSizeBytes) throw corrupt(name, "it is truncated");
    const expected = viewOf(encrypted).getUint32(headerSizeBytes - 4, true);
    if (headerChecksum(encrypted) !== expected) throw corrupt(name, "its header checksum is wrong");
    const saltStart = magic.length + idSizeBytes;
    const keyId = keyIdIn(encrypted);
    const key = this.#keys.get(keyId);
    if (key === undefined) {
      const given = [...this.#keys].map(([known, { id }]) =>
        id === known ? id : `${known} (${id})`
      );
      const have = given.length === 0 ? "none was given" : `given: ${given}`;
      const message = `Cannot read ${name}: it is encrypted with the key ${keyId}, and ${have}`;
      throw new ArchiveError("key_missing", message);
    }
    const salt = encrypted.subarray(saltStart, saltStart + saltSizeBytes);
    const objectKey = deriveKey(key.bytes, { salt, name });
    const bytes = new Uint8Array(plainSizeBytes(encrypted.length));
    const pacer = new CopyPacer(this.#options.clock);
    let filled = 0;
    for (let number = 0, at = headerSizeBytes; at < encrypted.length; number++) {
      if (number % chunksPerSlice === 0 && number > 0) await pacer.pause(0);
      const end = Math.min(at + chunkSizeBytes + tagSizeBytes, encrypted.length);
      const tagStart = Math.max(at, end - tagSizeBytes);
      const nonce = nonceOf(number, { isLast: end === encrypted.length });
      const cipher = createDecipheriv(algorithm, objectKey, nonce, { authTagLength: tagSizeBytes });
      try {
        cipher.setAuthTag(encrypted.subarray(tagStart, end));
        const chunk = cipher.update(encrypted.subarray(at, tagStart));
        cipher.final();
        bytes.set(chunk, filled);
        filled += chunk.length;
      } catch (error) {
        throw corrupt(name, `authentication of the data at offset ${at} failed`, { cause: error });
      }
      at = end;
    }
    this.usedKeyIds.add(key.id);
    return bytes;
  }
}

function keyIdIn(encrypted: Uint8Array): string {
  return encrypted.subarray(magic.length, magic.length + idSizeBytes).toHex();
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
function plainSizeBytes(encryptedSizeBytes: number): number {
  const restBytes = encryptedSizeBytes - headerSizeBytes;
  const chunkCount = Math.ceil(restBytes / (chunkSizeBytes + tagSizeBytes));
  return Math.max(0, restBytes - chunkCount * tagSizeBytes);
}

function headerChecksum(encrypted: Uint8Array): number {
  return crc32(encrypted.subarray(0, headerSizeBytes - 4));
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
