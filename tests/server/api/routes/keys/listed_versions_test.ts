/**
 * A version that a history lists can be read and restored, however old it is.
 *
 * @module
 */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { memory } from "../../../../../client/memory.ts";
import { connect } from "../../../../../client/mod.ts";
import { lastVersionOf } from "../../../../../server/api/routes/keys/listed_versions.ts";
import type { Database } from "../../../../../server/node/mod.ts";
import { readHistory } from "../../../../../sharding/shard/reads/history.ts";
import { SystemClock } from "../../../../../storage/env/mod.ts";
import { until } from "../../../../cluster/cluster_life.ts";
import * as fc from "../../../../support/fast_check.ts";
import { harness, problem, put } from "../../../../support/server/harness.ts";
import { spawnServe } from "../../../../support/server_process.ts";
import { AppliedStore, putLiving } from "../../../../support/sharding/applied_store.ts";
import { putText } from "../../../../support/sharding/entry_building.ts";
import { withFolder } from "../../../../support/temporary_folder.ts";

const clock = new SystemClock();
const deadlineMs = Infinity;

function historiesOf(
  { store, horizons }: AppliedStore,
  version: number,
): Pick<Database, "history"> {
  return {
    history: (key, options) => readHistory(`k${key}`, options, { store, clock, horizons, version }),
  };
}

Deno.test("every listed value is readable at its last version, under any rules and after VACUUM", async () => {
  const step = fc.record({
    action: fc.constantFrom("put", "put", "delete", "brief", "drop", "count", "advance", "move"),
    by: fc.nat(6),
  });
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 25 }), async (steps) => {
      const store = new AppliedStore();
      for (const [index, { action, by }] of steps.entries()) {
        const now = 10 * (index + 1), past = Math.max(0, now - 7 * by - 1);
        if (action === "put") store.run(now, putText("a", String(now)));
        if (action === "delete") store.run(now, { kind: "delete", key: "a" });
        if (action === "brief") store.run(now, putLiving("a", String(now), 1 + 7 * by));
        if (action === "drop") {
          store.run(now, { kind: "declare", declaration: { action: "drop", prefix: "a" } });
        }
        if (action === "count") store.setRule(now, "a", { kind: "versions", versionCount: 1 + by });
        if (action === "advance") store.advance(now, "a", past);
        if (action === "move") store.moveWatermark(Math.max(past, store.horizons.userVersion));
        if (by % 2 === 0) store.store.vacuum();
        const database = historiesOf(store, now);
        const { versions } = await database.history("a", { deadlineMs, limit: 100 });
        const listed = versions.filter(({ kind }) => kind === "set").map((one) => one.version);
        equal(versions[0]?.kind === "set", store.text("a", now) !== undefined);
        for (let version = 10; version <= now; version += 10) {
          const last = await lastVersionOf(database, { key: "a", version, deadlineMs });
          if (listed.includes(version)) equal(store.text("a", last), String(version));
          else equal(last, version);
        }
      }
    }),
    { numRuns: 150 },
  );
});

Deno.test("lastVersionOf() finds the end of a value among many newer ones, in few reads", async () => {
  const store = new AppliedStore();
  const versions = Array.from({ length: 2_000 }, (_, index) => 1 + index + (index >> 3) * 1_000);
  for (const version of versions) store.run(version, putText("a", ""));
  const { history } = historiesOf(store, 1e6);
  for (let index = 0; index < versions.length; index += 37) {
    let readCount = 0;
    const database: Pick<Database, "history"> = {
      history: (key, options) => (readCount++, history(key, options)),
    };
    const wanted = { key: "a", version: versions[index], deadlineMs };
    equal(await lastVersionOf(database, wanted), (versions[index + 1] ?? 1e6 + 1) - 1);
    equal(readCount <= 20, true, `${readCount} reads`);
  }
});

Deno.test("a revert that VACUUM overtakes is applied once, also when it is retried", async () => {
  const h = harness();
  const revertTo = await put(h, "a", "one");
  const run = h.database.run.bind(h.database);
  h.database.run = async (command, options) => {
    h.database.run = run;
    await put(h, "other", "x");
    h.database.watermark = h.database.lastVersion;
    return await run(command, options);
  };
  const revert = async () => {
    const response = await h.send("POST", "/v1/history/a", {
      headers: { "content-type": "application/json", "idempotency-key": "once" },
      body: JSON.stringify({ revertTo, ttl: "1h" }),
    });
    equal(response.status, 200);
    return await response.json();
  };
  const first = await revert();
  h.database.watermark = h.database.lastVersion;
  deepEqual(await revert(), first);
  await problem(await h.send("GET", `/v1/kv/a?at=${revertTo}`), 410, "version_vacuumed");
});

Deno.test("a node restores and reads listed versions from before the retention, and no others", () =>
  withFolder(async (folder) => {
    await using stack = new AsyncDisposableStack();
    const node = await spawnServe(folder, []);
    stack.defer(async () => void await node.stop());
    const db = stack.use(connect(node.url));
    const call = async (method: string, path: string, body?: object) => {
      const headers = { "content-type": "application/json" };
      const response = await fetch(node.url + path, {
        method,
        headers,
        body: JSON.stringify(body),
      });
      return { status: response.status, text: await response.text() };
    };
    const retain = async (retention: string) =>
      equal((await call("PUT", "/v1/admin/retention?prefix=k/", { retention })).status, 200);
    const erased = await db.set("k/saved", "secret");
    const keys = ["k/saved", "k/deleted", "k/current"];
    const versions = await Promise.all(keys.map((key) => db.set(key, "right", { ttl: "1h" })));
    const expiresAt = (await db.getEntry("k/saved"))?.expiresAt;
    const last = await db.set("k/last", 1);
    await retain("0s");
    await until("aged data", async () => {
      await db.add("tick");
      return (await call("GET", `/v1/kv?prefix=k/&at=${last}`)).status === 410;
    });
    await retain("1h");
    await db.set("k/saved", "wrong");
    await db.delete("k/deleted");
    const { id } = JSON.parse((await call("POST", "/v1/admin/vacuum", {})).text);
    await until("a vacuum", async () => {
      return JSON.parse((await call("GET", `/v1/admin/jobs/${id}`)).text).state === "done";
    });

    await rejects(db.revert("k/saved", erased), { code: "gone" });
    await rejects(db.get("k/saved", { at: erased }), { code: "gone" });
    await rejects(db.revert("k/saved", last, { keepTtl: true }), { code: "gone" });
    equal((await call("GET", `/v1/kv/k/saved?at=${erased}`)).status, 410);
    for (const [index, key] of keys.entries()) {
      const at = versions[index];
      deepEqual(await call("GET", `/v1/kv/${key}?at=${at}`), { status: 200, text: "right" });
      equal((await db.getEntry(key, { at }))?.version, at);
      await rejects(db.revert(key, at), { code: "conflict" });
      await db.revert(key, at, { keepTtl: true });
      equal(await db.get(key), "right");
    }
    deepEqual((await db.getEntry("k/saved"))?.expiresAt, expiresAt);
  }));

Deno.test("memory() restores and reads a listed version whose commit it has forgotten", async () => {
  await using db = connect("http://localhost", { fetch: memory() });
  const erased = await db.set("a", "secret"), at = await db.set("a", "right");
  for (let count = 0; count < 10_002; count++) await db.set("tick", count);
  await db.set("a", "wrong");
  equal(await db.get("a", { at }), "right");
  await rejects(db.revert("a", erased), { code: "gone" });
  await db.revert("a", at);
  equal(await db.get("a"), "right");
});

Deno.test("a revert whose read VACUUM overtakes is not applied again by a retry", async () => {
  const h = harness();
  const revertTo = await put(h, "a", "one");
  const get = h.database.get.bind(h.database);
  h.database.get = async (key, options) => {
    h.database.get = get;
    await put(h, "other", "x");
    h.database.watermark = h.database.lastVersion;
    return await get(key, options);
  };
  await put(h, "other", "y");
  const revert = async () => {
    const response = await h.send("POST", "/v1/history/a", {
      headers: { "content-type": "application/json", "idempotency-key": "once" },
      body: JSON.stringify({ revertTo, keepTtl: true }),
    });
    equal(response.status, 200);
    return await response.json();
  };
  const first = await revert();
  await put(h, "a", "two");
  deepEqual([await revert(), await (await h.send("GET", "/v1/kv/a")).text()], [first, "two"]);
});
