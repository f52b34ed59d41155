import { equal, notEqual, ok } from "node:assert/strict";
import { dataDirectory } from "../node/single_node.ts";
import { PlainCluster } from "./plain_cluster.ts";
import { SimMember } from "./sim_member.ts";

Deno.test("a node that lost its data returns although the other founders were replaced", async () => {
  const roles = ["data", "data", "data"] as const;
  using cluster = new PlainCluster(1, { roles, joining: ["data", "data"], shardCount: 1 });
  const { scheduler, members: [damaged, second, third, newer] } = cluster;
  await cluster.settle();
  for (const founder of [second, third]) {
    const command = { kind: "remove", name: founder.name, isForced: false } as const;
    ok(newer.node !== undefined);
    ok((await scheduler.until(newer.node.cluster.run(command, newer.deadline(10_000)))).isDone);
    await scheduler.run(5_000);
    founder.kill();
  }
  // Another cluster now uses the address of a former founder.
  const founders = [{ name: second.name, address: second.address }];
  const world = { ...second.world, founders };
  const other = new SimMember(world, { name: second.name, role: "data", rate: 1 });
  cluster.members.push(other);
  other.start();
  await cluster.write(other, 20_000);
  const { nodeId } = damaged.identity;
  damaged.kill();
  for (const name of ["log", "groups"]) damaged.lose(`${dataDirectory}/${name}`);
  damaged.start();

  await cluster.write(damaged, 20_000);
  notEqual(damaged.identity.nodeId, nodeId);
  equal(damaged.identity.clusterId, newer.identity.clusterId);
  equal(other.node?.cluster.members().length, 1);
});
