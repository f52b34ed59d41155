import type { RaftGroupOptions } from "../../../consensus/mod.ts";
import { deepEqual, equal, fail, match, ok, rejects } from "node:assert/strict";
import { raftGroupOptionsDefault } from "../../../consensus/group/options.ts";
import { StorageError } from "../../../storage/log/mod.ts";
import { damages } from "../../sim/disk/disk_damage.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { TestCluster } from "../cluster_fixture.ts";
import { weather } from "./group_storm.ts";

function texts(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, at) => `${prefix}${at}`);
}

Deno.test("three members elect one of them, and all apply what it commits", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    for (const text of ["a", "b", "c"]) await cluster.propose(text);
    deepEqual(await cluster.settled(), ["a", "b", "c"]);
    equal(cluster.running.filter(({ group }) => group.isLeader).length, 1);
  }));

Deno.test("a member that does not lead refuses proposals at once, and says who leads", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.propose("a");
    await cluster.settled();
    for (const node of cluster.running) {
      equal(node.group.leaderId, leader.nodeId);
      if (node === leader) continue;
      await rejects(cluster.proposeTo(node, "b"), { code: "not_leader", message: /leads/ });
      equal(node.group.holdsLease(), false);
    }
  }));

Deno.test("a leader that is killed is replaced within two election time-outs, and nothing is lost", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    await Promise.all(texts("a", 10).map((text) => cluster.propose(text)));
    const leader = await cluster.led();
    cluster.crash(leader.nodeId);
    const startMs = cluster.scheduler.nowMs;
    await cluster.propose("b");
    ok(cluster.scheduler.nowMs - startMs < 800, `${cluster.scheduler.nowMs - startMs} ms`);
    await cluster.start(leader.nodeId);
    deepEqual([...await cluster.settled()].sort(), [...texts("a", 10), "b"].sort());
  }));

Deno.test("a leader that is cut off silently is replaced, and follows once it is back", () =>
  TestCluster.run({ count: 5 }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.propose("a");
    cluster.hub.isolate(`node${leader.nodeId}`);
    const lost = cluster.proposeTo(leader, "lost", 2_000).then(() => "taken", ({ code }) => code);
    await cluster.until(() => !leader.group.isLeader, "the old leader steps down");
    await cluster.propose("b");
    cluster.hub.heal();
    equal(await lost, "proposal_dropped");
    deepEqual(await cluster.settled(), ["a", "b"]);
    deepEqual(leader.machine.leads, [true, false]);
  }));

Deno.test("a proposal gets its result though its leader was replaced meanwhile", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    const others = cluster.running.filter((node) => node !== leader);
    await cluster.propose("a");
    // The entry reaches the others; their answers do not come back.
    for (const { nodeId } of others) {
      cluster.hub.cut(`node${nodeId}`, `node${leader.nodeId}`, { isOneWay: true });
    }
    const proposed = cluster.proposeTo(leader, "b");
    await cluster.until(
      () => others.some(({ group }) => group.isLeader),
      "another one leads",
    );
    cluster.hub.heal();
    equal(await proposed, "2:b");
    deepEqual(await cluster.settled(), ["a", "b"]);
  }));

Deno.test("proposals go on while a follower is gone, and it catches up from the log", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    const [follower] = cluster.running.filter((node) => node !== leader);
    cluster.crash(follower.nodeId);
    await Promise.all(texts("a", 200).map((text) => cluster.propose(text)));
    await cluster.start(follower.nodeId);
    equal((await cluster.settled()).length, 200);
    equal(follower.group.statistics().installedCount, 0);
  }));

for (const [at, damage] of damages.entries()) {
  Deno.test(`all machines lose power at once (damage ${at}): what was acknowledged is there`, () =>
    TestCluster.run({ count: 3, seed: at + 1, syncMs: 3 }, async (cluster) => {
      const acknowledged = new Set<string>();
      for (let round = 0; round < 4; round++) {
        const burst = texts(`r${round}-`, 30).map(async (text, place) => {
          await cluster.pass(place);
          if (await cluster.propose(text, 5_000) !== undefined) acknowledged.add(text);
        });
        const guarded = Promise.allSettled(burst);
        await cluster.pass(10 + round * 7);
        const ids = [...cluster.nodes.keys()];
        for (const nodeId of ids) cluster.crash(nodeId, damage);
        for (const nodeId of ids) await cluster.start(nodeId);
        await guarded;
      }
      const applied = await cluster.settled();
      equal(new Set(applied).size, applied.length, "nothing is applied twice");
      for (const text of acknowledged) ok(applied.includes(text), `${text} was acknowledged`);
      ok(acknowledged.size > 20, `${acknowledged.size} were acknowledged`);
    }));
}

Deno.test("a leader counts itself only once its own log is durable", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    const [follower, other] = cluster.running.filter((node) => node !== leader);
    await cluster.propose("a");
    await cluster.settled();
    cluster.hub.isolate(`node${other.nodeId}`);
    leader.syncMs = 200;
    const proposed = cluster.proposeTo(leader, "b");
    await cluster.until(
      () => follower.group.statistics().lastIndex > leader.group.commitIndex,
      "the follower has it",
    );
    await cluster.pass(50);
    deepEqual(cluster.running.map(({ machine }) => machine.texts.includes("b")), [
      false,
      false,
      false,
    ]);
    equal(await proposed, "2:b");
    leader.syncMs = 1;
    cluster.hub.heal();
  }));

Deno.test("an entry that a majority has is not applied where it is not durable yet", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    const [slow] = cluster.running.filter((node) => node !== leader);
    await cluster.propose("a");
    await cluster.settled();
    slow.syncMs = 150;
    await cluster.propose("b");
    await cluster.pass(60);
    deepEqual(slow.machine.texts, ["a"]);
    slow.syncMs = 1;
    deepEqual(await cluster.settled(), ["a", "b"]);
  }));

Deno.test("a leader that was stopped for a while reads nothing on its own when it goes on", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.propose("a");
    await cluster.until(() => leader.group.holdsLease(), "it holds a lease");
    for (const pauseMs of [500, 2_000, 10_000]) {
      const paused = await cluster.led();
      await cluster.until(() => paused.group.holdsLease(), "it holds a lease");
      paused.running?.clock.pause();
      cluster.hub.isolate(`node${paused.nodeId}`);
      await cluster.until(
        () => cluster.running.some((node) => node !== paused && node.group.isLeader),
        "another one leads",
      );
      const successor = cluster.running.find((node) => node !== paused && node.group.isLeader);
      ok(successor !== undefined);
      equal(await cluster.proposeTo(successor, `after ${pauseMs}`) !== undefined, true);
      await cluster.pass(pauseMs);
      // It goes on, and a read comes before anything else.
      equal(paused.group.holdsLease(), false);
      const read = paused.group.confirmRead(cluster.deadline(paused, 1_000));
      const code = read.then(() => "read", (error) => error.code);
      cluster.hub.heal();
      paused.running?.clock.resume();
      equal(await code, "not_leader");
      await cluster.settled();
    }
  }));

Deno.test("a leader without lease reads by asking a majority, and none without one", () =>
  TestCluster.run({ count: 3, options: { isLeaseOn: false } }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.propose("a");
    equal(leader.group.holdsLease(), false);
    await leader.group.confirmRead(cluster.deadline(leader));
    cluster.hub.isolate(`node${leader.nodeId}`);
    const read = leader.group.confirmRead(cluster.deadline(leader, 300));
    await rejects(
      read,
      ({ code }: { code: string }) => code === "deadline_exceeded" || code === "not_leader",
    );
    cluster.hub.heal();
  }));

Deno.test("by default, a replaced leader confirms no read after its clocks have stood still", async () => {
  const confirms = async (isLeaseOn: boolean): Promise<boolean> => {
    let isConfirmed = false;
    await TestCluster.run({ count: 3, options: { isLeaseOn } }, async (cluster) => {
      const leader = await cluster.led();
      await cluster.propose("a");
      await leader.group.confirmByQuorum(cluster.deadline(leader));
      const { clock } = leader.running ?? fail();
      const [monotonicMs, wallMicros] = [clock.monotonicMs(), clock.wallMicros()];
      Object.assign(clock, { monotonicMs: () => monotonicMs, wallMicros: () => wallMicros });
      clock.pause();
      cluster.hub.isolate(`node${leader.nodeId}`);
      const others = cluster.running.filter((node) => node !== leader);
      await cluster.until(() => others.some(({ group }) => group.isLeader), "another leader");
      leader.group.confirmRead(cluster.deadline(leader)).then(() => isConfirmed = true, () => {});
      await cluster.pass(100);
      Reflect.deleteProperty(clock, "monotonicMs");
      Reflect.deleteProperty(clock, "wallMicros");
      clock.resume();
      cluster.hub.heal();
    });
    return isConfirmed;
  };
  deepEqual(
    [await confirms(raftGroupOptionsDefault.isLeaseOn), await confirms(true)],
    [false, true],
  );
});

Deno.test("a follower's endorsement confirms a read without a lease or a round", () =>
  TestCluster.run({ count: 3, options: { isLeaseOn: false } }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.propose("a");
    await cluster.settled();
    const follower = cluster.running.find((node) => node !== leader);
    const endorsement = follower?.group.endorse();
    cluster.hub.isolate(`node${leader.nodeId}`);
    deepEqual([endorsement, undefined].map((one) => leader.group.isConfirmedBy(one)), [
      true,
      false,
    ]);
    await leader.group.confirmRead({ ...cluster.deadline(leader, 300), endorsement });
    cluster.hub.heal();
  }));

Deno.test("confirmByQuorum() fails on a leader that is cut off, though it has a lease", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.propose("a");
    await leader.group.confirmByQuorum(cluster.deadline(leader));
    cluster.hub.isolate(`node${leader.nodeId}`);
    equal(leader.group.holdsLease(), true);
    await rejects(
      leader.group.confirmByQuorum(cluster.deadline(leader, 300)),
      ({ code }: { code: string }) => code === "deadline_exceeded" || code === "not_leader",
    );
    cluster.hub.heal();
  }));

const smallSegments = { segmentSizeBytes: 4_096, logSizeBytesMax: 1_048_576 };
const long = "x".repeat(1_000);

Deno.test("a full disk of the leader hands the group to another, and nothing is lost", () =>
  TestCluster.run({ count: 3, log: smallSegments }, async (cluster) => {
    await cluster.propose("a");
    const leader = await cluster.led();
    leader.disk.capacityBytes = leader.disk.usedBytes();
    const outcomes = Promise.all(
      texts("b", 12).map(async (name) => {
        await cluster.pass(Number(name.slice(1)) * 10);
        return await cluster.proposeTo(leader, name + long, 3_000).then(
          () => "taken",
          ({ code }) => code,
        );
      }),
    );
    await cluster.until(
      () => cluster.leader !== undefined && cluster.leader !== leader,
      "another leads",
    );
    await cluster.propose("c");
    const codes = await outcomes;
    leader.disk.capacityBytes = Infinity;
    const applied = await cluster.settled();
    for (const [at, code] of codes.entries()) {
      // Where it has no room for what became of it, it cannot know.
      if (code === "outcome_unknown") continue;
      equal(applied.includes(`b${at}${long}`), code === "taken", `b${at}: ${code}`);
    }
    ok(codes.includes("taken") && codes.includes("not_leader"), codes.join());
    ok(applied.includes("c"));
  }));

Deno.test("a follower without room in its log delays no write, and catches up once it has room", () =>
  TestCluster.run({ count: 3, log: smallSegments }, async (cluster) => {
    await cluster.propose("a");
    const leader = await cluster.led();
    const [full] = cluster.running.filter((node) => node !== leader);
    full.disk.capacityBytes = full.disk.usedBytes();
    for (const text of texts("b", 20)) await cluster.propose(text + long);
    await cluster.pass(2_000);
    deepEqual([full.machine.texts.length < 10, full.fatal], [true, []]);
    equal(leader.group.followers().find(({ nodeId }) => nodeId === full.nodeId)?.isFull, true);
    full.disk.capacityBytes = Infinity;
    equal((await cluster.settled()).length, 21);
  }));

for (const code of ["disk_full", "corruption"] as const) {
  Deno.test(`a follower's machine at ${code} stops applying, and its log goes on`, () =>
    TestCluster.run({ count: 3 }, async (cluster) => {
      await cluster.propose("a");
      await cluster.settled();
      const leader = await cluster.led();
      const [sick] = cluster.running.filter((node) => node !== leader);
      sick.machine.onAdmission = () => {
        throw new StorageError(code, "Cannot write: planned");
      };
      await Promise.all(texts("b", 5).map((text) => cluster.propose(text)));
      await cluster.pass(500);
      deepEqual([sick.machine.texts, sick.fatal], [["a"], []]);
      equal(sick.group.commitIndex, leader.group.commitIndex);
      ok(sick.group.applyFailure instanceof StorageError);
      sick.machine.onAdmission = () => undefined;
      equal((await cluster.settled()).length, 6);
    }));
}

Deno.test("a leader whose machine has no room refuses writes with the code it has alone", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    leader.machine.onAdmission = () => {
      throw new StorageError("disk_full", "Cannot flush: planned");
    };
    await rejects(cluster.proposeTo(leader, "a"), { code: "disk_full" });
    leader.machine.onAdmission = () => undefined;
    equal(await cluster.proposeTo(leader, "b"), "1:b");
  }));

Deno.test("a leader that closes hands over first", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    await cluster.propose("a");
    await cluster.settled();
    const leader = await cluster.led();
    const startMs = cluster.scheduler.nowMs;
    await cluster.stop(leader.nodeId, 1_000);
    const next = await cluster.led();
    ok(next.roles.some((role) => role.includes("transfer from")), next.roles.join());
    ok(cluster.scheduler.nowMs - startMs < 200);
    equal(await cluster.propose("b"), "2:b");
  }));

Deno.test("messages that are lost, doubled and overtaken cost time, and nothing else", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    cluster.lossPerMille = 100;
    for (let round = 0; round < 10; round++) {
      await Promise.all(texts(`r${round}-`, 10).map((text) => cluster.propose(text, 60_000)));
    }
    cluster.lossPerMille = 0;
    const applied = await cluster.settled();
    equal(new Set(applied).size, applied.length);
    for (let round = 0; round < 10; round++) {
      ok(texts(`r${round}-`, 10).every((text) => applied.includes(text)));
    }
  }));

Deno.test("a leader with a longer election time-out than the others reads nothing that is stale", async () => {
  const options: { -readonly [Key in keyof RaftGroupOptions]?: RaftGroupOptions[Key] } = {
    electionTimeoutMs: 2_000,
    heartbeatMs: 50,
  };
  await TestCluster.run({ count: 3, options }, async (cluster) => {
    await cluster.propose("a");
    await cluster.settled();
    const old = await cluster.led();
    // As in the middle of a rolling restart with another setting.
    options.electionTimeoutMs = 400;
    for (const { nodeId } of cluster.running.filter((node) => node !== old)) {
      await cluster.stop(nodeId);
      await cluster.start(nodeId);
      await cluster.settled();
    }
    ok(old.group.isLeader);
    await cluster.pass(1_000);
    const others = cluster.running.filter((node) => node !== old);
    for (const other of others) cluster.hub.cut(`node${old.nodeId}`, `node${other.nodeId}`);
    for (const other of others) other.group.leaderLost();
    let isWritten = false;
    const endMs = cluster.scheduler.nowMs + 2_000;
    while (cluster.scheduler.nowMs < endMs) {
      const next = others.find(({ group }) => group.isLeader);
      if (next !== undefined && !isWritten) {
        await cluster.proposeTo(next, "b");
        isWritten = true;
      }
      ok(!(isWritten && old.group.holdsLease()), "it reads without b");
      await cluster.pass(1);
    }
    ok(isWritten);
    cluster.hub.heal();
    await cluster.settled();
  });
});

Deno.test("a member whose log cannot hold an entry of its leader ends, and does not only fall silent", async () => {
  const log = { segmentSizeBytes: 65_536 };
  await TestCluster.run({ count: 3, log }, async (cluster) => {
    await cluster.propose("a");
    await cluster.settled();
    const leader = await cluster.led();
    const [follower] = cluster.running.filter((node) => node !== leader);
    await cluster.stop(follower.nodeId);
    // As an operator may have set it on one node.
    log.segmentSizeBytes = 4_096;
    await cluster.start(follower.nodeId);
    await cluster.settled();
    await cluster.propose("b".repeat(20_000));
    await cluster.pass(100);
    const fatal = follower.fatal.splice(0);
    equal(fatal.length, 1);
    match(String(fatal[0]), /a segment holds/);
  });
});

Deno.test(
  "a group weathers storms",
  withShare({ few: 2, sweep: 30 }, async (share) => {
    for (const seed of share.of(numbersTo(100))) {
      const report = await weather(seed);
      ok(report.acknowledgedCount > 100, JSON.stringify(report));
      ok(report.faultCount >= 40, JSON.stringify(report));
    }
  }),
);
