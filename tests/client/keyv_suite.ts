/**
 * The test suite of Keyv, over {@linkcode keyvStore}. `keyv_test.ts` runs it.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { keyvStore } from "../../client/keyv.ts";
import { type Client, connect } from "../../client/mod.ts";
import { memory } from "../../client/memory.ts";
import { importPackage } from "./package_run.ts";

const { default: keyvTests, keyvIteratorTests } = await importPackage("@keyv/test-suite@2.1.2");
const { default: Keyv } = await importPackage("keyv@5.6.0");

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

Deno.test("unprefixed keys are shared with clients of earlier releases", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const keyv = new Keyv({ store: keyvStore(db), useKeyPrefix: false });
  for (const key of ["a", "b"]) await db.set(`keyv/${key}`, '{"value":"old"}');
  equal(await keyv.get("a"), "old");
  await keyv.set("a", "new");
  equal(JSON.parse(String(await db.get("keyv/a"))).value, "new");
  await db.set("keyv/a", '{"value":"newer"}');
  equal(await keyv.get("a"), "newer");
  for (let at = 0; at < 120; at++) await keyv.set(`k${at}`, at);
  equal(await keyv.delete("b"), true);
  await keyv.clear();
  deepEqual(await db.list({ prefix: "" }).toArray(), []);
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
  const { default: Keyv6 } = await importPackage("keyv@6.3.0");
  for (const [Class, expected] of [[Keyv, false], [Keyv6, [true, false]]]) {
    await using db = connect("http://test", { fetch: memory() });
    const keyv = new Class({ store: keyvStore(db), namespace: "a" });
    await keyv.set("present", 1);
    deepEqual(await keyv.deleteMany(["present", "absent"]), expected);
    equal(await keyv.get("present"), undefined);
  }
});
