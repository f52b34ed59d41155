import { deepEqual, equal } from "node:assert/strict";
import { type Harness, harness } from "../../../support/server/harness.ts";
import { add, depth, json, take } from "../../../support/server/queue_client.ts";

async function listed(h: Harness, query = ""): Promise<unknown[]> {
  const { queues, more, complete } = await json(h, `GET /v1/queues${query}`);
  return [queues.map(({ name }: { name: string }) => name), more, complete];
}

Deno.test("a queue reports its depth by state, and how long its first item has been ready", async () => {
  const h = harness();
  await add(h, "delayed", "?delay=1m");
  equal((await json(h, "GET /v1/queue/jobs")).oldestAgeMs, null);
  for (const value of "abc") await add(h, value);
  await take(h);
  h.clock.advance(2_500);
  const { oldestAgeMs, items } = await json(h, "GET /v1/queue/jobs?peek=2");
  deepEqual([Math.round(oldestAgeMs / 10), items[0].value, items[1].value], [250, "b", "c"]);
  deepEqual(await depth(h), [2, 1, 1, 0]);
  h.clock.advance(60_000);
  deepEqual(await depth(h), [4, 0, 0, 0]);
});

Deno.test("the count of a large queue is reused for twenty times its duration", async () => {
  const h = harness();
  await add(h, "a");
  let countCount = 0;
  h.database.count = ({ start }) => {
    if (start?.includes("dead")) return Promise.resolve({ count: 0, version: 0 });
    h.clock.advance(100);
    return Promise.resolve({ count: 1_000_000 + ++countCount, version: 0 });
  };
  equal((await depth(h))[0], 1_000_001);
  h.clock.advance(1_900);
  equal((await depth(h))[0], 1_000_001);
  equal((await depth(h, "?fresh"))[0], 1_000_002);
  h.clock.advance(2_100);
  equal((await depth(h))[0], 1_000_003);
});

Deno.test("queues are listed by name, with their dead items and without other keys", async () => {
  const h = harness();
  const names = ["a", "a-b", "a/b", "only/dead", "\u00fc"];
  const mutations = names.flatMap((queue) => Array(150).fill({ op: "enqueue", queue, value: 1 }));
  mutations.push({ op: "set", key: "b/0", value: 1 });
  await json(h, "POST /v1/txn", { body: { mutations } });
  deepEqual(await listed(h), [["a", "a-b", "a/b", "only", "\u00fc"], false, true]);
  deepEqual(await listed(h, "?after=a&limit=2"), [["a-b", "a/b"], true, true]);
  const { queues: [only] } = await json(h, "GET /v1/queues?prefix=o");
  deepEqual([only.name, only.ready, only.dead], ["only", 0, 150]);
});

Deno.test("the search finds queues beside more keys than it reads, and says that it has skipped some", async () => {
  const h = harness();
  const scan = h.database.scan.bind(h.database);
  // As if each key stood for a page of them.
  h.database.scan = (range, options) => scan(range, { ...options, limit: 1 });
  const sets = Array.from({ length: 900 }, (_, at) => `application/data/${at + 100}`)
    .map((key) => ({ op: "set", key, value: 1 }));
  const names = ["application/work/mail", "zone"];
  const mutations = [...sets, ...names.map((queue) => ({ op: "enqueue", queue, value: 1 }))];
  await json(h, "POST /v1/txn", { body: { mutations } });
  deepEqual(await listed(h), [names, false, false]);
});
