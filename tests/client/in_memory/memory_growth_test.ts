import { deepEqual, equal, ok } from "node:assert/strict";
import { SortedMap } from "../../../client/in_memory/sorted_map.ts";
import { memory } from "../../../client/memory.ts";
import { type Client, connect } from "../../../client/mod.ts";

const times = <Result>(
  length: number,
  call: (number: number) => Result,
): Promise<Awaited<Result>[]> => Promise.all(Array.from({ length }, (_, number) => call(number)));

async function first(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items) return;
}

const calls: Record<string, (db: Client) => Promise<unknown>> = {
  get: (db) => db.get("key/1"),
  set: (db) => db.set("key/1", 1, { ttl: "1h" }),
  list: (db) => first(db.list({ prefix: "key/" }, { limit: 5 })),
  "list at a version": async (db) =>
    first(db.list({ prefix: "key/" }, { limit: 5, reverse: true, at: await db.set("now", 1) })),
  count: (db) => db.count({ prefix: "key/" }),
  history: (db) => first(db.history("hot", { limit: 5 })),
  watch: (db) => first(db.watch({ prefix: "hot" }, { initial: true })),
  lease: async (db) => (await db.lease("1h")).revoke(),
  "add a job": (db) => db.queue("jobs").addJob(1, { jobId: "new" }),
  "find a job": (db) => db.queue("jobs").job("5"),
  take: (db) => db.queue("jobs").take(),
  statistics: (db) => db.queue("jobs").stats(),
  purge: (db) => db.queue("jobs").purge({ state: "waiting", limit: 2 }),
};

/** Counts the entries that a call reads by position, and those that it iterates in built-in maps. */
async function workOf(call: () => Promise<unknown>): Promise<number> {
  const iterator = Object.getPrototypeOf(new Map().keys());
  const [{ next }, { at }] = [iterator, SortedMap.prototype];
  let count = 0;
  const counting = (method: CallableFunction) =>
    function (this: unknown, ...given: unknown[]) {
      count++;
      return Reflect.apply(method, this, given);
    };
  [iterator.next, SortedMap.prototype.at] = [counting(next), counting(at)];
  try {
    await call();
  } finally {
    [iterator.next, SortedMap.prototype.at] = [next, at];
  }
  return count;
}

Deno.test("no call of memory() reads more entries in a larger database", async () => {
  const workAt = async (count: number): Promise<Record<string, number>> => {
    await using db = connect("http://test", { fetch: memory(), routing: false, timeout: "5m" });
    await times(count, (at) => db.set(`key/${at}`, at, { ttl: "1h" }));
    await times(count, () => db.add("hot"));
    await times(count, (at) => db.queue("jobs").addJob(at, { jobId: `${at}` }));
    const work: Record<string, number> = {};
    for (const [name, call] of Object.entries(calls)) work[name] = await workOf(() => call(db));
    return work;
  };
  const [small, large] = [await workAt(20), await workAt(400)];
  ok(Object.values(small).every((count) => count > 0));
  deepEqual(large, small);
});

Deno.test("a list of memory() keeps its version, and a key its last value, beyond the retained commits", async () => {
  await using db = connect("http://test", { fetch: memory(), routing: false, timeout: "5m" });
  await times(3, (at) => db.set("old", at));
  await times(3, (at) => db.set(`key/${at}`, at));
  const page = await db.page({ prefix: "key/" }, { limit: 1 });
  await db.delete("key/2");
  await times(10_001, () => db.add("hot"));
  const rest = await db.page({ prefix: "key/" }, { cursor: page.cursor });
  deepEqual(rest.entries.map(({ value }) => value), [1, 2]);
  equal((await Array.fromAsync(db.history("old"))).length, 1);
  deepEqual(await Array.fromAsync(db.history("key/2")), []);
});
