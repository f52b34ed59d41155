import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import {
  getMetadata,
  isMetadataObject,
  putMetadata,
} from "../../../storage/archive/metadata_object.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { ifIntact } from "../../../storage/archive/object_store.ts";

const name = "p/point/x";
const content = { name: "x", version: 1_798_000_000_000_000 };

async function written(): Promise<{ store: FolderStore; bytes: Uint8Array }> {
  const store = new FolderStore(new MemoryDisk(), "archive");
  await putMetadata(store, name, content);
  const bytes = await store.get(name);
  ok(bytes !== undefined);
  return { store, bytes };
}

Deno.test("getMetadata() never gives another content, whichever bit is flipped and wherever it is cut", async () => {
  const { store, bytes } = await written();
  deepEqual(await getMetadata(store, name), content);
  const flipped = Array.from(
    { length: 8 * bytes.length },
    (_, bit) => bytes.with(bit >> 3, bytes[bit >> 3] ^ 1 << bit % 8),
  );
  const cut = Array.from(bytes, (_, length) => bytes.subarray(0, length));
  for (const damaged of [...flipped, ...cut]) {
    await store.put(name, damaged);
    const found = await ifIntact(getMetadata<typeof content>(store, name));
    if (found !== undefined) deepEqual({ name: found.name, version: found.version }, content);
  }
});

Deno.test("getMetadata() refuses a note under another name, and what is no object", async () => {
  const { store, bytes } = await written();
  await store.put("other/point/x", bytes);
  await rejects(getMetadata(store, "other/point/x"), { code: "object_damaged" });
  await store.put(name, new TextEncoder().encode("null"));
  await rejects(getMetadata(store, name), { code: "object_damaged" });
  equal(await getMetadata(store, "p/point/y"), undefined);
});

Deno.test("getMetadata() reads a note from before they had checksums", async () => {
  const { store } = await written();
  await store.put(name, new TextEncoder().encode(`${JSON.stringify(content)}\n`));
  deepEqual(await getMetadata(store, name), content);
});

Deno.test("isMetadataObject() knows pasts, points and drills, and no piece of a moment that is kept as `point`", () => {
  const notes = ["past/p.json", name, "p/kept/k/point/k", "p/drill/1.json"];
  const others = ["p/log/1-0.sst", "p/kept/point/log/1-0.sst", "p/backup/1-0-a/manifest.json"];
  deepEqual([...notes, ...others].filter(isMetadataObject), notes);
});
