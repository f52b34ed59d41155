import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { PeerCallError, PeerChannel } from "../../../../consensus/mod.ts";
import { GroupCalls } from "../../../../sharding/shard/rpc/group_calls.ts";
import { treeKeyOf } from "../../../../sharding/shard/model/key_codec.ts";
import {
  StateComparison,
  type StateDifference,
} from "../../../../sharding/shard/maintenance/state_comparison.ts";
import { type Clock, SystemClock } from "../../../../storage/env/mod.ts";
import { EntryKind } from "../../../../storage/mod.ts";
import { channelOver, MemoryHub } from "../../../consensus/memory_transport.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { SetView } from "../rpc/call_fixture.ts";

const hourMs = 3_600_000;

interface Timing {
  readonly everyMs?: number;
  readonly pauseMs?: number;
  readonly clock?: Clock;
}

const borders = ["key 12", "key 5"].map((key) => treeKeyOf(key));

/** A member that compares, over a replica of its own. */
class Member {
  readonly driven: DrivenReplica;
  readonly channel: PeerChannel;
  readonly comparison: StateComparison;
  readonly differences: StateDifference[] = [];
  readonly logged: string[] = [];
  readonly #waiting: (() => void)[] = [];
  readonly group: SetView;
  isBehind = false;
  /** Called when the leader asks for a hash. */
  onAsked = () => {};

  constructor(hub: MemoryHub, readonly nodeId: number, timing: Timing) {
    const { everyMs = 0, pauseMs = 0 } = timing;
    const { clock } = hub;
    const logger = { log: (_level: string, event: string) => void this.logged.push(event) };
    this.driven = new DrivenReplica(new SetClock(), undefined, {
      retentionMs: 60_000,
      isFollower: nodeId !== 1,
    });
    const transport = hub.transport(`n${nodeId}`);
    this.channel = channelOver(transport, clock, logger);
    this.comparison = new StateComparison({
      nodeId,
      engine: {
        divide: ({ start, end }) =>
          [start, ...borders].map((start, at) => ({ start, end: borders[at] ?? end })),
      },
      replica: this.driven.replica,
      group: this.group = Object.assign(new SetView(2), {
        isLeader: nodeId === 1,
        membership: { voters: [1, 2, 4], votersOutgoing: [], learners: [3], witnesses: [4] },
        whenApplied: () => {
          this.onAsked();
          return this.isBehind
            ? new Promise<void>((resolve) => this.#waiting.push(resolve))
            : Promise.resolve();
        },
      }),
      calls: new GroupCalls({
        nodeId,
        channel: this.channel,
        clock,
        isClosing: () => false,
      }),
      clock,
      logger,
      everyMs,
      pauseMs,
      onDifference: (difference) => this.differences.push(difference),
    });
  }

  catchUp(): void {
    this.isBehind = false;
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

/** A leader, a follower and a learner that hold the same; a witness that is not asked. */
class Fixture {
  readonly clock: Clock;
  readonly hub: MemoryHub;
  readonly members: readonly Member[];

  private constructor(timing: Timing) {
    this.clock = timing.clock ?? new SystemClock();
    this.hub = new MemoryHub(this.clock);
    this.members = [1, 2, 3].map((nodeId) => new Member(this.hub, nodeId, timing));
  }

  static async open(timing: Timing = {}): Promise<Fixture> {
    const fixture = new Fixture(timing);
    const peers = [1, 2, 3].map((nodeId) => ({ nodeId, address: `n${nodeId}` }));
    for (const { channel, nodeId, comparison } of fixture.members) {
      await channel.start();
      channel.identify({ nodeId, clusterId: "c" });
      channel.setPeers(peers);
      comparison.start();
    }
    const [leader, ...others] = fixture.members;
    const isConnected = ({ nodeId, channel }: Member): boolean =>
      leader.channel.isConnected(nodeId) && channel.isConnected(leader.nodeId);
    while (!others.every(isConnected)) await fixture.clock.sleep(5);
    for (let count = 0; count < 20; count++) {
      const payload = leader.driven.seal(putText(`key ${count}`, String(count)));
      for (const { driven } of [leader, ...others]) driven.apply(payload.slice());
    }
    return fixture;
  }

  get soon() {
    return { deadlineMs: this.clock.monotonicMs() + 5_000 };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { comparison } of this.members) await comparison.stop();
    for (const { channel } of this.members) await channel.close();
  }
}

Deno.test("StateComparison.compare() asks every member that holds data, and finds them equal", async () => {
  await using fixture = await Fixture.open();
  const { comparison, driven } = fixture.members[0];
  const { comparedCount, differences } = await comparison.compare(fixture.soon);
  equal(comparedCount, 2);
  deepEqual(differences, []);
  deepEqual(comparison.counts, { comparedCount: 2, differenceCount: 0, missedCount: 0 });
  deepEqual(driven.engine.holders(), []);
});

Deno.test("StateComparison.compare() tells, counts and logs a member that holds something else", async () => {
  await using fixture = await Fixture.open();
  const [leader, , learner] = fixture.members;
  const bytes = new Uint8Array(1);
  const { engine, replica } = learner.driven;
  engine.write(treeKeyOf("key 5"), replica.lastVersion, EntryKind.value, bytes, 0, 1);
  const { differences } = await leader.comparison.compare(fixture.soon);
  deepEqual(differences.map(({ nodeId }) => nodeId), [3]);
  deepEqual(leader.differences, differences);
  equal(leader.comparison.counts.differenceCount, 1);
  equal(leader.logged.includes("replicas_differ"), true);
});

Deno.test("StateComparison.compare() finds a difference in any key", async () => {
  for (const key of ["a", "key 11", "key 12", "key 4", "key 5", "z"]) {
    await using fixture = await Fixture.open();
    const [{ comparison }, , { driven: { engine, replica } }] = fixture.members;
    engine.write(treeKeyOf(key), replica.lastVersion, EntryKind.value, new Uint8Array(1), 0, 1);
    const { differences } = await comparison.compare(fixture.soon);
    deepEqual(differences.map(({ nodeId }) => nodeId), [3], key);
    deepEqual(comparison.counts, { comparedCount: 2, differenceCount: 1, missedCount: 0 });
    ok(comparison.difference?.includes("node 3"));
  }
});

Deno.test("StateComparison.compare() holds a new version for each range", async () => {
  await using fixture = await Fixture.open();
  const [leader, follower] = fixture.members;
  const held: number[] = [];
  follower.onAsked = () => {
    held.push(...leader.driven.engine.holders().map(({ version }) => version));
    const payload = leader.driven.seal(putText("key 7", `written ${held.length}`));
    for (const { driven } of fixture.members) driven.apply(payload.slice());
  };
  deepEqual(await leader.comparison.compare(fixture.soon), { comparedCount: 2, differences: [] });
  equal(held.length, 3);
  equal(new Set(held).size, held.length);
});

Deno.test("StateComparison.compare() uses ranges while a member is unreachable", async () => {
  await using fixture = await Fixture.open();
  const [leader, follower, learner] = fixture.members;
  await learner.channel.close();
  while (leader.channel.isConnected(learner.nodeId)) await fixture.clock.sleep(5);
  let askedCount = 0;
  follower.onAsked = () => askedCount++;
  equal((await leader.comparison.compare(fixture.soon)).comparedCount, 1);
  equal(askedCount, 3);
});

Deno.test("StateComparison.compare() keeps a known difference unless it has compared every range", async () => {
  await using fixture = await Fixture.open();
  const [leader, follower] = fixture.members;
  const { comparison } = leader;
  comparison.difference = "known";
  let askedCount = 0;
  follower.onAsked = () => {
    if (++askedCount === 2) throw new PeerCallError("overloaded", "busy");
  };
  equal((await comparison.compare(fixture.soon)).comparedCount, 1);
  equal(askedCount, 2);
  follower.onAsked = () => leader.group.isLeader = false;
  equal((await comparison.compare(fixture.soon)).comparedCount, 0);
  equal(comparison.difference, "known");
  leader.group.isLeader = true;
  follower.onAsked = () => {};
  equal((await comparison.compare(fixture.soon)).comparedCount, 2);
  equal(comparison.difference, undefined);
});

Deno.test("StateComparison.compare() waits for a member that is behind", async () => {
  await using fixture = await Fixture.open();
  const [leader, follower] = fixture.members;
  follower.isBehind = true;
  const comparing = leader.comparison.compare(fixture.soon);
  await fixture.clock.sleep(10);
  follower.catchUp();
  equal((await comparing).comparedCount, 2);
});

Deno.test("StateComparison.compare() takes a member that is away for no difference", async () => {
  await using fixture = await Fixture.open();
  const [leader, follower] = fixture.members;
  await follower.channel.close();
  const { comparedCount, differences } = await leader.comparison.compare(fixture.soon);
  equal(comparedCount, 1);
  deepEqual(differences, []);
  equal(leader.comparison.counts.missedCount, 1);
});

Deno.test("StateComparison compares by itself, now and then, on the leader", async () => {
  await using fixture = await Fixture.open({ everyMs: 10 });
  const [leader, follower] = fixture.members;
  while (leader.comparison.counts.comparedCount < 4) await fixture.clock.sleep(5);
  equal(follower.comparison.counts.comparedCount, 0);
});

Deno.test("StateComparison.stop() waits for no member", async () => {
  await using fixture = await Fixture.open();
  const [leader, follower] = fixture.members;
  follower.isBehind = true;
  const comparing = leader.comparison.compare(fixture.soon);
  const refused = rejects(comparing, { code: "stopped" });
  await fixture.clock.sleep(5);
  await leader.comparison.stop();
  await refused;
  follower.catchUp();
});

Deno.test("StateComparison finishes a hash that takes hours, and stops waiting for a member that is stuck", async () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  let workedMs = 0;
  clock.monotonicMs = () => scheduler.nowMs + (workedMs += 2);
  const run = async (): Promise<void> => {
    await using fixture = await Fixture.open({
      clock,
      everyMs: hourMs,
      pauseMs: 2 * hourMs,
    });
    const [{ comparison, driven }, follower] = fixture.members;
    // A large value in the first range ends a slice.
    const payload = driven.seal(putText("a", "x".repeat(20_000)));
    for (const member of fixture.members) member.driven.apply(payload.slice());
    follower.isBehind = true;
    await clock.sleep(6.5 * hourMs);
    ok(driven.engine.holders().length > 0);
    await clock.sleep(hourMs);
    deepEqual(comparison.counts, { comparedCount: 1, differenceCount: 0, missedCount: 1 });
    equal(comparison.job.failure, undefined);
    deepEqual(driven.engine.holders(), []);
  };
  await scheduler.until(run(), 8 * hourMs);
});
