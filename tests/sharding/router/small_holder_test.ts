import { deepEqual, equal, ok } from "node:assert/strict";
import { PeerBudget } from "../../../sharding/shard/rpc/peer_budget.ts";
import { putText, transaction } from "../../support/sharding/entry_building.ts";
import { text } from "../resharding/resharded_cluster.ts";
import { commit, keysIn, place, placedCluster, textOf, unplacedCluster } from "./placed_cluster.ts";

const small = { segmentSizeBytes: 1_048_576, options: { peerPoolSizeBytes: 30_000 } };
/** A transaction with two of these is too large for a round. */
const large = "x".repeat(135_000);
const set = (key: string, value: string) => ({ op: "set", key, value: text(value) } as const);

Deno.test("prepares that wait for a lock leave its owner memory in another shard of a small node", async () => {
  await using cluster = await unplacedCluster({ ...small, shardCount: 4 });
  await place(cluster, ["b", "b", "a", "c"]);
  const { node: { database }, clock, scheduler } = cluster.member();
  const contended = [0, 1].map((shard) => set(keysIn(cluster, shard)[0], large));
  // This small part waits for no memory, so that the first attempts collide.
  contended.push(set(keysIn(cluster, 3)[0], "1"));
  const startMs = clock.monotonicMs();
  const running = keysIn(cluster, 2).slice(0, 8).map((key) =>
    database.run(transaction({ mutations: [set(key, "1"), ...contended] }), {
      deadlineMs: startMs + 10_000,
    })
  );
  const results = await scheduler.until(Promise.all(running), 20_000);
  deepEqual(results.map(({ outcome }) => outcome), Array(8).fill("committed"));
  const tookMs = clock.monotonicMs() - startMs;
  ok(tookMs < 1_000, `${tookMs} ms`);
});

Deno.test("a small node serves forwarded reads, and transactions beside one that needs a lost shard", async () => {
  await using cluster = await placedCluster(small);
  const { node: { database }, clock, scheduler } = cluster.member();
  const within = (limitMs: number) => ({ deadlineMs: clock.monotonicMs() + limitMs });
  const [first, second] = keysIn(cluster, 0);
  await commit(cluster, putText(first, large));
  const reading = [1, 2, 3].map(() => database.get(first, within(500)));
  ok((await scheduler.until(Promise.all(reading))).every(({ value }) => textOf(value) === large));

  cluster.kill("c");
  const swap = (keys: string[], limitMs: number) =>
    database.run(
      transaction({ reads: keys, mutations: keys.map((key) => set(key, "1")) }),
      within(limitMs),
    );
  const stuck = Promise.allSettled([swap([first, keysIn(cluster, 1)[0]], 6_000)]);
  await cluster.run(100);
  equal((await scheduler.until(swap([second], 5_000), 10_000)).outcome, "committed");
  equal((await scheduler.until(stuck, 10_000))[0].status, "rejected");
});

Deno.test("a small node counts the values that it returns to forwarded queries and history reads", async () => {
  await using cluster = await placedCluster(small);
  const { node: { database }, clock, scheduler } = cluster.member();
  const [key] = keysIn(cluster, 0);
  await commit(cluster, putText(key, large));
  const { noteResponse } = PeerBudget.prototype;
  let largeCount = 0;
  using stack = new DisposableStack();
  stack.defer(() => PeerBudget.prototype.noteResponse = noteResponse);
  PeerBudget.prototype.noteResponse = function (grant, sizeBytes) {
    if (sizeBytes >= large.length) largeCount++;
    noteResponse.call(this, grant, sizeBytes);
  };
  const options = { deadlineMs: clock.monotonicMs() + 1_000, limit: 10, sizeBytesMax: 1e6 };
  const query = { ...options, query: { where: [], order: [] }, examinedCountMax: 100 };
  const values = await scheduler.until(Promise.all([1, 2, 3].flatMap(() => [
    database.history(key, options).then(({ versions }) => versions[0].value),
    database.query({ start: key, end: `${key}\0` }, query).then(({ entries }) => entries[0]),
  ])));
  ok(values.every((value) => textOf(value) === large));
  equal(largeCount, 6);
});
