/**
 * Graceful stops that wait for the quorum.
 */
import { deepEqual, equal } from "node:assert/strict";
import type { ArchivedCluster } from "../../backup/archive_fixture.ts";
import * as threads from "../../../sharding/cluster/threaded_cluster.ts";
import { setAll } from "../../../sharding/resharding/resharded_cluster.ts";
import {
  holdersOf,
  join,
  placedCluster,
  settle,
  unplacedCluster,
} from "../../../sharding/router/placed_cluster.ts";

/** Asks nodes to stop, and returns a list to which each is added once it may. */
function askToStop(cluster: ArchivedCluster, names: readonly string[], waitMs = 20_000): string[] {
  const released: string[] = [];
  for (const name of names) {
    cluster.member(name).node.cluster.stopGuard.wait(waitMs).then(() => released.push(name));
  }
  return released;
}

function setCannotStore(cluster: ArchivedCluster, name: string, cannotStore: boolean): void {
  const control = cluster.member(name).node.cluster;
  Object.defineProperty(control, "cannotStore", { get: () => cannotStore, set: () => {} });
}

async function fiveNodes(): Promise<ArchivedCluster> {
  const cluster = await unplacedCluster();
  for (const name of ["d", "e"]) await join(cluster, name, "data");
  await cluster.run(3_000);
  return cluster;
}

Deno.test("a stop waits until a missing voter is back", async () => {
  await using cluster = await unplacedCluster();
  const image = cluster.kill("b");
  const released = askToStop(cluster, ["c"]);
  await cluster.run(5_000);
  await setAll(cluster, "0");
  deepEqual(released, []);
  await cluster.start([["b", image]], { isArchiving: false });
  await cluster.until(() => released.length === 1, 5_000);
  cluster.kill("c");
  await cluster.run(3_000);
  await setAll(cluster, "1");
});

Deno.test("of nodes that stop at once, only as many proceed as the quorum allows, until the time limit", async () => {
  for (const [open, spareCount] of [[unplacedCluster, 1], [fiveNodes, 2]] as const) {
    await using cluster = await open();
    const names = [...cluster.members.keys()].slice(1);
    const released = askToStop(cluster, names, 8_000);
    await cluster.run(3_000);
    equal(released.length, spareCount);
    for (const name of released) cluster.kill(name);
    await cluster.run(3_000);
    await setAll(cluster, "0");
    equal(released.length, spareCount);
    await cluster.until(() => released.length === names.length, 5_000);
  }
});

Deno.test("a node that stops without waiting is not counted on, and a whole cluster can stop", async () => {
  await using cluster = await unplacedCluster();
  askToStop(cluster, ["a"], 0);
  const second = askToStop(cluster, ["b"]);
  await cluster.run(2_000);
  deepEqual(second, []);
  const third = askToStop(cluster, ["c"]);
  await cluster.until(() => second.length + third.length === 2, 2_000);
});

Deno.test("a stop waits for a placed shard only on the nodes that hold it", async () => {
  await using cluster = await fiveNodes();
  await settle(cluster, { kind: "rebalance", replicaCount: 3 });
  const holders = holdersOf(cluster, 1);
  const [lost, needed] = holders.filter((name) => !holdersOf(cluster, 2).includes(name));
  const others = [...cluster.members.keys()].filter((name) => !holders.includes(name));
  cluster.kill(lost);
  const released = askToStop(cluster, [needed, others[0]], 5_000);
  await cluster.run(4_000);
  deepEqual(released, [others[0]]);
  await cluster.until(() => released.length === 2, 5_000);
});

Deno.test("a stop does not wait for a quorum that is lost, or for a shard with one replica", async () => {
  await using lost = await fiveNodes();
  for (const name of ["c", "d", "e"]) lost.kill(name);
  await using unreplicated = await placedCluster();
  for (const cluster of [lost, unreplicated]) {
    const released = askToStop(cluster, ["b"]);
    await cluster.until(() => released.length === 1, 10_000);
  }
});

Deno.test("a stop waits while the remaining voters reach each other only through this node", async () => {
  await using cluster = await unplacedCluster();
  const [b, c] = [{ nodeId: 2, address: "b" }, { nodeId: 3, address: "c" }];
  const transport = cluster.world.hub.nodes.get("a");
  // As if the name of `b` still resolved to its previous address.
  transport?.setPeers([c]);
  await cluster.run(5_000);
  const released = askToStop(cluster, ["c"], 60_000);
  await cluster.run(5_000);
  deepEqual(released, []);
  transport?.setPeers([b, c]);
  await cluster.until(() => released.length === 1, 30_000);
});

Deno.test("a node that cannot store is not counted on while it waits to stop", async () => {
  await using cluster = await unplacedCluster();
  const image = cluster.kill("a");
  const released = askToStop(cluster, ["b"]);
  await cluster.run(2_000);
  await cluster.start([["a", image]], { isArchiving: false });
  for (const name of ["a", "b"]) setCannotStore(cluster, name, true);
  await cluster.run(3_000);
  deepEqual(released, []);
  const second = askToStop(cluster, ["a"]);
  await cluster.run(2_000);
  deepEqual(second, []);
  setCannotStore(cluster, "b", false);
  await cluster.until(() => second.length === 1, 2_000);
});

Deno.test("a stop considers every data thread of the other nodes", async () => {
  await using cluster = await threads.threadedCluster({ a: 2, b: 2, c: 2 }, { shardCount: 2 });
  await threads.spread(cluster);
  const image = cluster.kill("b.2");
  const released = askToStop(cluster, ["c"], 60_000);
  await cluster.run(4_000);
  deepEqual(released, [], "a thread is silent");
  await threads.start(cluster, [["b.2", image]]);
  setCannotStore(cluster, "b.2", true);
  await cluster.run(3_000);
  deepEqual(released, [], "a thread cannot store");
  setCannotStore(cluster, "b.2", false);
  await cluster.until(() => released.length === 1, 3_000);

  const second = askToStop(cluster, ["b"]);
  await cluster.run(1_000);
  deepEqual(second, [], "threads stop with their node");
  const third = askToStop(cluster, ["a"]);
  await cluster.until(() => second.length + third.length === 2, 2_000);
});
