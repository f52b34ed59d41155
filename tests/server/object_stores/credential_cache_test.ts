import { deepEqual, equal, rejects } from "node:assert/strict";
import { cachedCredentials, sharedByKey } from "../../../server/object_stores/credential_cache.ts";

function fixture(lifetimeMs?: number) {
  const provider = { nowMs: 0, callCount: 0, isDown: false };
  const get = cachedCredentials(() => {
    const accessKeyId = String(++provider.callCount);
    if (provider.isDown) return Promise.reject(new Error("STS is down"));
    const expiration = lifetimeMs === undefined ? undefined : new Date(provider.nowMs + lifetimeMs);
    return Promise.resolve({ accessKeyId, secretAccessKey: "s", expiration });
  }, () => provider.nowMs);
  const idAt = async (minute: number): Promise<string> => {
    provider.nowMs = minute * 60_000;
    return (await get()).accessKeyId;
  };
  return { provider, get, idAt };
}

Deno.test("cachedCredentials() renews before the expiry, and outlasts a provider that is down", async () => {
  const { provider, idAt } = fixture(3_600_000);
  deepEqual(await Promise.all([idAt(0), idAt(0)]), ["1", "1"]);
  deepEqual([await idAt(54), await idAt(56), await idAt(56)], ["1", "1", "2"]);
  provider.isDown = true;
  deepEqual([await idAt(115), await idAt(115), provider.callCount], ["2", "2", 3]);
  await rejects(idAt(117), /STS is down/);
  provider.isDown = false;
  equal(await idAt(118), "5");
});

Deno.test("cachedCredentials() reloads keys without an expiry, and rejected ones once a second", async () => {
  const { provider, get, idAt } = fixture();
  deepEqual([await idAt(0), await idAt(5), await idAt(5)], ["1", "1", "2"]);
  const rejected = await get();
  equal(await get(rejected), rejected);
  provider.nowMs += 1_000;
  equal((await get(rejected)).accessKeyId, "3");
});

Deno.test("sharedByKey() shares a call only while it runs", async () => {
  let callCount = 0;
  const load = sharedByKey(() => Promise.resolve(++callCount));
  equal(String(await Promise.all([load("a"), load("a"), load("b")])), "1,1,2");
  equal(await load("a"), 3);
});
