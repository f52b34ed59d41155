import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { ArchiveError } from "../../../storage/archive/object_store.ts";
import { EncryptedStore } from "../../../storage/archive/encrypted_store.ts";
import { keyIdOf } from "../../../storage/archive/key_id.ts";
import { SeededRandom, SystemClock } from "../../../storage/env/mod.ts";
import { objectStoreSuite } from "../../suites/object_store_suite.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

const clock = new SystemClock();
const random = new SeededRandom(1);
const [oldKey, newKey] = [1, 2].map((fill) => new Uint8Array(32).fill(fill));
const secret = new TextEncoder().encode("a secret word ".repeat(10_000));

function stores(...keys: Uint8Array[]) {
  const inner = new FolderStore(new MemoryDisk(), "archive");
  const open = (...keys: Uint8Array[]) =>
    new EncryptedStore(inner, {
      keys: keys.map((bytes) => ({ id: `k${bytes[0]}`, bytes })),
      random,
      clock,
    });
  return { inner, open, store: open(...keys) };
}

function failsWith(code: string, text = ""): (error: unknown) => boolean {
  return (error) =>
    error instanceof ArchiveError && error.code === code && error.message.includes(text);
}

objectStoreSuite("SealedStore", () => ({ store: stores(newKey, oldKey).store, done() {} }));
objectStoreSuite("SealedStore without keys", () => ({ store: stores().store, done() {} }));

Deno.test("EncryptedStore.put() leaves nothing readable, and the same object never looks the same", async () => {
  const { inner, store } = stores(newKey);
  await store.put("a", secret);
  const first = await inner.get("a");
  await store.put("a", secret);
  ok(first !== undefined);
  ok(!new TextDecoder("latin1").decode(first).includes("secret"));
  ok(first.some((byte, at) => at > 40 && byte !== secret[at - 32]));
  ok((await inner.get("a"))?.toHex() !== first.toHex());
});

Deno.test("EncryptedStore.get() decrypts with every key of the file, and names the one that is missing", async () => {
  const { open, store } = stores(oldKey);
  await store.put("a", secret);
  const both = open(newKey, oldKey);
  await both.put("b", secret);
  deepEqual(await both.get("a"), secret);
  deepEqual([...both.usedKeyIds], ["k1"], "the new key is not in use");
  await rejects(open(newKey).get("a"), failsWith("key_missing", keyIdOf(oldKey)));
  await rejects(open().get("b"), failsWith("key_missing", keyIdOf(newKey)));
});

Deno.test("EncryptedStore.get() refuses an object that was not encrypted, once there is a key", async () => {
  const { inner, store } = stores(newKey);
  await inner.put("a", secret);
  await rejects(store.get("a"), failsWith("object_damaged", "not encrypted"));
});

Deno.test("EncryptedStore.get() refuses every change of an object", async () => {
  const { inner, store } = stores(newKey);
  await store.put("a", secret);
  await store.put("b", secret);
  const sealed = await inner.get("a");
  ok(sealed !== undefined);
  const chunkSizeBytes = 65_536 + 16;
  const head = sealed.slice(0, 32);
  const [first, second, last] = [0, 1, 2]
    .map((number) =>
      sealed.slice(32 + number * chunkSizeBytes, 32 + (number + 1) * chunkSizeBytes)
    );
  const changed: Record<string, Uint8Array> = {
    "cut behind a chunk": join(head, first, second),
    "cut in a chunk": sealed.slice(0, -1),
    "cut to its head": head,
    "cut in its head": head.slice(0, 20),
    "chunks swapped": join(head, second, first, last),
    "a chunk left out": join(head, second, last),
    "a chunk twice": join(head, first, first, second, last),
    "a byte added": join(sealed, new Uint8Array(1)),
    "another one of that name": join(await inner.get("b") ?? head),
  };
  for (const at of [0, 8, 12, 28, 32, 33 + chunkSizeBytes, sealed.length - 1]) {
    const flipped = sealed.slice();
    flipped[at] ^= 1;
    changed[`byte ${at} flipped`] = flipped;
  }
  for (const [name, bytes] of Object.entries(changed)) {
    await inner.put("a", bytes);
    await rejects(store.get("a"), failsWith("object_damaged"), name);
  }
  await inner.put("a", sealed);
  equal((await store.get("a"))?.length, secret.length);
});

function join(...parts: readonly Uint8Array[]): Uint8Array {
  return Uint8Array.from(parts.flatMap((part) => [...part]));
}

Deno.test("EncryptedStore.reencryptMetadata() encrypts notes with the first key, and leaves pieces alone", async () => {
  const { open, store } = stores(oldKey);
  const [metadata, segment] = ["past/a.json", "a/log/b.sst"];
  for (const name of [metadata, segment]) await store.put(name, Uint8Array.of(7));
  await open(newKey, oldKey).reencryptMetadata();
  deepEqual(await open(newKey).get(metadata), Uint8Array.of(7));
  await rejects(open(newKey).get(segment), failsWith("key_missing", keyIdOf(oldKey)));
});
