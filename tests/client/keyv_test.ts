import { deepEqual, equal, rejects } from "node:assert/strict";
import { keyvStore } from "../../client/keyv.ts";
import { connect } from "../../client/mod.ts";
import { memory } from "../../client/memory.ts";
import { unstorageDriver } from "../../client/unstorage.ts";
import { runWithPackages } from "./package_run.ts";

Deno.test("keyvStore() passes the test suite of Keyv", () => runWithPackages("keyv_suite.ts"));

Deno.test("an adapter's clear() refuses an empty selector, and its TTL has its library's unit", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const [bare, store, driver] = [keyvStore(db, ""), keyvStore(db), unstorageDriver(db, "")];
  await store.set("a:1", "1", 3_600_000);
  await driver.setItem("b", "1", { ttl: 3_600 });
  await rejects(store.set("c", "1", NaN), { code: "invalid" });
  await rejects(driver.setItem("c", "1", { ttl: NaN }), { code: "invalid" });
  store.namespace = "";
  for (const one of [bare, store, driver]) await rejects(one.clear(), { code: "invalid" });
  const entries = await db.list({}).toArray();
  deepEqual(
    entries.map(({ expiresAt }) => Math.round((Number(expiresAt) - Date.now()) / 3_600_000)),
    [1, 1],
  );
});

Deno.test("keyvStore() clears its own keys only, with and without a namespace", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const store = keyvStore(db);
  await db.set("other", 1);
  await store.set("a:1", "1", 60_000.5);
  await store.set("b:1", "2");
  store.namespace = "a";
  await store.clear();
  deepEqual(await store.getMany(["a:1", "b:1"]), [undefined, undefined]);
  store.namespace = undefined;
  deepEqual(await store.getMany(["a:1", "b:1"]), [undefined, "2"]);
  await store.clear();
  equal(await store.has("b:1"), false);
  equal(await db.get("other"), 1);
});
