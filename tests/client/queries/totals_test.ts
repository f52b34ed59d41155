import { deepEqual, equal, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { connect } from "../../../client/mod.ts";
import { harness } from "../../support/server/harness.ts";

const orders = { prefix: "order/" };

Deno.test("totals() and group() return the requested totals by field", async () => {
  const { app } = harness();
  const fetch = async (url: string | URL | Request, init?: RequestInit) =>
    await app.fetch(new Request(url, init));
  await using db = connect("http://127.0.0.1", { fetch, bigint: true });
  await db.set("order/1", { state: "paid", day: 1, total: 0.1, id: 2n ** 60n });
  await db.set("order/2", { state: "paid", day: 2, total: 0.2, id: 1 });
  await db.set("order/3", { day: 2 });
  const totals = await db.totals(orders, { sum: ["total", "id"], max: ["state"], avg: [] });
  const total: number | null = totals.sum.total;
  equal(total, 0.3);
  deepEqual(totals, { count: 3, sum: { total, id: 2n ** 60n + 1n }, max: { state: "paid" } });
  deepEqual(await db.totals(orders, { where: [["day", "=", 2]] }), { count: 2 });
  deepEqual(await db.group(orders, "state", { avg: ["total"] }), [
    { value: "paid", count: 2, avg: { total: 0.15 } },
    { value: null, count: 1, avg: { total: null } },
  ]);
  const groups = await db.group(orders, ["day", "state"], { where: [["day", ">", 1]] });
  deepEqual(groups.map(({ value }) => value), [[2, "paid"], [2, null]]);
  deepEqual((await db.group(orders, ["day"]))[0], { value: [1], count: 1 });
});

Deno.test("the in-memory client refuses totals instead of omitting them", async () => {
  await using db = connect("http://127.0.0.1", { fetch: memory() });
  await rejects(db.totals(orders, { sum: ["total"] }), /does not support sum/);
});
