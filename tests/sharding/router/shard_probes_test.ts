import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/mod.ts";
import { ShardProbes } from "../../../sharding/router/shard_probes.ts";
import type { SpannedShard } from "../../../sharding/router/transaction_plan.ts";
import { offerOf, partToPrepare } from "../../../sharding/router/transaction_steps.ts";
import { emptyPart, partOf } from "../../../sharding/shard/commands/part.ts";
import type { AppliedResult } from "../../../sharding/shard/model/command_result.ts";
import type { Offer } from "../../../sharding/shard/replica/leader.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";

/** A shard whose prepares end when the test says so. */
class World {
  readonly scheduler = new Scheduler();
  readonly clock = new SimClock(this.scheduler);
  readonly step = Promise.withResolvers<AppliedResult>();
  readonly offers: Offer[] = [];
  isLed = true;
  roundTripMs = 0;
  readonly shard: SpannedShard = {
    group: { groupId: 2, isLeader: false, leaderId: 2, observe: () => () => {} },
    leader: { runStep: (offer) => (this.offers.push(offer), this.step.promise) },
  };
  readonly probes = new ShardProbes({
    clock: this.clock,
    calls: {
      atLeaderOnce: <Answer>() =>
        this.isLed
          ? this.clock.sleep(this.roundTripMs).then(() => ({} as Answer))
          : new Promise<Answer>(() => {}),
    },
  });

  get isSuspect(): boolean {
    const plan = { parts: new Map([[0, emptyPart]]), shards: [this.shard] };
    return this.probes.suspectOf(plan) !== undefined;
  }

  prepare(failureCount = 0): Promise<AppliedResult> {
    const offer = offerOf({ kind: "settle", name: "a".repeat(16), version: 0 }, {});
    return this.probes.prepare(this.shard, offer, { deadlineMs: Infinity, failureCount });
  }
}

// Guarantee: AVL-4
Deno.test("A prepare is abandoned if its shard does not respond, which is suspect until it does", async () => {
  const world = new World();
  const { scheduler, probes, shard } = world;
  world.isLed = false;
  await rejects(scheduler.until(world.prepare(), 2_000), { code: "no_leader" });
  equal(world.offers[0].isAbandoned?.(), true);
  equal(await scheduler.until(probes.responds(shard, 3_000)), false);
  ok(world.isSuspect);
  world.isLed = true;
  equal(await scheduler.until(probes.responds(shard, 3_000)), true);
  ok(!world.isSuspect);
});

Deno.test("A slow prepare goes on while the leader of its shard responds", async () => {
  const world = new World();
  world.scheduler.after(10_000, () => world.step.resolve({ outcome: "blocked" }));
  deepEqual(await world.scheduler.until(world.prepare()), { outcome: "blocked" });
  ok(!world.isSuspect);
});

Deno.test("A distant shard that responds is never suspect, however many prepares are slow", async () => {
  for (const roundTripMs of [0, 200]) {
    const world = new World();
    world.roundTripMs = roundTripMs;
    const prepares: Promise<AppliedResult>[] = [];
    let suspectCount = 0;
    for (let count = 0; count < 100; count++) {
      prepares.push(world.prepare());
      await world.scheduler.run(23);
      if (world.isSuspect) suspectCount++;
    }
    world.step.resolve({ outcome: "blocked" });
    await world.scheduler.until(Promise.all(prepares));
    equal(suspectCount, 0, `with a round trip of ${roundTripMs} ms`);
  }
});

// Guarantee: AVL-4
Deno.test("Attempts that have queued for locks elsewhere do not each wait for a shard that has failed a probe", async () => {
  const world = new World();
  const { scheduler, probes, shard } = world;
  world.isLed = false;
  await rejects(scheduler.until(world.prepare(), 2_000), { code: "no_leader" });
  await rejects(scheduler.until(world.prepare(), 100), { code: "no_leader" });
  equal(world.offers.length, 1);
  world.step.resolve({ outcome: "blocked" });
  // A transaction that was aborted before allows the shard more time.
  deepEqual(await scheduler.until(world.prepare(1)), { outcome: "blocked" });
  world.isLed = true;
  await scheduler.until(probes.responds(shard, 1_000));
  deepEqual(await scheduler.until(world.prepare()), { outcome: "blocked" });
});

Deno.test("A shard is suspect after a prepare whose deadline was too short for a probe", async () => {
  const world = new World();
  world.step.reject(new ConsensusError("outcome_unknown", "No response"));
  await rejects(world.prepare(), { code: "deadline_exceeded" });
  ok(world.isSuspect);
});

Deno.test("Read locks last until the deadline, and longer for a slow transaction", () => {
  const { clock } = new World();
  const nowMs = clock.monotonicMs();
  const lifetimeOf = (ageMs: number, leftMs: number) => {
    const times = { startMs: nowMs - ageMs, deadlineMs: nowMs + leftMs };
    const part = partToPrepare(emptyPart.bytes, times, clock);
    return partOf(part.slice()).readLockMs;
  };
  deepEqual(
    [lifetimeOf(0, 2_000), lifetimeOf(0, Infinity), lifetimeOf(11_000, 60_000)],
    [3_000, 10_000, 22_000],
  );
});
