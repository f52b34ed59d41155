import { deepEqual, equal } from "node:assert/strict";
import { ConsensusError } from "../../../../consensus/mod.ts";
import { Proposer } from "../../../../sharding/shard/replica/proposer.ts";
import { identity, putText, transaction } from "../../../support/sharding/entry_building.ts";
import { commit, keysIn, textOf, unplacedCluster } from "../../router/placed_cluster.ts";

const setOf = (key: string, text: string) => {
  const value = { bytes: new TextEncoder().encode(text), contentType: "text/plain" };
  return { op: "set", key, value } as const;
};

Deno.test("a writing transaction beyond its budget has no effect, on any node", async () => {
  await using cluster = await unplacedCluster();
  const [[read, written], [elsewhere]] = [0, 1].map((shard) => keysIn(cluster, shard));
  for (const key of [read, elsewhere]) await commit(cluster, putText(key, "x".repeat(1_000)));
  await cluster.run(500);
  const unmeasured = [];
  for (const name of cluster.names) {
    const { node: { database }, soon, scheduler } = cluster.member(name);
    const measure = database.measure.bind(database);
    let measureCount = 0;
    database.measure = (...call) => (measureCount++, measure(...call));
    const run = async (reads: string[], budgetBytes: number) => {
      const text = `${name} ${reads} ${budgetBytes}`;
      const command = transaction({ reads, mutations: [setOf(written, text)] });
      const { outcome } = await scheduler.until(database.run(command, { ...soon, budgetBytes }));
      const { value } = await scheduler.until(database.get(written, soon));
      return [outcome, textOf(value) === text];
    };
    // Over eight keys are probed in steps.
    for (const count of [2, 20]) {
      const reads = Array(count).fill(read);
      deepEqual(await run(reads, count * 1_200), ["committed", true]);
      deepEqual(await run(reads, count * 900), ["invalid", false]);
    }
    if (measureCount === 0) unmeasured.push(name);
    deepEqual(await run([read, elsewhere], 2_400), ["committed", true]);
    deepEqual(await run([read, elsewhere], 1_800), ["invalid", false]);
  }
  equal(unmeasured.length, 1, "only the leader takes the sizes from its probe");
});

Deno.test("a transaction that may have committed is not refused for its budget", async () => {
  await using cluster = await unplacedCluster({ shardCount: 1 });
  const name = cluster.names.find((one) => cluster.member(one).node.cluster.isDataLeader);
  const { node: { database }, clock, scheduler } = cluster.member(name);
  const command = transaction({ reads: ["k"], mutations: [setOf("k", "x".repeat(5_000))] });
  const options = {
    deadlineMs: clock.monotonicMs() + 9_000,
    request: identity(1, 1),
    budgetBytes: 1_000,
  };
  const { propose } = Proposer.prototype;
  using undo = new DisposableStack();
  undo.defer(() => Proposer.prototype.propose = propose);
  let isLost = false;
  // The first attempt commits, so the second finds a large value.
  Proposer.prototype.propose = async function (offer, deadlineMs) {
    const result = await propose.call(this, offer, deadlineMs);
    if (isLost || !offer.touched.writes.includes("k")) return result;
    isLost = true;
    throw new ConsensusError("outcome_unknown", "lost");
  };
  const { outcome } = await scheduler.until(database.run(command, options));
  deepEqual([isLost, outcome], [true, "committed"]);
});
