import { deepEqual, equal, ok } from "node:assert/strict";
import { ElectionTiming } from "../../../consensus/raft/election_timing.ts";
import { TestCluster } from "../cluster_fixture.ts";

Deno.test("ElectionTiming backs off after failed elections and resets on success", () => {
  const timing = new ElectionTiming(400);
  const factors = [1, 2, 3, 4, 5].map((term) => {
    timing.campaignStarted(term, 0);
    return timing.factor;
  });
  deepEqual(factors, [1, 2, 4, 8, 8]);
  timing.leaderFound();
  equal(timing.factor, 1);
});

Deno.test("ElectionTiming tolerates a bounded silence for a while after a late heartbeat", () => {
  const timing = new ElectionTiming(400);
  timing.observeDelay(60, 0);
  equal(timing.toleranceMs(0), 0);
  timing.observeDelay(5_000, 0);
  timing.observeDelay(150, 100);
  deepEqual([timing.toleranceMs(9_000), timing.toleranceMs(10_000)], [800, 0]);
});

for (const [count, syncMs] of [[3, 700], [5, 700], [3, 6_000]]) {
  Deno.test(`${count} members with syncs of ${syncMs} ms elect a leader in one term`, () =>
    TestCluster.run({ count }, async (cluster) => {
      const leader = await cluster.led();
      for (const node of cluster.running) node.syncMs = syncMs;
      const { term } = leader.group;
      await cluster.propose("a");
      cluster.crash(leader.nodeId);
      equal((await cluster.led(1_000 + 4 * syncMs)).group.term, term + 1);
    }));
}

Deno.test("an election converges when a needed voter is slower than the longest backoff", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.settled();
    const [fast, slow] = cluster.running.filter((node) => node !== leader);
    cluster.hub.isolate(`node${slow.nodeId}`);
    await cluster.propose("a");
    cluster.crash(leader.nodeId);
    slow.syncMs = 8_000;
    cluster.hub.heal();
    equal(await cluster.led(60_000), fast);
  }));

// Guarantee: CON-1
Deno.test("slow disks and late heartbeats do not extend a lease", () =>
  TestCluster.run({ count: 3, syncMs: 700 }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.propose("a");
    leader.running?.clock.pause();
    await cluster.pass(300);
    leader.running?.clock.resume();
    await cluster.pass(60);
    ok(leader.group.holdsLease());
    cluster.hub.isolate(`node${leader.nodeId}`);
    await cluster.pass(100);
    deepEqual([leader.group.isLeader, leader.group.holdsLease()], [true, false]);
  }));

Deno.test("a split vote is repeated soon after disks that hung have recovered", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.settled();
    cluster.crash(leader.nodeId);
    for (const node of cluster.running) {
      node.syncMs = 60_000;
      node.group.campaign({ isForced: true });
    }
    await cluster.pass(59_000);
    for (const node of cluster.running) node.syncMs = 1;
    ok((await cluster.led(15_000)).group.isLeader);
  }));

Deno.test("ElectionTiming does not wait an hour because one vote took that long", () => {
  const timing = new ElectionTiming(400);
  for (const term of [1, 2, 3]) timing.campaignStarted(term, 0);
  timing.lateVoteReceived(3, 3_600_000);
  ok(400 * timing.factor < 30_000, `the factor is ${timing.factor}`);
});
