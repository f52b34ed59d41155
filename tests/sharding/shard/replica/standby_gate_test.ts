import { equal, rejects } from "node:assert/strict";
import { type FenceStage, isRejoining } from "../../../../sharding/shard/model/fence_stage.ts";
import { StandbyGate } from "../../../../sharding/shard/replica/standby_gate.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";

const soon = { deadlineMs: Infinity };

/** A gate before one that always chooses 1000. */
function gateOver(
  given: {
    isFollowing?: boolean;
    closedVersion?: number;
    watermark?: number;
    isStandby?: boolean;
    isReplayed?: boolean;
    stages?: readonly FenceStage[];
  },
) {
  const replica = {
    isFollowing: true,
    closedVersion: 50,
    watermark: 10,
    abandoned: undefined,
    ...given,
  };
  const reached: number[] = [];
  const first = { replica, gate: { version: () => 1_000 } };
  const gate = new StandbyGate({
    replica,
    first,
    gate: {
      version: () => 1_000,
      versionNow: () => 1_000,
      reach: (version) => {
        reached.push(version);
        return Promise.resolve();
      },
    },
    clock: new SystemClock(),
    isStandby: () => given.isStandby === true,
    isRejoining: () => isRejoining(given.stages ?? [], undefined),
    isReplayed: () => given.isReplayed !== false,
  });
  return { gate, replica, first, reached };
}

Deno.test("StandbyGate.version() is the last whole one, however fresh a read asks to be", async () => {
  const { gate, replica } = gateOver({});
  equal(await gate.version(soon, "a"), 50);
  equal(await gate.version({ ...soon, freshness: { kind: "eventual" } }), 50);
  equal(gate.versionNow("a"), undefined);
  replica.isFollowing = false;
  equal(gate.version(soon, "a"), 1_000);
  equal(gate.versionNow("a"), 1_000);
});

Deno.test("StandbyGate.version() refuses reads before the data can be read", async () => {
  await rejects(async () => await gateOver({ closedVersion: 0 }).gate.version(soon), {
    code: "standby",
  });
  const early = gateOver({ isFollowing: false, isStandby: true });
  await rejects(async () => await early.gate.version(soon), { code: "standby" });
  equal(early.gate.versionNow("a"), undefined);
  await rejects(async () => await gateOver({ watermark: 51 }).gate.version(soon), {
    code: "standby",
  });
});

Deno.test("StandbyGate waits for what a session has seen, but no longer than its time", async () => {
  const { gate, replica } = gateOver({});
  const freshness = { kind: "linearizable", sessionVersion: 60 } as const;
  const read = gate.version({ ...soon, freshness });
  replica.closedVersion = 70;
  equal(await read, 70);
  await rejects(gate.reach(80, { deadlineMs: 0 }), { code: "version_to_come" });
});

Deno.test("StandbyGate.reach() leaves it to the gate behind once the cluster is promoted", async () => {
  const { gate, replica, reached } = gateOver({});
  const reaching = gate.reach(80, soon);
  replica.isFollowing = false;
  await reaching;
  equal(reached[0], 80);
});

Deno.test("StandbyGate.version() is that of the gate behind if the cluster was promoted unheard", async () => {
  const { gate, replica, first } = gateOver({});
  // The answer of the leader brings the release along.
  first.gate.version = () => {
    replica.isFollowing = false;
    return 1_000;
  };
  equal(await gate.version({ ...soon, freshness: { kind: "eventual" } }), 50);
  equal(await gate.version(soon, "a"), 1_000);
});

Deno.test("StandbyGate.version() refuses reads while some shards are released and others are not", async () => {
  const { gate, first } = gateOver({});
  first.replica = { ...first.replica, isFollowing: false };
  await rejects(async () => await gate.version(soon, "a"), { code: "standby" });
});

Deno.test("StandbyGate.version() waits for the other shards once the first is released", async () => {
  const { gate, first, replica } = gateOver({});
  first.replica = { ...first.replica, isFollowing: false };
  const read = gate.version(soon, "a");
  setTimeout(() => replica.isFollowing = false);
  equal(await read, 1_000);
});

Deno.test("StandbyGate.version() refuses eventual reads on a node that has not caught up", async () => {
  const { gate } = gateOver({ isReplayed: false });
  const options = { ...soon, freshness: { kind: "eventual" } } as const;
  await rejects(async () => await gate.version(options, "a"), { code: "no_leader" });
});

Deno.test("StandbyGate.version() refuses reads while one shard follows and another is still fenced", async () => {
  const stages: FenceStage[] = [{ id: 7, phase: "following" }, { id: 7, phase: "fenced" }];
  const { gate } = gateOver({ stages });
  await rejects(async () => await gate.version({ deadlineMs: 0 }), { code: "standby" });
  stages[1] = stages[0];
  equal(await gate.version(soon), 50);
});
