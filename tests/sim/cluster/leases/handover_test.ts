import { equal, ok } from "node:assert/strict";
import { simulation } from "../../../../storage/env/buggify.ts";
import { LeaseCluster } from "./lease_cluster.ts";

Deno.test("a renewal is retried if its leader steps down while it reads the leases", async () => {
  using cluster = await LeaseCluster.open({ shardCount: 1 });
  const { scheduler, members } = cluster;
  const grant = () => cluster.send("POST leases", { body: { ttl: "1m" } });
  const [{ body: { id } }] = await scheduler.until(Promise.all(Array.from({ length: 200 }, grant)));
  const first = cluster.keeper;
  const via = members.find((member) => member !== first);
  const [clock, node] = [via?.clock, via?.node];
  ok(via !== undefined && clock !== undefined && node !== undefined);
  using stack = new DisposableStack();
  stack.defer(() => delete simulation.takesRareWay);
  // The new leader pauses often while it reads the leases, and for long.
  simulation.takesRareWay = (point) => point === "walk_interrupted";
  clock.yield = () => clock.sleep(300);
  const transfer = (to: string) =>
    scheduler.until(node.cluster.run({ kind: "transfer", to }, via.deadline(2_000)));
  await transfer(via.name);
  const renewal = cluster.send(`PUT leases/${id}`, { via });
  await scheduler.run(20);
  await transfer(first.name);
  equal((await scheduler.until(renewal)).status, 200);
});
