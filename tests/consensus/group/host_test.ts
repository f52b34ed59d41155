import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { GroupHost } from "../../../consensus/mod.ts";
import type { RaftGroup } from "../../../consensus/mod.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { TestCluster } from "../cluster_fixture.ts";
import { FaultDisk, openLog, settle } from "../log_fixture.ts";
import { channelOver, MemoryHub } from "../memory_transport.ts";
import { TextMachine } from "../text_machine.ts";

const quiet = { count: 3, options: { quietAfterMs: 1_000 } };

/** Returns the number of frames that all nodes have sent. */
function sentFrameCount(cluster: TestCluster): number {
  let count = 0;
  for (const { running } of cluster.running) {
    count += running?.channel.statistics().sentFrameCount ?? 0;
  }
  return count;
}

async function fallAsleep(cluster: TestCluster): Promise<void> {
  await cluster.until(() => cluster.running.every(({ group }) => group.isQuiet), "all sleep");
}

Deno.test("a group without work falls asleep, and only the nodes watch each other", () =>
  TestCluster.run(quiet, async (cluster) => {
    await cluster.propose("a");
    await fallAsleep(cluster);
    const leader = await cluster.led();
    const before = sentFrameCount(cluster);
    const { term } = leader.group;
    await cluster.pass(60_000);
    ok(cluster.running.every(({ group }) => group.isQuiet));
    // The watch: a ping and its answer a way and a quarter of an election time-out, and nothing else.
    const watchCount = 60_000 / 100 * 2 * 4;
    ok(sentFrameCount(cluster) - before <= watchCount * 1.1);
    equal(leader.group.holdsLease(), false);
    equal(await cluster.propose("b"), "2:b");
    deepEqual(await cluster.settled(), ["a", "b"]);
    equal(leader.group.term, term);
  }));

Deno.test("a quiet leader answers a read by waking, once its last lease has ended", () =>
  TestCluster.run(quiet, async (cluster) => {
    await cluster.propose("a");
    await fallAsleep(cluster);
    const leader = await cluster.led();
    await cluster.pass(100);
    equal(leader.group.holdsLease(), false);
    await leader.group.confirmRead(cluster.deadline(leader));
    equal(leader.group.isQuiet, false);
    equal(leader.group.holdsLease(), true);
  }));

for (const isSilent of [false, true]) {
  const how = isSilent ? "falls silent" : "is killed";
  Deno.test(`a quiet group whose leader ${how} wakes, and elects another`, () =>
    TestCluster.run(quiet, async (cluster) => {
      await cluster.propose("a");
      await fallAsleep(cluster);
      const leader = await cluster.led();
      const startMs = cluster.scheduler.nowMs;
      if (isSilent) cluster.hub.isolate(`node${leader.nodeId}`);
      else cluster.crash(leader.nodeId);
      await cluster.until(
        () => cluster.running.some((node) => node !== leader && node.group.isLeader),
        "another one leads",
        3_000,
      );
      ok(cluster.scheduler.nowMs - startMs < (isSilent ? 1_700 : 800));
      cluster.hub.heal();
      if (!isSilent) await cluster.start(leader.nodeId);
      await cluster.propose("b");
      deepEqual(await cluster.settled(), ["a", "b"]);
    }));
}

Deno.test("a quiet leader that was replaced does not read on its own", () =>
  TestCluster.run(quiet, async (cluster) => {
    await cluster.propose("a");
    await fallAsleep(cluster);
    const leader = await cluster.led();
    leader.running?.clock.pause();
    cluster.hub.isolate(`node${leader.nodeId}`);
    await cluster.until(
      () => cluster.running.some((node) => node !== leader && node.group.isLeader),
      "another one leads",
    );
    equal(leader.group.holdsLease(), false);
    const read = leader.group.confirmRead(cluster.deadline(leader, 500));
    const outcome = read.then(() => "read", ({ code }) => code);
    leader.running?.clock.resume();
    ok(["not_leader", "deadline_exceeded"].includes(await outcome));
    cluster.hub.heal();
    await cluster.settled();
  }));

// Guarantee: AVL-1
Deno.test("two data nodes and a witness survive the loss of either data node", async () => {
  for (const lost of [1, 2]) {
    await TestCluster.run({ count: 3, witnesses: [3], seed: lost }, async (cluster) => {
      await cluster.propose("a");
      await cluster.settled();
      cluster.crash(lost);
      equal(await cluster.propose("b"), "2:b");
      const leader = await cluster.led();
      equal(leader.nodeId, 3 - lost);
      await cluster.start(lost);
      deepEqual(await cluster.settled(), ["a", "b"]);
    });
  }
});

Deno.test("what a data node and the witness agreed on is brought to the other data node", () =>
  TestCluster.run({
    count: 3,
    witnesses: [3],
    log: { segmentSizeBytes: 4_096, logSizeBytesMax: 8_192, frameSizeBytesMax: 2_048 },
    options: { followerKeptMs: 200, cacheSizeBytes: 1_000 },
  }, async (cluster) => {
    await cluster.propose("a");
    await cluster.settled();
    const first = await cluster.led();
    const second = cluster.running.find(({ nodeId, witness }) =>
      nodeId !== first.nodeId && witness === undefined
    );
    ok(second !== undefined);
    cluster.crash(second.nodeId);
    for (let at = 0; at < 100; at++) {
      await cluster.propose(`b${at}${"-".repeat(200)}`);
      if (at % 10 === 9) await first.machine.flush();
    }
    await cluster.pass(2_000);
    cluster.crash(first.nodeId);
    await cluster.start(second.nodeId);
    // The witness leads only to hand over: it brings the other one up to its log.
    await cluster.until(() => second.group.isLeader, "the other data node leads", 20_000);
    equal(second.machine.texts.length, 101);
    equal(second.group.statistics().installedCount, 0);
    const witness = cluster.nodes.get(3);
    ok(witness?.group.isWitness && !witness.group.isLeader);
    await rejects(cluster.proposeTo(witness, "x"), { code: "not_leader" });
    await cluster.start(first.nodeId);
    equal((await cluster.settled()).length, 101);
  }));

Deno.test("a witness alone decides nothing, and loses nothing", () =>
  TestCluster.run({ count: 3, witnesses: [3] }, async (cluster) => {
    await cluster.propose("a");
    const first = await cluster.led();
    const second = [1, 2].find((nodeId) => nodeId !== first.nodeId) ?? 0;
    cluster.crash(second);
    await cluster.propose("b");
    cluster.crash(first.nodeId);
    await cluster.pass(5_000);
    equal(cluster.leader, undefined);
    await cluster.start(first.nodeId);
    await cluster.start(second);
    deepEqual(await cluster.settled(), ["a", "b"]);
  }));

Deno.test("a witness that is far behind is given a place in the log, and no data", () =>
  TestCluster.run({
    count: 3,
    witnesses: [3],
    log: { segmentSizeBytes: 4_096, logSizeBytesMax: 8_192, frameSizeBytesMax: 2_048 },
    options: { followerKeptMs: 200, cacheSizeBytes: 1_000 },
  }, async (cluster) => {
    await cluster.propose("a");
    await cluster.settled();
    cluster.crash(3);
    for (let at = 0; at < 100; at++) {
      await cluster.propose(`b${at}${"-".repeat(200)}`);
      if (at % 10 === 9) { for (const { machine } of cluster.running) await machine.flush(); }
      if (at === 50) await cluster.pass(1_000);
    }
    const witness = await cluster.start(3);
    equal((await cluster.settled()).length, 101);
    equal(witness.group.statistics().installedCount, 1);
    await cluster.stop(3);
    await cluster.start(3);
    await cluster.propose("c");
    equal((await cluster.settled()).length, 102);
  }));

// Guarantee: DUR-6
Deno.test("a member whose log is damaged takes no part, and nobody without the entry leads", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    await cluster.propose("first");
    await cluster.settled();
    const leader = await cluster.led();
    const [second, third] = cluster.running.filter((node) => node !== leader);
    cluster.crash(third.nodeId);
    const text = `committed${"!".repeat(100)}`;
    await cluster.propose(text);
    await cluster.propose("behind it");
    await cluster.settled();
    await cluster.stop(second.nodeId);
    // One bit in the middle of its log flips.
    const path = "/data/log/0000000000000001.log";
    second.disk = new SimDisk(second.disk.image);
    const file = second.disk.open(path, "modify");
    const bytes = new Uint8Array(file.sizeBytes());
    file.readSync(bytes, 0);
    const at = bytes.findIndex((_, place) =>
      text.slice(0, 12).split("").every((letter, next) =>
        bytes[place + next] === letter.charCodeAt(0)
      )
    );
    ok(at > 0);
    file.writeSync(Uint8Array.of(bytes[at] ^ 1), at);
    await file.sync();
    file.close();
    await rejects(cluster.start(second.nodeId), { code: "corruption" });
    cluster.crash(leader.nodeId);
    await cluster.start(third.nodeId);
    await cluster.pass(10_000);
    equal(cluster.leader, undefined);
    await cluster.start(leader.nodeId);
    deepEqual(await cluster.settled(), ["first", text, "behind it"]);
  }));

Deno.test("many groups share one timer and one frame a turn, and close without a trace", async () => {
  const { log, clock } = await openLog(new FaultDisk(), { segmentSizeBytes: 65_536 });
  const fatal: unknown[] = [];
  const host = new GroupHost({
    nodeId: 1,
    log,
    clock,
    random: new SeededRandom(1),
    logger: silentLogger,
    onFatal: (error) => fatal.push(error),
  });
  const initialMembership = { voters: [1], votersOutgoing: [], learners: [], witnesses: [] };
  const groups: RaftGroup<string>[] = [];
  for (let groupId = 1; groupId <= 20; groupId++) {
    groups.push(await host.openGroup({ groupId, machine: new TextMachine(), initialMembership }));
  }
  deepEqual(groups.map(({ isLeader }) => isLeader), groups.map(() => true));
  const deadlineMs = Infinity;
  await Promise.all(groups.map((group) => group.propose((out) => out.latin1("a"), { deadlineMs })));
  equal(host.statistics().groupCount, 20);
  await host.closeGroup(7);
  await log.removeGroup(7);
  equal(log.storedLog(7).hardState, undefined);
  await host.close();
  await log.close();
  deepEqual([fatal, clock.timerCount], [[], 0]);
});

Deno.test("a message for a group that is not here is dropped and counted", async () => {
  const { log, clock } = await openLog(new FaultDisk());
  const hub = new MemoryHub(clock);
  const channels = [1, 2].map((nodeId) => {
    const transport = hub.transport(`node${nodeId}`);
    return channelOver(transport, clock);
  });
  for (const [at, channel] of channels.entries()) {
    await channel.start();
    channel.identify({ nodeId: at + 1, clusterId: "0".repeat(32) });
    channel.setPeers([1, 2].map((nodeId) => ({ nodeId, address: `node${nodeId}` })));
  }
  const host = new GroupHost({
    nodeId: 1,
    log,
    clock,
    random: new SeededRandom(1),
    logger: silentLogger,
    onFatal: (error) => {
      throw error;
    },
  }, channels[0]);
  await settle();
  channels[1].sendRaft(5, { kind: "timeoutNow", from: 2, to: 1, term: 3 });
  await settle();
  equal(host.statistics().strayCount, 1);
  await host.close();
  for (const channel of channels) await channel.close();
  await log.close();
});

Deno.test("a data node that took another's place survives, with the witness, the loss of the last old one", () =>
  TestCluster.run({
    count: 3,
    witnesses: [3],
    log: { segmentSizeBytes: 4_096, logSizeBytesMax: 8_192, frameSizeBytesMax: 2_048 },
    options: { followerKeptMs: 200, cacheSizeBytes: 1_000 },
  }, async (cluster) => {
    await cluster.propose("a");
    await cluster.settled();
    const first = await cluster.led();
    const other = 3 - first.nodeId;
    const change = async (target: { voters: number[]; learners: number[] }) => {
      // A refused change is asked for again.
      for (;;) {
        try {
          return await first.group.changeMembership(
            { ...target, witnesses: [3] },
            cluster.deadline(first),
          );
        } catch (error) {
          if ((error as { code: string }).code !== "refused") throw error;
          await cluster.pass(100);
          cluster.hub.heal();
        }
      }
    };
    await cluster.start(4);
    await change({ voters: [1, 2, 3], learners: [4] });
    await cluster.settled();
    // The new one is a little behind, for a moment, when it becomes a voter.
    cluster.hub.isolate("node4");
    for (let at = 0; at < 100; at++) {
      await cluster.propose(`b${at}${"-".repeat(200)}`);
      if (at % 10 === 9) { for (const { machine } of cluster.running) await machine.flush(); }
    }
    await cluster.pass(300);
    await change({ voters: [first.nodeId, 3, 4].sort(), learners: [] });
    cluster.crash(other);
    cluster.crash(first.nodeId);
    cluster.hub.heal();
    const next = cluster.nodes.get(4);
    await cluster.until(() => next?.group.isLeader === true, "the new data node leads", 20_000);
    equal(next?.machine.texts.length, 101);
  }));
