/**
 * Storages of unstorage over {@linkcode unstorageDriver}. `unstorage_test.ts` runs it.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { type Client, connect } from "../../client/mod.ts";
import { memory } from "../../client/memory.ts";
import { unstorageDriver } from "../../client/unstorage.ts";
import { importPackage } from "./package_run.ts";

const { createStorage } = await importPackage("unstorage@1.17.6");

type Storage = ReturnType<typeof createStorage>;

function test(name: string, run: (storage: Storage, db: Client) => Promise<void>): void {
  Deno.test(name, async () => {
    await using db = connect("http://test", { fetch: memory() });
    await run(createStorage({ driver: unstorageDriver(db) }), db);
  });
}

test("falsy values, text and objects come back", async (storage) => {
  for (const value of [0, false, "", "text", { a: [1] }]) {
    await storage.setItem("a:b", value);
    deepEqual(await storage.getItem("a:b"), value);
    equal(await storage.hasItem("a:b"), true);
  }
  await storage.setItem("a:b", null);
  equal(await storage.getItem("a:b"), null);
  equal(await storage.getItem("none"), null);
  equal(await storage.hasItem("none"), false);
});

test("bytes come back as bytes", async (storage) => {
  const bytes = Uint8Array.of(0, 255, 128);
  await storage.setItemRaw("a", bytes);
  deepEqual(await storage.getItemRaw("a"), bytes);
});

test("a ttl is in seconds", async (storage, db) => {
  await storage.setItem("a", 1, { ttl: 60 });
  const leftMs = Number((await db.getEntry("unstorage/a"))?.expiresAt) - Date.now();
  equal(Math.ceil(leftMs / 60_000), 1);
});

test("getKeys() keeps to its base and depth, and clear() too", async (storage, db) => {
  await storage.clear();
  await db.set("other", 1);
  for (const key of ["a", "b:a", "b:b:a", "c:a"]) await storage.setItem(key, 1);
  deepEqual(await storage.getKeys(), ["a", "b:a", "b:b:a", "c:a"]);
  deepEqual(await storage.getKeys("b"), ["b:a", "b:b:a"]);
  deepEqual(await storage.getKeys("", { maxDepth: 0 }), ["a"]);
  deepEqual(await storage.getKeys("b", { maxDepth: 1 }), ["b:a"]);
  await storage.removeItem("a");
  deepEqual(await storage.getKeys("", { maxDepth: 1 }), ["b:a", "c:a"]);
  await storage.clear();
  deepEqual(await storage.getKeys(), []);
  equal(await db.get("other"), 1);
});

test("a storage does not list, watch or clear a nested prefix", async (storage, db) => {
  const nested = createStorage({ driver: unstorageDriver(db, "unstorage/acme/") });
  const heard: string[] = [];
  const unwatch = await storage.watch((_: string, key: string) => heard.push(key));
  while (heard.length < 2) {
    await nested.setItem("a", 1);
    await storage.setItem("acme/b", 2);
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  await unwatch();
  deepEqual(new Set(heard), new Set(["acme:b"]));
  await nested.setMeta("a", { owner: "acme" });
  deepEqual({ ...await storage.getMeta("acme/a") }, {});
  deepEqual([await storage.getKeys(), await storage.hasItem("acme/a")], [["acme:b"], false]);
  await storage.clear();
  deepEqual([await storage.getKeys(), await nested.getKeys()], [[], ["a"]]);
});

test("watch() hears what other clients write", async (storage, db) => {
  const heard: string[] = [];
  const unwatch = await storage.watch((event: string, key: string) =>
    heard.push(`${event} ${key}`)
  );
  while (heard.length === 0) {
    await db.set("unstorage/a", 1);
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  equal(heard[0], "update a");
  await unwatch();
});
