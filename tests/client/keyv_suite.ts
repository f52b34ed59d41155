/**
 * The test suite of Keyv, over {@linkcode keyvStore}. `keyv_test.ts` runs it.
 *
 * @module
 */
import { deepEqual, equal, notEqual, ok, rejects, throws } from "node:assert/strict";
import { type KeyvStore, keyvStore } from "../../client/keyv.ts";
import { type Client, connect } from "../../client/mod.ts";
import { memory } from "../../client/memory.ts";
import { importPackage } from "./package_run.ts";

const { default: keyvTests, keyvIteratorTests } = await importPackage("@keyv/test-suite@2.1.2");
const { default: Keyv } = await importPackage("keyv@5.6.0");
const { default: Keyv6 } = await importPackage("keyv@6.3.0");

type Work = (context: { expect: typeof expect }) => unknown;

/** The few words of vitest that the suite uses. */
const expect = Object.assign((value: unknown) => ({
  toBe: (want: unknown) => ok(Object.is(value, want), `${value} is not ${want}`),
  toEqual: (want: unknown) => deepEqual(value, want),
  toBeTruthy: () => ok(value),
  toBeFalsy: () => ok(!value),
  toBeNull: () => equal(value, null),
  toBeUndefined: () => equal(value, undefined),
  toBeDefined: () => ok(value !== undefined),
}), { assertions: () => {} });

let db: Client;

for (const part of [keyvTests, keyvIteratorTests]) {
  const before: Work[] = [];
  const after: Work[] = [];
  const test = {
    beforeEach: (work: Work) => before.push(work),
    afterEach: (work: Work) => after.push(work),
    it: (name: string, run: Work) =>
      Deno.test(name, async () => {
        db = connect("http://test", { fetch: memory() });
        for (const work of [...before, run, ...after]) await work({ expect });
        await db[Symbol.asyncDispose]();
      }),
  };
  part(test, Keyv, () => keyvStore(db));
}

Deno.test("without key prefixes, clear() deletes the keys that its namespace wrote", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const open = (namespace: string) =>
    new Keyv({ store: keyvStore(db), namespace, useKeyPrefix: false });
  await open("a").set("user:1", "A");
  await open("b").set("user:2", "B");
  deepEqual(await Array.fromAsync(open("a").iterator()), [["user:1", "A"]]);
  await open("a").clear();
  deepEqual([await open("a").get("user:1"), await open("b").get("user:2")], [undefined, "B"]);
});

Deno.test("an unprefixed entry of 0.6.0 belongs to the namespace that wrote it last", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const writeOld = (namespace: string, key: string) =>
    db.atomic().set(`keyv/${key}`, JSON.stringify({ value: namespace }))
      .set(`keyv/${namespace}:(bare):${key}`, "{}").commit();
  const [a, b] = ["a", "b"].map((namespace) =>
    new Keyv({ store: keyvStore(db), namespace, useKeyPrefix: false, throwOnErrors: true })
  );
  const keys = ["cleared", "deleted", "replaced"];
  for (const namespace of ["b", "a"]) for (const key of keys) await writeOld(namespace, key);
  deepEqual(await b.get(keys), [undefined, undefined, undefined]);
  deepEqual([await b.has("deleted"), await Array.fromAsync(b.iterator())], [false, []]);
  equal(await b.delete("deleted"), false);
  await b.set("replaced", "b");
  await b.clear();
  deepEqual(await Array.fromAsync(a.iterator()), keys.map((key) => [key, "a"]));
  deepEqual([await a.has("deleted"), await a.delete("deleted")], [true, true]);
  await a.set("replaced", "new");
  deepEqual(await a.get(keys), ["a", undefined, "new"]);
  equal(await db.get("keyv/replaced"), undefined);
  await writeOld("a", "replaced");
  deepEqual(await Array.fromAsync(a.iterator()), [["cleared", "a"], ["replaced", "a"]]);
  for (let at = 0; at < 120; at++) await writeOld("a", `k${at}`);
  await a.clear();
  deepEqual(await db.list({ prefix: "" }).toArray(), []);
});

const setups = [
  { name: "Keyv 5", Class: Keyv, options: {} },
  { name: "Keyv 5 without key prefixes", Class: Keyv, options: { useKeyPrefix: false } },
  { name: "Keyv 6", Class: Keyv6, options: { checkExpired: false } },
];

for (const { name, Class, options } of setups) {
  const open = (store: KeyvStore, namespace?: string) =>
    new Class({ store, namespace, throwOnErrors: true, ...options });

  Deno.test(`no call of ${name} crosses a namespace`, async () => {
    await using db = connect("http://test", { fetch: memory() });
    const namespaces = ["a", "ab", "a/b", "b", ...Class === Keyv6 ? ["a:b"] : []];
    const keys = ["k", "b:k", "b::k", ":k", "/b:k"];
    const instances = namespaces.map((namespace) => open(keyvStore(db), namespace));
    // Keyv 5 itself takes a key that starts with the namespace for a prefixed one.
    const keysOf = (namespace: string) => keys.filter((key) => !key.startsWith(`${namespace}:`));
    for (const keyv of instances) {
      const own = keysOf(keyv.namespace);
      deepEqual(await keyv.hasMany(own), own.map(() => false));
      deepEqual(await keyv.get(own), own.map(() => undefined));
      await keyv.deleteMany(own);
      await keyv.setMany(own.map((key) => ({ key, value: keyv.namespace })));
    }
    for (const keyv of instances) {
      const own = keysOf(keyv.namespace);
      deepEqual(await keyv.hasMany(own), own.map(() => true));
      deepEqual(await keyv.get(own), own.map(() => keyv.namespace));
      const entries = own.toSorted().map((key) => [key, keyv.namespace]);
      deepEqual((await Array.fromAsync(keyv.iterator())).sort(), entries.sort());
      await keyv.clear();
    }
    deepEqual(await db.list({ prefix: "" }).toArray(), []);
  });

  Deno.test(`${name} cannot reach another namespace through a shared store`, async () => {
    for (const namespaces of [["a", "b"], ["a", undefined], [undefined, "b"]]) {
      await using db = connect("http://test", { fetch: memory() });
      const store = keyvStore(db);
      const first = open(store, namespaces[0]);
      const second = open(store, namespaces[1]);
      await second.set("k", "second").catch(() => {});
      notEqual(await first.get("k").catch(() => {}), "second");
      deepEqual(await Array.fromAsync(first.iterator()).catch(() => []), []);
      await rejects(store.clear(), { code: "invalid" });
    }
  });

  Deno.test(`has() and clear() of ${name} ask for no values`, async () => {
    const fake = memory();
    const requests: string[] = [];
    await using db = connect("http://test", {
      fetch: (url, init) => {
        requests.push(`${init?.method ?? "GET"} ${url} ${init?.body}`);
        return fake(url, init);
      },
    });
    const keyv = open(keyvStore(db), "a");
    await keyv.set("key", 1);
    requests.length = 0;
    deepEqual([await keyv.has("key"), await keyv.has("ke")], [true, false]);
    await keyv.clear();
    const readsValues = (request: string) =>
      request.startsWith("GET")
        ? !request.includes("keys_only")
        : request.includes('"get"') && !request.includes("(bare)");
    deepEqual(requests.filter(readsValues), []);
    equal(await keyv.has("key"), false);
  });
}

Deno.test("a namespace with a separator is refused, and the advice keeps its entries", async () => {
  await using db = connect("http://test", { fetch: memory() });
  for (const [Class, namespace] of [[Keyv, "a:b"], [Keyv6, "a::b"], [Keyv6, "a:"]]) {
    throws(() => new Class({ store: keyvStore(db), namespace }), { code: "invalid" });
  }
  for (const key of ["keyv/a:b:k", "keyv/a::b::k", "keyv/a:b::k"]) {
    await db.set(key, JSON.stringify({ value: key }));
  }
  const read = (Class: typeof Keyv, prefix: string, namespace: string) =>
    new Class({ store: keyvStore(db, prefix), namespace }).get("k");
  equal(await read(Keyv, "keyv/a:", "b"), "keyv/a:b:k");
  equal(await read(Keyv6, "keyv/a::", "b"), "keyv/a::b::k");
  equal(await read(Keyv6, "keyv/", "a:b"), "keyv/a:b::k");
});

Deno.test("cache-manager caches in one namespace", async () => {
  const { createCache } = await importPackage("cache-manager@8.0.1");
  await using db = connect("http://test", { fetch: memory() });
  const [a, b] = ["a", "b"].map((namespace) =>
    createCache({ stores: [new Keyv6({ store: keyvStore(db), namespace })] })
  );
  equal(await a.wrap("k", () => "a", 3_600_000), "a");
  equal(await b.wrap("k", () => "b"), "b");
  await b.clear();
  deepEqual([await a.wrap("k", () => "other"), await b.get("k")], ["a", undefined]);
  ok((await db.getEntry("keyv/a::k"))?.expiresAt);
});

Deno.test("instances that share a store keep the location of their keys", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const store = keyvStore(db);
  const instances = ["a", "b"].map((namespace) => new Keyv({ store, namespace }));
  for (const keyv of instances) await keyv.set("k", 1);
  const entries = await db.list({ prefix: "" }).toArray();
  deepEqual(entries.map(({ key }) => key), ["keyv/a:k", "keyv/b:k"]);
});

Deno.test("clear() fails on a shared store instead of deleting another namespace", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const store = keyvStore(db);
  const open = (namespace: string) => new Keyv({ store, namespace, throwOnErrors: true });
  const first = open("renamed");
  first.namespace = "a";
  await open("a").set("k", 1);
  await first.clear();
  equal(await first.get("k"), undefined);
  const second = open("b");
  await second.set("k", 2);
  await rejects(first.clear(), { code: "invalid" });
  equal(await second.get("k"), 2);
});

Deno.test("without a namespace, clear() also deletes the keys of earlier releases", async () => {
  await using db = connect("http://test", { fetch: memory() });
  for (const key of ["keyv/old", "other"]) await db.set(key, '{"value":1}');
  await new Keyv({ store: keyvStore(db), namespace: undefined, useKeyPrefix: false }).clear();
  deepEqual((await db.list({ prefix: "" }).toArray()).map(({ key }) => key), ["other"]);
});

Deno.test("deleteMany() gives Keyv 5 one result, and Keyv 6 one for each key", async () => {
  for (const [Class, expected] of [[Keyv, false], [Keyv6, [true, false]]]) {
    await using db = connect("http://test", { fetch: memory() });
    const keyv = new Class({ store: keyvStore(db), namespace: "a" });
    await keyv.set("present", 1);
    deepEqual(await keyv.deleteMany(["present", "absent"]), expected);
    equal(await keyv.get("present"), undefined);
  }
});
