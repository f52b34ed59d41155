import { deepEqual, rejects } from "node:assert/strict";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { checkStore } from "../../../storage/archive/store_check.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

const clock = new SystemClock();

/** A store that does one thing in another way. */
function storeWith(changes: Partial<FolderStore>): FolderStore {
  return Object.assign(new FolderStore(new MemoryDisk(), "archive"), changes);
}

Deno.test("checkStore() leaves nothing, and passes on what the store's owner must know", async () => {
  const remarks = new Set(["It keeps versions"]);
  const store = Object.assign(storeWith({}), { remarks });
  deepEqual((await checkStore({ store, clock })).remarks, ["It keeps versions"]);
  deepEqual(await store.list(""), []);
  const slow = storeWith({ list: () => Promise.resolve([]) });
  deepEqual((await checkStore({ store: slow, clock })).remarks.length, 1, "its listings are old");
});

Deno.test("checkStore() finds a store that returns something else, or does not delete", async () => {
  const other = storeWith({ get: () => Promise.resolve(new Uint8Array(3)) });
  await rejects(checkStore({ store: other, clock }), /differs from what was written/);
  const keeping = storeWith({ delete: () => Promise.resolve() });
  await rejects(checkStore({ store: keeping, clock }), /still there/);
});
