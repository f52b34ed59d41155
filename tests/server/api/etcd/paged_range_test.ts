import { deepEqual, equal } from "node:assert/strict";
import { RemainingCounts } from "../../../../server/api/etcd/remaining_counts.ts";
import type { Json } from "../../../conformance/caller.ts";
import { simWorld } from "../../../sharding/cluster/sim_members.ts";
import { openPorts } from "./sim_port.ts";

const keys = Array.from({ length: 1_600 }, (_, at) => `k/${1_000 + at}`);
const all = { key: "k/", range_end: "k0" };

Deno.test("etcd: the pages of a range count its keys once, and each has the exact count", async () => {
  const [port] = await openPorts(simWorld(), 1, { shardCount: 2 });
  const put = (some: string[]) =>
    port.call("kv/txn", { success: some.map((key) => ({ request_put: { key, value: "v" } })) });
  const half = Number((await put(keys.filter((_, at) => at % 2 === 0))).header.revision);
  const revision = Number((await put(keys.filter((_, at) => at % 2 === 1))).header.revision);
  await port.call("kv/deleterange", { key: "k/2000", range_end: "k/2100" });

  const { database } = port.member.node;
  const count = database.count.bind(database);
  let largeCounts: number[] = [];
  database.count = async (...given) => {
    const result = await count(...given);
    if (result.count > 512) largeCounts.push(result.count);
    return result;
  };

  const forward = (last: string) => ({ key: `${last}\0` });
  const lists: [fields: object, next: (last: string) => object][] = [
    [{}, forward],
    [{ limit: 700 }, forward],
    [{ keys_only: true, limit: 90 }, (key) => ({ key })],
    [{ min_mod_revision: revision, limit: 70 }, forward],
    [{ sort_order: "DESCEND", limit: 110 }, (last) => ({ range_end: last })],
    [{ sort_order: "DESCEND", limit: 130 }, (last) => ({ range_end: `${last}\0` })],
    [{ revision: half, limit: 100 }, forward],
  ];
  for (const [fields, next] of lists) {
    largeCounts = [];
    const stored = "revision" in fields ? keys.filter((_, at) => at % 2 === 0) : keys;
    for (let request = { ...all, revision, limit: 100, ...fields };;) {
      const page: Json = await port.call("kv/range", request);
      const inRange = stored.filter((key) => key >= request.key && key < request.range_end);
      equal(Number(page.count), inRange.length, JSON.stringify(request));
      if (!page.more) break;
      request = { ...request, ...next(page.kvs.at(-1).key) };
    }
    deepEqual(largeCounts, [stored.length], JSON.stringify(fields));
  }
  const current = await port.call("kv/range", { ...all, ...forward(keys[99]), limit: 1 });
  equal(Number(current.count), keys.length - 200);
});

Deno.test("RemainingCounts keeps only the latest counts, and none for a very long range", () => {
  const counts = new RemainingCounts();
  const pageEnd = { key: "b", remainingCount: 600, isReverse: false };
  for (let version = 1; version <= 1_000; version++) counts.add(version, { start: "a" }, pageEnd);
  const end = "z".repeat(5_000);
  counts.add(1_000, { start: "a", end }, pageEnd);
  deepEqual(
    [
      counts.get(1, { start: "b" }),
      counts.get(1_000, { start: "b" }),
      counts.get(1_000, { start: "b", end }),
    ],
    [undefined, 601, undefined],
  );
});
