import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { protocolVersionMax } from "../../../consensus/mod.ts";
import type { ClusterControl } from "../../../server/node/admin/control.ts";
import { packBody } from "../../../sharding/shard/rpc/group_calls.ts";
import { introduction } from "../../sharding/cluster/member_fixture.ts";
import { usesNewestProtocol } from "./cluster_version.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import type { SimMember } from "./sim_member.ts";

const previous = protocolVersionMax - 1;

async function pinnedCluster(layout: Partial<PlainLayout> = {}): Promise<PlainCluster> {
  const cluster = new PlainCluster(1, {
    ...{ roles: ["data", "data", "data"], shardCount: 1, isHeadless: true, options: {} },
    ...{ protocolVersion: previous, isPinned: true, ...layout },
  });
  cluster.network.remembersProtocols = true;
  await cluster.settle();
  return cluster;
}

function nodeOf({ node }: SimMember): NonNullable<SimMember["node"]> {
  ok(node !== undefined);
  return node;
}

function status(member: SimMember) {
  return member.world.scheduler.until(nodeOf(member).upgrade.status(member.deadline(5_000)));
}

/** Returns "done", or the reason for the refusal. */
async function finalize(member: SimMember): Promise<string> {
  const finalizing = nodeOf(member).upgrade.finalize(member.deadline(5_000));
  const outcome = await member.world.scheduler.until(finalizing);
  return outcome.isDone ? "done" : outcome.reason;
}

Deno.test("finalizing reaches every role, closes no connection and outlasts the pin", async () => {
  using cluster = await pinnedCluster({
    roles: ["data", "data", "witness"],
    joining: ["learner", "router"],
  });
  const { members, scheduler, network } = cluster;
  const [first, second, , learner, router] = members;
  const before = await status(router);
  deepEqual([before.state, before.downgradeProtocol], ["ready", previous]);
  let closedCount = 0;
  for (const member of members) nodeOf(member).peers.onPeer({ down: () => closedCount++ });
  equal(await finalize(router), "done");
  ok(usesNewestProtocol(members));
  equal(closedCount, 0);

  // Relaying works on the connections that were opened before.
  network.cuts.add(`${first.address}>${second.address}`);
  await scheduler.run(5_000);
  equal(nodeOf(first).peers.relaysTo(second.identity.nodeId).length, 1);
  network.heal();

  for (const member of members) member.kill();
  first.start();
  await scheduler.run(3_000);
  equal(nodeOf(first).peers.ownProtocol, protocolVersionMax, "without a quorum");
  learner.replaceDisk();
  for (const member of members) member.start();
  await scheduler.run(10_000);
  ok(usesNewestProtocol(members));
  const after = await status(learner);
  deepEqual([after.state, after.downgradeProtocol], ["finalized", null]);
});

Deno.test("a member that is down, silent or older blocks finalizing, but only once", async () => {
  using cluster = await pinnedCluster({ joining: ["router"] });
  const { members: [first, , , router], scheduler } = cluster;
  router.pause();
  match(await finalize(first), /^n4 has not reported/);
  router.kill();
  match(await finalize(first), /^n4 is unreachable/);
  router.start();
  await scheduler.run(3_000);
  const report = (protocolMax: number): void =>
    nodeOf(router).peers.handle("upgrade_report", () => Promise.resolve(packBody({ protocolMax })));
  report(previous);
  match(await finalize(first), new RegExp(`^n4 .* --peer-protocol ${previous}$`));
  // In the next upgrade, this release is the older one.
  report(protocolVersionMax + 1);
  match(await finalize(first), /^n1 .*; n2 .*; n3 /);
  equal((await status(first)).downgradeProtocol, previous);

  report(protocolVersionMax);
  const expected = {
    kind: "add",
    name: "n5",
    peerAddress: "n5:1",
    role: "data",
    zone: "",
  } as const;
  ok((await scheduler.until(nodeOf(first).cluster.run(expected, first.deadline(1_000)))).isDone);
  equal(await finalize(first), "done");
  router.kill();
  equal(await finalize(first), "done");
});

Deno.test("a renegotiated version ends with its connection", async () => {
  using cluster = await pinnedCluster();
  const { members: [first, second], scheduler } = cluster;
  equal(await finalize(first), "done");
  const versions: number[] = [];
  const { peers } = nodeOf(first);
  peers.onPeer({ up: (nodeId) => versions.push(peers.protocolOf(nodeId)) });
  // Its next handshake is that of the previous release.
  const transport = cluster.network.at(second.address);
  ok(transport !== undefined);
  transport.protocolVersion = previous;
  cluster.network.at(cluster.members[2].address)?.kill();
  cluster.network.reset(first.address, second.address);
  await scheduler.run(150);
  equal(versions.at(0), previous);
});

Deno.test("finalizing works on full disks, and survives a restart", async () => {
  using cluster = await pinnedCluster();
  const { members, scheduler } = cluster;
  for (const { disk } of members) {
    ok(disk !== undefined);
    disk.capacityBytes = 0;
  }
  equal(await finalize(members[0]), "done");
  for (const { peers } of members.map(nodeOf)) {
    const others = members.filter(({ node }) => node?.peers !== peers);
    for (const { identity } of others) equal(peers.protocolOf(identity.nodeId), protocolVersionMax);
  }
  // A node uses a version only once its directory has it.
  deepEqual(versionsOf(members), [previous, previous, previous]);
  for (const member of members) member.kill();
  for (const member of members) member.start();
  await scheduler.run(10_000);
  ok(usesNewestProtocol(members));
});

Deno.test("a late handshake of the bulk connection does not lower a finalized version", async () => {
  using cluster = await pinnedCluster();
  const { members: [first, second], scheduler, network } = cluster;
  equal(await finalize(first), "done");
  network.reset(first.address, second.address);
  await scheduler.run(10_000);
  const transport = network.at(first.address);
  ok(transport !== undefined);
  transport.protocolOf = () => previous;
  ok(usesNewestProtocol(cluster.members));
});

Deno.test("an older node whose join is overtaken by finalizing is refused", async () => {
  using cluster = await pinnedCluster();
  const [leader, other] = await cluster.settle();
  const { cluster: admin, peers } = nodeOf(other);
  const options = other.deadline(5_000);
  const memberIds = cluster.members.map(({ identity }) => identity.nodeId);
  for (const member of cluster.members) member.latencyMs = 50;
  const command = { kind: "finalize", protocol: protocolVersionMax, memberIds } as const;
  const finalizing = (admin as ClusterControl).propose(command, options);
  await cluster.scheduler.run(5);
  const question = packBody({ ...introduction("old"), protocolVersion: previous });
  await rejects(cluster.scheduler.until(peers.ask(leader.address, "join", question, options)), {
    code: "refused",
    message: /finalized/,
  });
  ok((await cluster.scheduler.until(finalizing)).isDone);
});

Deno.test("pinning again promises no downgrade once the members have run without the pin", async () => {
  for (const roles of [["data"], ["data", "data", "data"]] as const) {
    using cluster = await pinnedCluster({ roles });
    const { members, scheduler } = cluster;
    const downgrades = [];
    for (const protocolVersion of [previous, protocolVersionMax, previous]) {
      Object.assign(members[0].world, { protocolVersion });
      for (const member of members) member.kill();
      for (const member of members) member.start();
      await scheduler.run(5_000);
      downgrades.push((await status(members[0])).downgradeProtocol);
    }
    deepEqual(downgrades, [previous, null, null]);
  }
});

Deno.test("a round of restarts without drain, and finalizing, stall no write", async () => {
  using cluster = await pinnedCluster({ shardCount: 3, joining: ["learner"] });
  const { members: [first, second, third, learner], scheduler } = cluster;
  const writeDuring = async (work: Promise<unknown>): Promise<void> => {
    let isDone = false;
    const ended = work.finally(() => isDone = true);
    // Less than an election timeout.
    for (let afterCount = 0; afterCount < 3; afterCount += Number(isDone)) {
      await cluster.write(learner, 300);
    }
    await ended;
  };
  for (const member of [first, second, third]) {
    await writeDuring(member.stop());
    member.start();
    await scheduler.run(5_000);
  }
  await writeDuring(nodeOf(first).upgrade.finalize(first.deadline(5_000)));
  ok(usesNewestProtocol(cluster.members));
});

/** Restarts a member of a cluster without a pin. */
async function restartAs(member: SimMember, protocolVersion: number): Promise<void> {
  Object.assign(member.world, { protocolVersion });
  member.kill();
  member.start();
  await member.world.scheduler.run(5_000);
}

function versionsOf(members: readonly SimMember[]): number[] {
  return members.map((member) => nodeOf(member).parts.mark.version);
}

Deno.test("the version waits for a member that is down, whatever it last offered", async () => {
  using cluster = await pinnedCluster({ isPinned: false, joining: ["router"] });
  const [first, second, third, router] = cluster.members;
  for (const member of [router, first, second]) await restartAs(member, protocolVersionMax);
  router.kill();
  await restartAs(third, protocolVersionMax);
  deepEqual(versionsOf([first, second, third]), [previous, previous, previous]);
  await restartAs(router, previous);
  ok(router.isPreviousRelease);
  deepEqual(new Set(versionsOf(cluster.members)), new Set([previous]));
  await restartAs(router, protocolVersionMax);
  ok(usesNewestProtocol(cluster.members));
});

Deno.test("a pinned node that joins a finalized cluster never offers its pin to a member", async () => {
  using cluster = await pinnedCluster({ joining: ["learner"] });
  const [first, , , learner] = cluster.members;
  equal(await finalize(first), "done");
  const { peers } = nodeOf(first);
  const offers = new Set<number>();
  peers.onPeer({ up: (nodeId) => offers.add(peers.protocolOf(nodeId)) });
  learner.replaceDisk();
  learner.start();
  await cluster.scheduler.run(5_000);
  deepEqual([...offers], [protocolVersionMax]);
});
