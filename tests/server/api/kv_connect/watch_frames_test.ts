import { deepEqual, equal } from "node:assert/strict";
import { setImmediate } from "node:timers";
import { harness } from "../../../support/server/harness.ts";
import { call, message, textKey, withKv } from "./kv_client.ts";

Deno.test("watch tells all keys first, and then what has changed", async () => {
  await withKv(async (kv) => {
    await kv.set(["a"], 1);
    const stream = kv.watch<number[]>([["a"], ["b"]]);
    const reader = stream.getReader();
    const next = async () => (await reader.read()).value?.map(({ value }) => value);
    deepEqual(await next(), [1, null]);
    await kv.atomic().set(["a"], 2).set(["b"], 2).commit();
    deepEqual(await next(), [2, 2]);
    await kv.set(["other"], 3);
    await kv.delete(["a"]);
    deepEqual(await next(), [null, 2]);
    await reader.cancel();
  });
});

Deno.test("watch tells that a key has gone with its partition", async () => {
  await withKv(async (kv, { url }) => {
    const send = async (method: string, fields: object) => {
      const init = { method, headers: { "content-type": "application/json" } };
      const path = `${url}/v1/admin/partitions?prefix=%02`;
      const answer = await fetch(path, { ...init, body: JSON.stringify(fields) });
      equal(answer.status, 200, await answer.text());
    };
    await kv.set(["2026-11-01", "a"], 1);
    const reader = kv.watch<number[]>([["2026-11-01", "a"]]).getReader();
    equal((await reader.read()).value?.[0].value, 1);
    await send("PUT", { by: "day" });
    await send("POST", { drop: "2026-11-01" });
    equal((await reader.read()).value?.[0].value, null);
    await reader.cancel();
  });
});

Deno.test("watch merges quick changes, and each frame has one version", async () => {
  await withKv(async (kv) => {
    const reader = kv.watch<number[]>([["left"], ["right"]]).getReader();
    await reader.read();
    for (let count = 1; count <= 40; count++) {
      await kv.atomic().set(["left"], count).set(["right"], count).commit();
    }
    for (let last = 0; last < 40;) {
      const [left, right] = (await reader.read()).value ?? [];
      deepEqual([left.value, left.versionstamp], [right.value, right.versionstamp]);
      last = left.value ?? 0;
    }
    await reader.cancel();
  }, { flags: { shards: 3 } });
});

Deno.test("watch goes on after a reset, and says now and then that it is there", async () => {
  const given = harness();
  const { app, clock, database, closing } = given;
  const put = (value: string) =>
    given.send("PUT", `/v1/kv/${encodeURIComponent(textKey("a"))}`, { body: value });
  const body = message([1, message([1, textKey("a")])]);
  const response = await app.request("/v2/watch", { method: "POST", body });
  equal(response.headers.get("x-accel-buffering"), "no");
  const reader = response.body?.getReader();
  if (reader === undefined) throw new Error("It has no body");
  /** Returns the next frame. The time goes on until it is there. */
  const next = async () => {
    let isThere = false;
    const reading = reader.read().finally(() => isThere = true);
    while (!isThere) {
      await new Promise((resolve) => setImmediate(resolve));
      clock.advance(50);
    }
    return (await reading).value?.toHex();
  };
  equal(await next(), "06000000080112020801");
  const pinged = next();
  await new Promise((resolve) => setImmediate(resolve));
  database.progress();
  equal(await pinged, "00000000");
  for (const watch of [...database.watches]) watch.close();
  await put("x");
  equal((await next())?.includes(`1201${"x".charCodeAt(0).toString(16)}`), true);
  const last = next();
  closing.abort();
  equal(await last, undefined);
  equal(database.watches.size, 0);
});

Deno.test("watch refuses what is beyond Deno's limits", async () => {
  await withKv(async (_kv, { url }) => {
    const watch = (...keys: string[]) =>
      call(url, "watch", message(...keys.map((key) => [1, message([1, key])] as const)));
    equal(await watch(...Array(11).fill(textKey("a"))), "400 Too many keys (max 10)");
    equal(await watch(), "400 Cannot watch: there is no key");
    const tooLarge = "400 Key too large for write (max 2048 bytes)";
    equal(await watch("\x02".padEnd(2_049, "x")), tooLarge);
  });
});

Deno.test("watch counts each of its keys against the share of its client", async () => {
  const h = harness({ watchCountMax: 5 });
  const keys = ["a", "b", "c"].map((key) => [1, message([1, textKey(key)])] as const);
  const watch = () => h.send("POST", "/v2/watch", { body: message(...keys) });
  const both = await Promise.all([watch(), watch()]);
  deepEqual(both.map(({ status }) => status), [200, 503]);
  await both[0].body?.cancel();
  h.database.failure = new Error("planted");
  equal((await watch()).status, 500);
  equal(h.server.watches.used, 0);
});
