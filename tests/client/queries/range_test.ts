import { deepEqual, equal, rejects } from "node:assert/strict";
import { z } from "zod";
import { memory } from "../../../client/memory.ts";
import { type Condition, connect, keys } from "../../../client/mod.ts";
import { harness } from "../../support/server/harness.ts";

const city = keys("city/", z.object({ zip: z.string(), lat: z.number() }));

Deno.test("list(), count() and group() take conditions whose values stay values", async () => {
  const { app } = harness();
  const fetch = async (url: string | URL | Request, init?: RequestInit) =>
    await app.fetch(new Request(url, init));
  await using db = connect("http://127.0.0.1", { fetch });
  const zips = ["1", "=1", 'a,"b"&limit=1'];
  await Promise.all(
    Array.from({ length: 150 }, (_, lat) => db.set(city(`${lat}`), { zip: zips[lat % 3], lat })),
  );
  const where: Condition[] = [["zip", ":", zips], ["lat", ">=", 30], ["!name"]];
  const all = await db.list(city, { where, order: ["-lat"] }).toArray();
  deepEqual([all.length, all[0].value.lat, all.at(-1)?.value.lat], [120, 149, 30]);
  equal((await db.list(city, { order: [], after: "city/98" }).toArray()).length, 1);
  const [first] = await db.list(city, { select: ["lat"], limit: 1 }).toArray();
  deepEqual(first.value, { lat: 0 });
  for (const zip of zips) equal(await db.count(city, { where: [["zip", "=", zip]] }), 50);
  deepEqual(await db.group(city, "zip", { where }), zips.map((value) => ({ value, count: 40 })));
  const { plan, examined } = await db.explain(city, { order: ["lat"], index: [], limit: 1 });
  deepEqual([plan, examined], ["scan and sort", 150]);
  equal((await db.explain(city, { limit: 7 })).examined, 8);
  for (const index of [["zip"], ["none"]]) await rejects(db.count(city, { index }), /no index/);
  for (const value of [undefined, null, NaN, {}, ["1"]]) {
    await rejects(db.count(city, { where: [["zip", "=", value as string]] }), { code: "invalid" });
  }
  await rejects(db.count(city, { where: [["zip", ":", []]] }), { code: "invalid" });
  await rejects(db.list(city, { order: ["lat"], after: "city/1" }).toArray(), { code: "invalid" });
});

Deno.test("memory() refuses the queries that it does not support", async () => {
  await using db = connect("http://test", { fetch: memory() });
  await rejects(db.group(city, "zip"), /does not support group/);
});

Deno.test("a condition is refused where it would not count, and nothing is deleted", async () => {
  await using db = connect("http://test", { fetch: memory() });
  await db.set("city/1", 1);
  const where: Condition[] = [["zip"]];
  const range = { prefix: "city/", where };
  const options = { where } as object;
  const first = (changes: AsyncIterable<unknown>) => changes[Symbol.asyncIterator]().next();
  const calls = [
    () => db.deleteAll(city, options),
    () => db.deleteAll(range),
    () => db.count(range),
    () => db.list(range).toArray(),
    () => db.mirror(city, options),
    () => first(db.watch(city, options)),
  ];
  for (const call of calls) {
    await rejects(Promise.try<unknown, []>(call), { code: "invalid", message: /where/ });
  }
  equal(await db.count(city), 1);
});

Deno.test("another client resumes a sorted list from its cursor, even after the cursor's minute", async () => {
  const { app, clock } = harness();
  const fetch: typeof globalThis.fetch = async (url, init) =>
    await app.fetch(new Request(url, init));
  await using db = connect("http://127.0.0.1", { fetch });
  await Promise.all([3, 1, 2, 2, 5].map((lat, id) => db.set(city(`${id}`), { zip: "1", lat })));
  const options = { order: ["-lat"], limit: 2 };
  let { entries, cursor } = await db.page(city, options);
  await db.set(city("0"), { zip: "1", lat: 0 });
  await rejects(db.page({ prefix: "other/" }, { ...options, cursor }), { code: "invalid" });
  await rejects(db.page(city, { order: ["lat"], cursor }), { code: "invalid" });
  while (cursor) {
    clock.advance(120_000);
    await using later = connect("http://127.0.0.1", { fetch });
    const page = await later.page(city, { ...options, cursor });
    [entries, cursor] = [[...entries, ...page.entries], page.cursor];
  }
  deepEqual(entries.map(({ value }) => value.lat), [5, 3, 2, 2, 1]);
  await rejects(db.count(city, { where: ["zip", "=", "1"] }), { code: "invalid" });
});

Deno.test("the pages of a sorted list keep growing, because each may read all matches", async () => {
  const limits: number[] = [];
  const fetch = (url: string | URL | Request) => {
    const count = limits.push(Number(new URL(String(url)).searchParams.get("limit")));
    const page = { entries: [], cursor: count % 4 === 0 ? null : "next", versionstamp: "0" };
    return Promise.resolve(Response.json(page));
  };
  await using db = connect("http://test", { fetch, routing: false });
  await db.list(city, { order: ["lat"] }).toArray();
  await db.list(city).toArray();
  deepEqual(limits, [100, 1_000, 10_000, 10_000, 100, 1_000, 1_000, 1_000]);
});
