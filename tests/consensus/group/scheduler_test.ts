import { deepEqual, equal, ok } from "node:assert/strict";
import { TestCluster, type TestNode } from "../cluster_fixture.ts";
import { TextMachine } from "../text_machine.ts";
import { votersOf } from "./group_fixture.ts";

const near = { count: 3, syncMs: 0.25, delayMs: 0.125 };
const syncsOf = (node: TestNode) => node.running?.log.statistics().syncCount ?? 0;
const framesOf = (node: TestNode) => node.running?.channel.statistics().sentFrameCount ?? 0;

/** Writes one command after the other, and returns the simulated latency of each. */
async function write(cluster: TestCluster, leader: TestNode, count: number) {
  const latenciesMs = [];
  for (let number = 0; number < count; number++) {
    const startMs = cluster.scheduler.nowMs;
    await cluster.proposeTo(leader, `w${number}`);
    latenciesMs.push(cluster.scheduler.nowMs - startMs);
    await cluster.pass(0.125);
  }
  return latenciesMs;
}

async function busy(cluster: TestCluster) {
  const leader = await cluster.led();
  const [fast, slow] = cluster.running.filter((node) => node !== leader);
  slow.syncMs = 0.375;
  await write(cluster, leader, 100);
  return { leader, fast, slow };
}

Deno.test("a busy leader sends about one frame per entry, and batches for the slower follower", () =>
  TestCluster.run(near, async (cluster) => {
    const { leader, fast, slow } = await busy(cluster);
    const count = () => [framesOf(leader), syncsOf(fast), syncsOf(slow)];
    const before = count();
    await write(cluster, leader, 200);
    const [frames, fastSyncs, slowSyncs] = count().map((value, at) => value - before[at]);
    ok(frames < 300 && fastSyncs >= 200 && slowSyncs < 50, `${[frames, fastSyncs, slowSyncs]}`);
    await cluster.pass(15);
    deepEqual(slow.machine.texts, leader.machine.texts);
  }));

Deno.test("a leader that is not busy defers nothing", () =>
  TestCluster.run(near, async (cluster) => {
    const { leader, slow } = await busy(cluster);
    await cluster.pass(100);
    await write(cluster, leader, 2);
    await cluster.pass(1);
    deepEqual(slow.machine.texts, leader.machine.texts);
  }));

Deno.test("expedite() sends what was deferred, and keeps followers current", () =>
  TestCluster.run(near, async (cluster) => {
    const { leader, slow } = await busy(cluster);
    leader.group.expedite();
    for (let round = 0; round < 20; round++) {
      await cluster.pass(1);
      deepEqual(slow.machine.texts, leader.machine.texts);
      await write(cluster, leader, 1);
    }
  }));

for (const syncMs of [3, 2_000]) {
  Deno.test(`the spare follower replaces one whose syncs rise to ${syncMs} ms`, () =>
    TestCluster.run(near, async (cluster) => {
      const { leader, fast } = await busy(cluster);
      fast.syncMs = syncMs;
      const latenciesMs = await write(cluster, leader, 100);
      ok(Math.max(...latenciesMs) < 15, `${latenciesMs}`);
      ok(Math.max(...latenciesMs.slice(33)) < 1, `${latenciesMs}`);
    }));
}

Deno.test("a fast witness does not make the other data node spare", () =>
  TestCluster.run({ ...near, witnesses: [3] }, async (cluster) => {
    const leader = await cluster.led();
    const other = cluster.running[2 - leader.nodeId];
    other.syncMs = 0.375;
    for (let round = 0; round < 100; round++) {
      await write(cluster, leader, 1);
      equal(other.group.statistics().lastIndex, leader.group.appliedIndex);
    }
  }));

/** Opens more groups, all led by the first node. */
async function openGroups(cluster: TestCluster, count: number) {
  const groups = [];
  for (let groupId = 10; groupId < 10 + count; groupId++) {
    const [first] = await Promise.all(
      cluster.running.map(({ running }) =>
        running?.host.openGroup({
          groupId,
          machine: new TextMachine(),
          initialMembership: votersOf(1, 2, 3),
        })
      ),
    );
    ok(first !== undefined);
    groups.push(first);
  }
  await cluster.pass(2_000);
  for (const group of groups) group.campaign({ isForced: true });
  await cluster.pass(1_000);
  return groups;
}

Deno.test("each group pipelines its next entry at its own time while commits are slow", () =>
  TestCluster.run({ ...near, options: { entryPaceMs: 8 } }, async (cluster) => {
    const groups = await openGroups(cluster, 2);
    for (const node of cluster.running) node.syncMs = 40;
    const proposed = [];
    // The group that is due first asks last.
    for (const place of [0, 1, 1, 0]) {
      proposed.push(groups[place].propose((out) => out.latin1("a"), { deadlineMs: Infinity }));
      await cluster.pass(proposed.length === 1 ? 4 : 0.25);
    }
    const inFlight = [];
    for (const passMs of [2.5, 2.5, 4]) {
      await cluster.pass(passMs);
      inFlight.push(groups.map((group) => group.statistics().inFlightCount));
    }
    deepEqual(inFlight, [[1, 1], [2, 1], [2, 2]]);
    await Promise.all(proposed);
  }));

Deno.test("entries of many groups share one sync on every node", () =>
  TestCluster.run(near, async (cluster) => {
    const groups = await openGroups(cluster, 20);
    const before = cluster.running.map(syncsOf);
    const proposed = [];
    // The second half arrives one by one while the first is uncommitted.
    for (const [at, group] of groups.entries()) {
      if (at >= 10) await cluster.pass(1 / 32);
      proposed.push(group.propose((out) => out.latin1("a"), { deadlineMs: Infinity }));
    }
    await Promise.all(proposed);
    await cluster.pass(5);
    deepEqual(cluster.running.map((node, at) => syncsOf(node) - before[at]), [2, 2, 2]);
  }));

Deno.test("appends stand in for heartbeats, until reads need the lease", () =>
  TestCluster.run(near, async (cluster) => {
    const { leader } = await busy(cluster);
    let ageMsMax = 0;
    for (let round = 0; round < 60; round++) {
      await write(cluster, leader, 10);
      ageMsMax = Math.max(ageMsMax, cluster.deadline(leader, 0).deadlineMs - leader.group.ledAtMs);
    }
    ok(ageMsMax > 100 && ageMsMax < 350, `${ageMsMax}`);
    await leader.group.confirmByQuorum(cluster.deadline(leader));
    for (let round = 0; round < 60; round++) {
      ok(leader.group.holdsLease());
      await write(cluster, leader, 10);
    }
  }));

Deno.test("a background call shares the next frame to a busy peer, and leaves without one too", () =>
  TestCluster.run({ ...near, options: { quietAfterMs: 100 } }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.pass(1_000);
    const [source, target] = cluster.running.filter((node) => node !== leader);
    const received: number[] = [];
    target.running?.channel.handle("note", (_source, body) => {
      received.push(body[0]);
      return Promise.resolve(body);
    });
    const call = (number: number, options: object) =>
      source.running?.channel.call(target.nodeId, "note", Uint8Array.of(number), {
        ...cluster.deadline(source),
        ...options,
      });
    const calls = [call(1, { isBackground: true })];
    await cluster.pass(1);
    deepEqual(received, [1]);
    await call(2, { isGathered: true });
    calls.push(call(3, { isBackground: true }));
    await cluster.pass(10);
    deepEqual(received, [1, 2]);
    await call(4, { isGathered: true });
    deepEqual(received, [1, 2, 3, 4]);
    calls.push(call(5, { isBackground: true }));
    await cluster.pass(101);
    equal(received.at(-1), 5);
    await Promise.all(calls);
  }));
