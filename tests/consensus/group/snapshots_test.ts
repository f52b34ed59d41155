import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { StorageError } from "../../../storage/log/mod.ts";
import { damages } from "../../sim/disk/disk_damage.ts";
import type { TestNode } from "../cluster_fixture.ts";
import { TestCluster } from "../cluster_fixture.ts";

/** A log that soon drops entries which only a follower needs. */
const small = {
  count: 3,
  log: { segmentSizeBytes: 4_096, logSizeBytesMax: 8_192, frameSizeBytesMax: 2_048 },
  options: { followerKeptMs: 500, cacheSizeBytes: 1_000 },
};

/** Has a follower miss so much that the log cannot bring it up any more. */
async function leaveBehind(cluster: TestCluster): Promise<TestNode> {
  const leader = await cluster.led();
  const [follower] = cluster.running.filter((node) => node !== leader);
  await cluster.propose("first");
  await cluster.settled();
  cluster.crash(follower.nodeId);
  await write(cluster, "away", 60);
  await cluster.pass(1_000);
  await write(cluster, "later", 60);
  return follower;
}

/** Writes texts one after the other, and has all machines flush now and then. */
async function write(cluster: TestCluster, prefix: string, count: number): Promise<void> {
  for (let at = 0; at < count; at++) {
    await cluster.propose(`${prefix}${at}${"-".repeat(200)}`);
    if (at % 10 === 9) { for (const { machine } of cluster.running) await machine.flush(); }
  }
}

Deno.test("a follower that the log cannot bring up any more gets a raft snapshot, then the rest", () =>
  TestCluster.run(small, async (cluster) => {
    const follower = await leaveBehind(cluster);
    await cluster.start(follower.nodeId);
    await write(cluster, "meanwhile", 5);
    const applied = await cluster.settled();
    equal(applied.length, 126);
    equal(follower.group.statistics().installedCount, 1);
    ok(follower.machine.receivedBytes > 1_000);
    await cluster.pass(500);
    for (const { machine } of cluster.running) equal(machine.openSourceCount, 0);
    // It goes on from there after a restart, too.
    await cluster.stop(follower.nodeId);
    await cluster.start(follower.nodeId);
    await cluster.propose("last");
    equal((await cluster.settled()).length, 127);
    equal(follower.group.statistics().installedCount, 0);
  }));

Deno.test("a member that is killed at any step of a raft snapshot is whole, and catches up", async () => {
  for (const [at, damage] of damages.entries()) {
    for (const step of ["write", "install"] as const) {
      await TestCluster.run({ ...small, seed: at + 1 }, async (cluster) => {
        const follower = await leaveBehind(cluster);
        let isCrashed = false;
        await cluster.start(follower.nodeId);
        follower.machine.onReceive = (now) => {
          if (isCrashed || now !== step) return;
          isCrashed = true;
          cluster.crash(follower.nodeId, damage);
          throw new StorageError("io", "The machine is gone");
        };
        await cluster.until(() => isCrashed, "it crashes");
        await cluster.start(follower.nodeId);
        ok(follower.machine.texts.length <= 1, "it came back as it was");
        equal((await cluster.settled()).length, 121);
      });
    }
  }
});

Deno.test("between installing and hearing of it, a crash leaves the new machine and its log", async () => {
  for (const [at, damage] of damages.entries()) {
    await TestCluster.run({ ...small, seed: at + 1 }, async (cluster) => {
      const follower = await leaveBehind(cluster);
      await cluster.start(follower.nodeId);
      const { machine } = follower;
      const receive = machine.receive.bind(machine);
      let isCrashed = false;
      machine.receive = (head) => {
        const sink = receive(head);
        return {
          received: sink.received,
          write: (part, bytes) => sink.write(part, bytes),
          abort: () => sink.abort(),
          install: async () => {
            await sink.install();
            isCrashed = true;
            cluster.crash(follower.nodeId, damage);
          },
        };
      };
      await cluster.until(() => isCrashed, "it crashes");
      await cluster.start(follower.nodeId);
      ok(follower.machine.texts.length > 100, "it came back with what it installed");
      equal((await cluster.settled()).length, 121);
      equal(follower.group.statistics().installedCount, 0);
    });
  }
});

Deno.test("a raft snapshot is resumed under a new leader, where it offers the same", () =>
  TestCluster.run({ ...small, snapshot: { bytesPerSecondMax: 4_000 } }, async (cluster) => {
    const follower = await leaveBehind(cluster);
    await cluster.settled();
    for (const { machine } of cluster.running) await machine.flush();
    await cluster.start(follower.nodeId);
    await cluster.until(() => follower.machine.receivedBytes > 2_000, "a part of it is there");
    const old = await cluster.led();
    const next = cluster.running.find((node) => node !== old && node !== follower);
    ok(next !== undefined);
    await old.group.transfer(next.nodeId, cluster.deadline(old));
    const applied = await cluster.settled();
    equal(applied.length, 121);
    const sizeBytes = applied.slice(0, 121).join("\n").length + 121;
    ok(follower.machine.receivedBytes <= sizeBytes, "nothing came twice");
  }));

Deno.test("a raft snapshot that comes too late replaces no newer state", () =>
  TestCluster.run({ ...small, snapshot: { bytesPerSecondMax: 20_000 } }, async (cluster) => {
    const follower = await leaveBehind(cluster);
    await cluster.start(follower.nodeId);
    const { machine } = follower;
    let installCount = 0;
    machine.onReceive = (step) => {
      if (step === "install") installCount++;
    };
    await write(cluster, "while it comes", 40);
    const applied = await cluster.settled();
    equal(applied.length, 161);
    ok(installCount >= 1);
    let before = 0;
    for (const text of ["x", "y"]) {
      await cluster.propose(text);
      await cluster.settled();
      ok(follower.group.appliedIndex > before);
      before = follower.group.appliedIndex;
    }
  }));

Deno.test("a raft snapshot that the machine refuses is tried again, and the process goes on", () =>
  TestCluster.run(small, async (cluster) => {
    const follower = await leaveBehind(cluster);
    await cluster.start(follower.nodeId);
    let failureCount = 0;
    follower.machine.onReceive = (step) => {
      if (step === "install" && ++failureCount <= 3) {
        throw new StorageError(failureCount === 1 ? "corruption" : "disk_full", "planned");
      }
    };
    equal((await cluster.settled()).length, 121);
    deepEqual([failureCount, follower.fatal], [4, []]);
  }));

Deno.test("a member with a damaged machine is repaired from another one", () =>
  TestCluster.run(small, async (cluster) => {
    await write(cluster, "a", 20);
    await cluster.settled();
    const leader = await cluster.led();
    const [sick] = cluster.running.filter((node) => node !== leader);
    sick.machine.texts[3] = "rotten";
    await rejects(leader.group.repair(sick.nodeId), { code: "refused" });
    await sick.group.repair(leader.nodeId);
    await cluster.propose("b");
    equal((await cluster.settled()).length, 21);
  }));

Deno.test("a damaged machine is repaired at the first attempt while others write", () =>
  TestCluster.run(small, async (cluster) => {
    await write(cluster, "a", 20);
    await cluster.settled();
    const leader = await cluster.led();
    const [sick] = cluster.running.filter((node) => node !== leader);
    sick.machine.texts[3] = "rotten";
    let isRepaired = false;
    const repairing = sick.group.repair(leader.nodeId).then(() => isRepaired = true);
    let count = 0;
    for (; !isRepaired && count < 1_000; count++) await cluster.propose(`b${count}`);
    await repairing;
    ok(count > 1, "something was written meanwhile");
    equal((await cluster.settled()).length, 20 + count);
  }));

Deno.test("a member that comes to lead while it is being repaired takes writes at once", () =>
  TestCluster.run({
    ...small,
    snapshot: { bytesPerSecondMax: 200, chunkSizeBytes: 64 },
  }, async (cluster) => {
    await write(cluster, "a", 20);
    await cluster.settled();
    const leader = await cluster.led();
    const [sick] = cluster.running.filter((node) => node !== leader);
    const repairing = sick.group.repair(leader.nodeId).then(() => "whole", () => "given up");
    await cluster.pass(100);
    sick.group.campaign({ isForced: true });
    await cluster.until(() => sick.group.isLeader, "it leads");
    await cluster.proposeTo(sick, "after");
    equal(await repairing, "given up");
  }));

Deno.test("a leader with a stopped follower holds no more in memory than it may", () =>
  TestCluster.run({
    ...small,
    options: {
      cacheSizeBytes: 50_000,
      inFlightSizeBytesMax: 20_000,
      inFlightCountMax: 8,
      appendSizeBytesMax: 4_096,
    },
  }, async (cluster) => {
    const leader = await cluster.led();
    const [stopped] = cluster.running.filter((node) => node !== leader);
    await cluster.propose("a");
    await cluster.settled();
    stopped.running?.clock.pause();
    cluster.hub.isolate(`node${stopped.nodeId}`);
    let sentBytes = 0;
    const before = leader.running?.channel.statistics().sentBytes ?? 0;
    for (let round = 0; round < 10; round++) await write(cluster, `r${round}-`, 40);
    sentBytes = (leader.running?.channel.statistics().sentBytes ?? 0) - before;
    // Each entry went to the one that is there; to the other a window, and heartbeats.
    ok(sentBytes < 400 * 280 + 20_000 + cluster.scheduler.nowMs * 4, `${sentBytes} bytes`);
    const status = leader.group.followers().find(({ nodeId }) => nodeId === stopped.nodeId);
    ok(status !== undefined && status.matchIndex < 10);
    ok((leader.running?.log.statistics().sizeBytes ?? 0) < 40_000);
    cluster.hub.heal();
    stopped.running?.clock.resume();
    equal((await cluster.settled()).length, 401);
  }));

Deno.test("a raft snapshot whose sync fails ends the process, and nothing is applied after it", async () => {
  const failure = new StorageError("sync_failed", "planned");
  const run = TestCluster.run(small, async (cluster) => {
    const follower = await leaveBehind(cluster);
    await cluster.start(follower.nodeId);
    const { machine } = follower;
    machine.onReceive = (step) => {
      if (step === "install") throw failure;
    };
    await cluster.until(() => follower.fatal.length > 0, "the process ends");
    const applied = machine.appliedIndex;
    await write(cluster, "after", 3);
    await cluster.pass(1_000);
    deepEqual([follower.fatal, machine.appliedIndex], [[failure], applied]);
  });
  await rejects(run, failure);
});

Deno.test("a raft snapshot that ends within entries that were never committed replaces them, and their membership", () =>
  TestCluster.run({
    count: 3,
    log: { segmentSizeBytes: 4_096, logSizeBytesMax: 8_192, frameSizeBytesMax: 2_048 },
    options: {
      followerKeptMs: 500,
      cacheSizeBytes: 1_000,
      inFlightEntryCountMax: 500,
      entryPaceMs: 0,
    },
  }, async (cluster) => {
    await cluster.propose("first");
    await cluster.settled();
    const old = await cluster.led();
    // It leads on for a moment without the others, and its entries are never committed.
    cluster.hub.isolate(`node${old.nodeId}`);
    for (let at = 0; at < 150; at++) {
      cluster.proposeTo(old, `lost${at}`).catch(() => {});
      await cluster.pass(2);
    }
    cluster.crash(old.nodeId);
    cluster.hub.heal();
    const next = await cluster.led();
    await next.group.changeMembership(
      { voters: [1, 2, 3], learners: [4], witnesses: [] },
      cluster.deadline(next),
    );
    await cluster.pass(1_000);
    for (let at = 0; at < 60; at++) {
      await cluster.propose(`later${at}${"-".repeat(200)}`);
      if (at % 10 === 9) { for (const { machine } of cluster.running) await machine.flush(); }
    }
    await cluster.start(old.nodeId);
    await cluster.until(() => old.group.statistics().installedCount > 0, "it is installed");
    await cluster.settled();
    deepEqual(old.group.membership, next.group.membership);
    equal(old.group.statistics().installedCount, 1);
  }));

Deno.test("a proposal that is within a repaired machine's raft snapshot is not said to be dropped", () =>
  TestCluster.run({ count: 3, options: { entryPaceMs: 0 } }, async (cluster) => {
    await cluster.propose("first");
    await cluster.settled();
    const sick = await cluster.led();
    const outcomes: string[] = [];
    const note = (text: string, withinMs: number) =>
      cluster.proposeTo(sick, text, withinMs).then(() => "applied", ({ code }) => code)
        .then((code) => outcomes.push(`${text}: ${code}`));
    // Both reach the others; this member hears of nothing any more.
    const asked = [note("a", 50)];
    await cluster.pass(0.1);
    asked.push(note("b", 60_000));
    await cluster.pass(1.4);
    cluster.hub.isolate(`node${sick.nodeId}`);
    await cluster.until(() => outcomes.length === 1 && sick.group.role !== "leader", "it is lost");
    await cluster.pass(1_000);
    // Its machine is damaged: it applies only entries with a waiter of its own.
    sick.machine.onAdmission = () => {
      throw new StorageError("corruption", "planned");
    };
    cluster.hub.heal();
    const next = await cluster.led();
    await cluster.propose("c");
    await next.machine.flush();
    await cluster.propose("d");
    await cluster.pass(500);
    ok(next.machine.texts.includes("b"), "it was committed");
    sick.machine.onReceive = (step) => {
      if (step === "install") sick.machine.onAdmission = () => undefined;
    };
    await sick.group.repair(next.nodeId);
    await Promise.all(asked);
    equal(outcomes.join(), "a: outcome_unknown,b: outcome_unknown");
    await cluster.settled();
  }));

/** Transfers take longer than the terms of leaders, and each member has other files. */
const slowTransfers = {
  count: 3,
  log: { segmentSizeBytes: 4_096, logSizeBytesMax: 1_000_000, frameSizeBytesMax: 2_048 },
  options: { followerKeptMs: 5_000, cacheSizeBytes: 1_000 },
  snapshot: { bytesPerSecondMax: 4_000 },
};

/** Returns a follower that has received a part of its snapshot, and the other two members. */
async function beginTransfer(cluster: TestCluster): Promise<[TestNode, TestNode, TestNode]> {
  const leader = await cluster.led();
  const [follower, other] = cluster.running.filter((node) => node !== leader);
  cluster.crash(follower.nodeId);
  await cluster.pass(2 * slowTransfers.options.followerKeptMs);
  await write(cluster, "away", 100);
  await cluster.propose("only one member flushes this");
  await cluster.settled();
  await other.machine.flush();
  await cluster.start(follower.nodeId);
  await cluster.until(() => follower.machine.receivedBytes > 2_000, "a part of it is there");
  return [follower, leader, other];
}

for (const writeCount of [0, 10]) {
  Deno.test(`a raft snapshot completes while the leader keeps changing, with ${writeCount} writes per term`, () =>
    TestCluster.run(slowTransfers, async (cluster) => {
      const [follower, ...leaders] = await beginTransfer(cluster);
      for (let term = 0; follower.machine.texts.length < 101 + term * writeCount; term++) {
        ok(term < 15, `It has received ${follower.machine.receivedBytes} bytes`);
        const [old, next] = [leaders[term % 2], leaders[1 - term % 2]];
        await old.group.transfer(next.nodeId, cluster.deadline(old));
        await write(cluster, `term ${term}`, writeCount);
        await cluster.pass(1_000);
      }
      await cluster.settled();
      equal(follower.group.statistics().installedCount, 1);
    }));
}

Deno.test("a raft snapshot from a former leader that stops responding is fetched from the new one", () =>
  TestCluster.run(slowTransfers, async (cluster) => {
    const [follower, leader, other] = await beginTransfer(cluster);
    // Now the new leader has the entries after the snapshot that is being fetched.
    await leader.group.transfer(other.nodeId, cluster.deadline(leader));
    await cluster.pass(1_000);
    await other.group.transfer(leader.nodeId, cluster.deadline(other));
    await cluster.pass(1_000);
    cluster.crash(other.nodeId);
    await cluster.until(() => follower.machine.texts.length === 101, "it has caught up", 9_000);
  }));
