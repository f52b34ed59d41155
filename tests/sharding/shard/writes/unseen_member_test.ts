import { deepEqual, equal } from "node:assert/strict";
import type { Mutation } from "../../../../sharding/shard/commands/mutation.ts";
import { putJson, transaction } from "../../../support/sharding/entry_building.ts";
import { run } from "../../resharding/resharded_cluster.ts";
import { commit, unplacedCluster } from "../../router/placed_cluster.ts";

Deno.test("A new cluster that restarts without a member writes by the current rules", async () => {
  await using cluster = await unplacedCluster();
  const [a, b] = cluster.names.map((name) => cluster.kill(name));
  await cluster.start([["a", a], ["b", b]], { isArchiving: false });
  await cluster.run(3_000);

  const add = (operand: number): Mutation => ({ op: "add", key: "n", operand });
  const sum = await run(cluster, transaction({ mutations: [add(0.1), add(0.2)] }));
  deepEqual(sum.outcome === "committed" && sum.numbers, [0.1, 0.3]);

  await commit(cluster, putJson("k", { sizes: [0, 3] }));
  const patched = transaction({
    checks: [{ key: "k", where: ["sizes.1=3"] }, { key: "n", where: ["value>0"] }],
    mutations: [{ op: "merge", key: "k", patch: new TextEncoder().encode('{"a":1}') }],
  });
  equal((await run(cluster, patched)).outcome, "committed");

  const { node, soon, scheduler } = cluster.member();
  const request = { id: "11".repeat(16), fingerprint: "22".repeat(16) };
  const grant = { op: "grant", lease: "0".repeat(8), ttlMs: 60_000, token: "", request } as const;
  equal((await scheduler.until(node.database.lease(grant, soon))).outcome, "done");
});
