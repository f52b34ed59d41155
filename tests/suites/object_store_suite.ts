/**
 * Tests of the {@linkcode ObjectStore} contract, run against each implementation.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import type { ObjectStore } from "../../storage/archive/object_store.ts";

/** A store made for one test. */
export interface StoreUnderTest {
  /** An empty store. */
  readonly store: ObjectStore;
  /** Removes the store after the test. */
  done(): void | Promise<void>;
}

/** Registers the tests for one implementation. */
export function objectStoreSuite(
  name: string,
  make: () => StoreUnderTest | Promise<StoreUnderTest>,
): void {
  for (const [criterion, run] of Object.entries(objectStoreContract)) {
    Deno.test(`${name} ${criterion}`, async () => {
      const under = await make();
      try {
        await run(under.store);
      } finally {
        await under.done();
      }
    });
  }
}

function bytesOf(sizeBytes: number): Uint8Array {
  return Uint8Array.from({ length: sizeBytes }, (_, at) => at * 31 + (at >> 8));
}

async function putAll(store: ObjectStore, names: readonly string[]): Promise<void> {
  await Promise.all(names.map((name) => store.put(name, bytesOf(name.length))));
}

async function namesIn(store: ObjectStore, prefix: string, after?: string): Promise<string[]> {
  return (await store.list(prefix, after === undefined ? undefined : { after }))
    .map(({ name }) => name);
}

/** The tests, by name. Each needs an empty store. */
export const objectStoreContract: Record<string, (store: ObjectStore) => Promise<void>> = {
  "put() keeps objects of every size, and list() tells the sizes": async (store) => {
    const sizes = [0, 1, 65_535, 65_536, 65_537, 300_000];
    for (const size of sizes) await store.put(`p/${size}`, bytesOf(size));
    for (const size of sizes) deepEqual(await store.get(`p/${size}`), bytesOf(size));
    const found = await store.list("p/");
    deepEqual(found.map(({ sizeBytes }) => sizeBytes), sizes.toSorted(asText));
  },

  "get() of what is not there is undefined": async (store) => {
    equal(await store.get("a"), undefined);
    await store.put("a/b", bytesOf(1));
    equal(await store.get("a/c"), undefined);
    equal(await store.get("a/b/c"), undefined);
  },

  "get() gives bytes that belong to the caller": async (store) => {
    const given = bytesOf(3);
    await store.put("a", given);
    given.fill(9);
    (await store.get("a"))?.fill(7);
    deepEqual(await store.get("a"), bytesOf(3));
  },

  "put() may be repeated, also at the same time": async (store) => {
    await Promise.all([1, 2, 3, 4].map(() => store.put("a/b/c", bytesOf(9))));
    await store.put("a/b/c", bytesOf(9));
    deepEqual(await store.get("a/b/c"), bytesOf(9));
    deepEqual(await namesIn(store, ""), ["a/b/c"]);
  },

  "list() goes by the beginning of names, in their order": async (store) => {
    const names = ["log/1-0.sst", "log/10-1.sst", "log/2-1.sst", "log-old", "point/A_b", "z"];
    await putAll(store, names.toReversed());
    deepEqual(await namesIn(store, ""), names.toSorted());
    deepEqual(await namesIn(store, "log/"), names.slice(0, 3));
    deepEqual(await namesIn(store, "log/1"), names.slice(0, 2));
    deepEqual(await namesIn(store, "log"), ["log-old", ...names.slice(0, 3)]);
    deepEqual(await namesIn(store, "none/"), []);
    deepEqual(await namesIn(store, "log/1-0.sst/"), []);
  },

  "list() begins behind a name": async (store) => {
    const names = ["a/1", "a/2", "a/3", "a/4", "a/5", "a/6", "b"];
    await putAll(store, names);
    deepEqual(await namesIn(store, "a/", "a/2"), names.slice(2, 6));
    deepEqual(await namesIn(store, "a/", "a/25"), names.slice(2, 6));
    deepEqual(await namesIn(store, "a/", "a/6"), []);
    deepEqual(await namesIn(store, "", "a/5"), names.slice(5));
  },

  "delete() takes one object, and harms nothing if there is none": async (store) => {
    await putAll(store, ["a/b/1", "a/b/2", "a/c"]);
    await store.delete("a/b/1");
    await store.delete("a/b/1");
    await store.delete("none/at/all");
    deepEqual(await namesIn(store, ""), ["a/b/2", "a/c"]);
    equal(await store.get("a/b/1"), undefined);
    await store.delete("a/b/2");
    await store.put("a/b/3", bytesOf(2));
    deepEqual(await namesIn(store, "a/"), ["a/b/3", "a/c"]);
  },

  "copy() makes another object, if the store can": async (store) => {
    if (store.copy === undefined) return;
    await store.put("a/b", bytesOf(9));
    await store.copy("a/b", "kept/x/b");
    await store.copy("a/b", "kept/x/b");
    await store.copy("a/none", "kept/x/none");
    await store.delete("a/b");
    deepEqual(await store.get("kept/x/b"), bytesOf(9));
    deepEqual(await namesIn(store, ""), ["kept/x/b"]);
  },
};

function asText(left: number, right: number): number {
  return String(left) < String(right) ? -1 : 1;
}
