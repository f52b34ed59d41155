import { deepEqual, equal } from "node:assert/strict";
import { type Harness, harness } from "../../../../support/server/harness.ts";
import { add, depth, end, json, take } from "../../../../support/server/queue_client.ts";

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

Deno.test("a backlog is counted exactly from its ends, and its middle again later", async () => {
  const h = harness();
  const enqueue = async (length: number) => {
    const operations = Array(length).fill({ op: "enqueue", queue: "jobs", value: 1 });
    const { results } = await json(h, "POST /v1/batch", { body: { operations } });
    return results.map(({ id }: { id: string }) => id);
  };
  const scan = h.database.scan.bind(h.database);
  let readCount = 0;
  h.database.scan = async (range, options) => {
    // As if ten keys filled a page, which takes 100 ms.
    const page = await scan(range, { ...options, limit: Math.min(options.limit, 10) });
    readCount += page.entries.length;
    if (page.entries.length === 10) h.clock.advance(100);
    return page;
  };
  const ids = await enqueue(205);
  h.clock.advance(2_000);
  deepEqual(await depth(h), [205, 0, 0, 0]);
  for (const id of ids.slice(0, 33)) await end(h, id);
  await take(h, "?for=1h");
  await enqueue(3);
  readCount = 0;
  deepEqual([await depth(h), readCount < 20], [[174, 0, 1, 0], true]);
  await end(h, ids[100]);
  equal((await depth(h))[0], 174);
  equal((await depth(h, "?fresh"))[0], 173);
  await end(h, ids[101]);
  h.clock.advance(100_000);
  equal((await depth(h))[0], 172);
  await json(h, "DELETE /v1/kv?prefix=jobs/");
  await enqueue(1);
  deepEqual(await depth(h), [1, 0, 0, 0]);
});

Deno.test("many delayed items are not counted for each request", async () => {
  const h = harness();
  await add(h, "a", "?delay=1h");
  const scan = h.database.scan.bind(h.database);
  let copyCount = 10_001;
  h.database.scan = async (range, options) => {
    const page = await scan(range, options);
    if (page.entries.length === 0 || options.limit === 1) return page;
    h.clock.advance(100);
    return { ...page, entries: Array(copyCount++).fill(page.entries[0]) };
  };
  deepEqual([(await depth(h))[1], (await depth(h))[1]], [10_001, 10_001]);
  h.clock.advance(5_000);
  equal((await depth(h))[1], 10_002);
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
  const names = ["application/jobs/mail", "zone"];
  const mutations = [...sets, ...names.map((queue) => ({ op: "enqueue", queue, value: 1 }))];
  await json(h, "POST /v1/txn", { body: { mutations } });
  deepEqual(await listed(h), [names, false, false]);
});
