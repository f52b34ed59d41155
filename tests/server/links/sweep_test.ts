import { deepEqual, equal, ok } from "node:assert/strict";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import type { SweepConfig } from "../../../server/links/sweep.ts";
import { dueKeyOf } from "../../../sharding/shard/conflicts/record.ts";
import { placedCluster } from "../../sharding/router/placed_cluster.ts";
import { TestNode } from "../../support/sharding/test_node.ts";
import { drain, hourMs, keysOf, LinkedData, links, offerOf, own } from "./linked_data.ts";

for (const shardCount of [1, 3]) {
  Deno.test(`Sweep lets a delete go only once all have met it, in ${shardCount} shards`, async () => {
    await using node = await TestNode.open({}, { shardCount });
    const data = await LinkedData.open(node);
    const keys = [...keysOf("a/", 300), "b/waited"];
    await data.set(keys);
    const met = new Map([[own, await data.delete(keys)]]);
    let isAway = true;
    const sweep = data.sweep({ met: (key) => key > "b" && isAway ? new Map() : met });
    await drain(sweep);
    equal(Object.keys(await data.writeCounts()).length, 301);
    // No shard closes a version meanwhile.
    node.clock.pass(hourMs * 1_000);
    await drain(sweep);
    deepEqual(await data.writeCounts(), { "b/waited": 1 });
    node.clock.pass(1_000 * hourMs * 1_000);
    await drain(sweep);
    deepEqual(await data.writeCounts(), { "b/waited": 1 });
    isAway = false;
    node.clock.pass(2_000 * hourMs * 1_000);
    await drain(sweep);
    deepEqual(await data.writeCounts(), {});
  });
}

Deno.test("Sweep runs over placed shards, also after the last link was removed", async () => {
  await using cluster = await placedCluster();
  const { node, scheduler, clock } = cluster.member();
  const data = await scheduler.until(LinkedData.open({ node, clock }));
  const keys = keysOf("a/", 8);
  await scheduler.until(data.set(keys, "soon gone", 1_500_000));
  await scheduler.until(data.declare({ ...links, prefixes: [], formerPrefixes: ["a/"] }));
  const stopping = new AbortController();
  const running = data.sweep({ met: () => new Map() }).run(stopping.signal);
  equal(Object.keys(await scheduler.until(data.writeCounts())).length, 8);
  await cluster.run(3_000);
  deepEqual(await scheduler.until(data.writeCounts()), {});
  stopping.abort();
  await scheduler.until(running);
});

Deno.test("Sweep counts the lost writes that made room, and tells of them once a minute", async () => {
  await using node = await TestNode.open();
  const data = await LinkedData.open(node);
  const told: string[] = [];
  const sweep = data.sweep({
    tell: ({ kind, reason }) => told.push(`${kind} ${parseInt(reason)}`),
  });
  let identity = 100;
  for (const count of [18, 3]) {
    await data.set(["a/1"]);
    for (let at = 0; at < count; at++) await data.join(["a/1"], offerOf(5, `${at}`, identity++));
    await data.set(["a/1"]);
    await data.set(["c"]);
    await drain(sweep);
  }
  deepEqual([sweep.droppedCount, told], [5, ["conflicts_dropped 2"]]);
  node.clock.pass(60_000_000);
  await drain(sweep);
  await drain(sweep);
  deepEqual(told, ["conflicts_dropped 2", "conflicts_dropped 3"]);
});

Deno.test("Sweep moves its place only behind a commit, and never above the closed version", async () => {
  const asked: [string, number][] = [];
  const steps = [
    { next: dueKeyOf(40, "b"), outcome: "too large" },
    { next: dueKeyOf(40, "b"), outcome: "condition_failed" },
    { next: dueKeyOf(40, "b"), outcome: "committed" },
    { next: dueKeyOf(70, "c"), outcome: "committed" },
    { next: undefined, outcome: "committed" },
  ];
  await using node = await TestNode.open();
  const reads: SweepConfig["reads"] = {
    versionNow: 90,
    closed: () => Promise.resolve(50),
    settings: () => Promise.resolve({ ...links, version: 1, isRestored: false }),
    due({ start, keyCountMax }) {
      asked.push([start, keyCountMax]);
      return Promise.resolve({ rows: [[dueKeyOf(30, "a"), 0]], next: steps[0].next });
    },
  };
  const run = () => {
    const { outcome } = steps.shift() ?? {};
    return outcome === "too large"
      ? Promise.reject(new ShardError("request_too_large", "Cannot"))
      : Promise.resolve({ outcome } as never);
  };
  const sweep = new LinkedData(node).sweep({ reads, database: { run } });
  while (steps.length > 0) await sweep.step().catch(({ code }) => ok(code));
  deepEqual(asked, [
    ...[["md", 256], ["md", 128], ["md", 128]],
    ...[[dueKeyOf(40, "b"), 128], [dueKeyOf(51, ""), 128]],
  ]);
});
