import { deepEqual, equal, ok } from "node:assert/strict";
import { keyvStore } from "../../../client/keyv.ts";
import { memory } from "../../../client/memory.ts";
import { type Client, connect } from "../../../client/mod.ts";
import { unstorageDriver } from "../../../client/unstorage.ts";
import { withApp } from "../../support/server/real_node.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { patient } from "../stand_ins.ts";

const large = "x".repeat(100_000);

Deno.test("an adapter's existence check sees the writes that were called before it", async () => {
  const fake = memory();
  const fetch: typeof globalThis.fetch = async (url, init) => {
    // Lets a list overtake a batch.
    if (init?.method === "POST") await new Promise((resolve) => setTimeout(resolve));
    return fake(url, init);
  };
  await using db = connect("http://test", { fetch });
  const [store, driver] = [keyvStore(db), unstorageDriver(db)];
  equal((await Promise.all([store.set("a", "1"), store.has("a")]))[1], true);
  equal((await Promise.all([store.delete("a"), store.has("a")]))[1], false);
  equal((await Promise.all([driver.setItem("a", "1"), driver.hasItem("a")]))[1], true);
  equal((await Promise.all([driver.removeItem("a"), driver.hasItem("a")]))[1], false);
});

Deno.test("adapters download no values to check, list, watch or clear keys", () =>
  withApp(new MemoryDisk(), async (app) => {
    let sizeBytes = 0;
    const watching = Promise.withResolvers<void>();
    const fetch: typeof globalThis.fetch = async (url, init) => {
      const response = await app.fetch(new Request(url, init));
      if (String(url).includes("/v1/watch")) watching.resolve();
      const meter = new TransformStream<Uint8Array, Uint8Array>({
        transform(chunk, controller) {
          sizeBytes += chunk.length;
          controller.enqueue(chunk);
        },
      });
      return new Response(response.body?.pipeThrough(meter), response);
    };
    await using db = connect("http://127.0.0.1", { ...patient, fetch, routing: false });
    const [store, driver] = [keyvStore(db), unstorageDriver(db)];
    const heard = Promise.withResolvers<string>();
    const stop = driver.watch((event, key) => heard.resolve(`${event} ${key}`));
    await watching.promise;
    await driver.setItem("ab", large);
    equal(await heard.promise, "update ab");
    stop();
    deepEqual([await driver.hasItem("a"), await driver.hasItem("ab")], [false, true]);
    deepEqual(await driver.getKeys(), ["ab"]);
    await driver.clear();
    store.namespace = "a";
    await db.atomic().set("keyv/old", large).set("keyv/a:(bare):old", "{}").commit();
    for (const key of ["a:prefixed", "own"]) await store.set(key, large);
    deepEqual(await store.hasMany(["a:prefixed", "own", "old", "o"]), [true, true, true, false]);
    await store.clear();
    equal(await db.count({}), 0);
    ok(sizeBytes < large.length / 2, `${sizeBytes} bytes`);
  }, 2));

Deno.test("watch() with keysOnly omits values, also if the server refuses the parameter", async () => {
  const firstTwo = async (db: Client) => {
    await db.set("a", 1);
    const options = { keysOnly: true, initial: true, prev: true } as const;
    const seen = [];
    for await (const change of db.watch({ prefix: "a" }, options)) {
      if (change.type === "set") seen.push([change.key, change.value, change.prev?.value]);
      if (seen.length === 2) break;
      await db.set("a", 2);
    }
    return seen;
  };
  const fake = memory();
  const refusal = { code: "invalid_request", parameter: "keys_only" };
  const fetch: typeof globalThis.fetch = (url, init) =>
    String(url).includes("keys_only")
      ? Promise.resolve(Response.json(refusal, { status: 400 }))
      : fake(url, init);
  for (const options of [{ fetch: memory() }, { fetch }]) {
    await using db = connect("http://test", options);
    deepEqual(await firstTwo(db), [["a", undefined, undefined], ["a", undefined, undefined]]);
  }
});
