import { deepEqual, equal, ok } from "node:assert/strict";
import { Reservation } from "../../../../storage/env/mod.ts";
import { memoryPlan } from "../../../../server/config/memory_plan.ts";
import { openSizes } from "../../../../server/requests/exchange/open_memory.ts";
import { residentSize } from "../../../support/resident_size.ts";
import { type Harness, harness, problem } from "../../../support/server/harness.ts";
import { settled } from "../../../support/server/held_calls.ts";

const memoryLimitBytes = 256 * 1_048_576;
const { resident, poolBytesMax } = memoryPlan(memoryLimitBytes);
const watchBytes = openSizes.stream + openSizes.watch;
/** The resident size is replaced in this thread only. */
const inThisThread = { ignore: Number(Deno.env.get("ANKYLO_HTTP_WORKERS") ?? 0) > 0 };

const openers: Readonly<Record<string, (h: Harness) => Promise<Response>>> = {
  "a watch": (h) => h.send("GET", "/v1/watch?prefix=a"),
  "a Deno KV watch": (h) =>
    h.send("POST", "/v2/watch", { body: Uint8Array.of(10, 5, 10, 3, 2, 97, 0) }),
  "a long poll": (h) => h.send("GET", "/v1/kv/a?wait=1m"),
  "a queue waiter": (h) => h.send("POST", "/v1/queue/q/take?wait=1m"),
};

for (const [name, open] of Object.entries(openers)) {
  Deno.test(
    `${name} is charged, is displaced near the limit, and is then refused`,
    inThisThread,
    async () => {
      using _free = residentSize(0);
      const h = harness({ memoryLimitBytes });
      const pool = h.server.memory.open;
      const opened = open(h);
      await settled();
      ok(pool.usedBytes >= openSizes.wait);
      using others = new Reservation(pool);
      others.resize(poolBytesMax.open);
      h.clock.advance(2_000);
      await settled();
      equal(h.server.watches.used, 1);

      using _full = residentSize(resident.displace);
      h.clock.advance(2_000);
      const displaced = await opened;
      ok(displaced.status === 200 || displaced.status === 429);
      await displaced.bytes();
      equal(pool.usedBytes, poolBytesMax.open);
      const refused = await open(h);
      ok((await refused.text()).includes("memory limit allows no more watches"));
      equal((await h.send("PUT", "/v1/kv/b", { body: "1" })).status, 200);
      h.closing.abort();
    },
  );
}

Deno.test(
  "a burst of watches is admitted up to the free memory, and again after it has closed",
  inThisThread,
  async () => {
    using _ = residentSize(resident.open - 700 * watchBytes - 1);
    const h = harness({ memoryLimitBytes });
    const burst = async (): Promise<number> => {
      const all = await Promise.all(Array.from({ length: 800 }, () => openers["a watch"](h)));
      for (const response of all) await response.body?.cancel();
      return all.filter(({ ok }) => ok).length;
    };
    equal(await burst(), 700);
    // The allocator has kept their memory.
    using _kept = residentSize(resident.open);
    h.clock.advance(5_000);
    equal(await burst(), 700);
    equal(h.server.memory.open.usedBytes, 0);
  },
);

Deno.test(
  "a tenant with few watches is admitted beside one that has filled the memory, and is displaced last",
  inThisThread,
  async () => {
    using _ = residentSize(resident.open - 700 * watchBytes - 1);
    const h = harness({
      memoryLimitBytes,
      tokens: ["a", "b"].map((name) => ({ name, token: name })),
    });
    const watch = (token: string): Promise<Response> =>
      h.send("GET", "/v1/watch?prefix=k", { headers: { authorization: `Bearer ${token}` } });
    await Promise.all(Array.from({ length: 700 }, () => watch("a")));
    await problem(await watch("a"), 429, "overloaded");
    const late = await watch("b");
    equal(late.status, 200);
    const { open } = h.server.memory;
    using _full = residentSize(resident.displace);
    for (let count = 0; count < 5; count++) {
      h.clock.advance(1_000);
      await settled();
    }
    ok(open.usedBytes <= poolBytesMax.open && open.usedBytes > poolBytesMax.open - 2 * watchBytes);
    await problem(await watch("a"), 429, "overloaded");
    const text = late.text();
    h.closing.abort();
    ok((await text).endsWith(": stopping\n\n"));
  },
);

Deno.test("streams wait while unread chunks fill the memory", inThisThread, async () => {
  using _ = residentSize(0);
  const h = harness({ memoryLimitBytes });
  const watch = (await h.send("GET", "/v1/watch?key=k")).body?.getReader();
  await watch?.read();
  using stalled = new Reservation(h.server.memory.stream_chunks);
  stalled.resize(memoryLimitBytes);
  await h.send("PUT", "/v1/kv/k", { body: "x".repeat(10_000) });
  const initial = (await h.send("GET", "/v1/watch?key=k&initial")).body?.getReader();
  await initial?.read();
  const list = await h.send("GET", "/v1/kv", { headers: { accept: "application/x-ndjson" } });
  const sizes: boolean[] = [];
  const reads = [watch, initial, list.body?.getReader()].map(async (reader) => {
    const chunk = await reader?.read();
    sizes.push((chunk?.value?.length ?? 0) > 10_000);
    await reader?.cancel();
  });
  h.clock.advance(500);
  await settled();
  deepEqual(sizes, []);
  stalled.resize(0);
  await Promise.all(reads);
  deepEqual(sizes, [true, true, true]);
  equal(h.server.memory.stream_chunks.usedBytes, 0);
});
