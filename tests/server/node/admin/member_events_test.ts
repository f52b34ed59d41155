import { deepEqual } from "node:assert/strict";
import { isLongRun } from "../../../support/share.ts";
import { ArchivedCluster } from "../../backup/archive_fixture.ts";

async function openThree(): Promise<ArchivedCluster> {
  const cluster = ArchivedCluster.closed(["a", "b", "c"]);
  await cluster.start(cluster.names.map((name) => [name, undefined]), { isArchiving: false });
  await cluster.run(2_000);
  return cluster;
}

function outages(cluster: ArchivedCluster, name: string): string[] {
  return cluster.member(name).node.cluster.events({ limit: 100 })
    .filter(({ kind }) => kind.startsWith("member_") || kind === "clock")
    .map(({ kind, node }) => `${kind} ${node}`);
}

function leaderFirst(cluster: ArchivedCluster): string[] {
  const leads = (name: string) => Number(cluster.member(name).node.cluster.isMetaLeader);
  return cluster.names.toSorted((left, right) => leads(right) - leads(left));
}

Deno.test("Events record the crash of a leader and its return, once each", async () => {
  await using cluster = await openThree();
  const [leader, other] = leaderFirst(cluster);
  const image = cluster.kill(leader);
  await cluster.run(15_000);
  deepEqual(outages(cluster, other), [`member_lost ${leader}`]);
  await cluster.start([[leader, image]], { isArchiving: false });
  await cluster.run(12_000);
  deepEqual(outages(cluster, other), [`member_lost ${leader}`, `member_found ${leader}`]);
});

Deno.test({
  name: "Events blame an isolated node, and not those that it could not reach",
  ignore: !isLongRun,
  async fn() {
    await using cluster = await openThree();
    const [leader] = leaderFirst(cluster);
    cluster.world.hub.isolate(leader);
    // The simulated network keeps silent connections, which TCP would close.
    let isCut = true;
    const isolated = cluster.member(leader).node.cluster.members().find(({ name }) =>
      name === leader
    );
    for (const { name, node: { peers } } of cluster.members.values()) {
      const isConnected = peers.isConnected.bind(peers);
      peers.isConnected = (nodeId) =>
        !(isCut && (name === leader || nodeId === isolated?.nodeId)) && isConnected(nodeId);
    }
    await cluster.run(30_000);
    isCut = false;
    cluster.world.hub.heal();
    await cluster.run(30_000);
    deepEqual(outages(cluster, leader), [`member_lost ${leader}`, `member_found ${leader}`]);
  },
});

Deno.test({
  name: "Events record a loss of the quorum once it is over",
  ignore: !isLongRun,
  async fn() {
    await using cluster = await openThree();
    const images = ["a", "b"].map((name) => [name, cluster.kill(name)] as const);
    await cluster.run(30_000);
    await cluster.start(images, { isArchiving: false });
    await cluster.run(30_000);
    for (const name of "ab") {
      const own = outages(cluster, "c").filter((event) => event.endsWith(` ${name}`));
      deepEqual(own, [`member_lost ${name}`, `member_found ${name}`]);
    }
    deepEqual(outages(cluster, "c").length, 4);
  },
});
