/**
 * Wrong clocks in a cluster: who leads, and what becomes of ttls and of history.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import type { Command } from "../../../../sharding/shard/commands/command.ts";
import { wallStartMicros } from "../../../sim/time/sim_clock.ts";
import { openMembers, type SimMember, simWorld } from "../../../sharding/cluster/sim_members.ts";

const dayMs = 86_400_000;

function session(key: string, ttlMs: number): Command {
  const bytes = new TextEncoder().encode("here");
  return {
    kind: "put",
    key,
    value: { bytes, contentType: "text/plain", ttlMicros: ttlMs * 1_000 },
  };
}

async function run(member: SimMember, command: Command): Promise<void> {
  const { outcome } = await member.scheduler.until(member.node.database.run(command, member.soon));
  equal(outcome, "committed");
}

/** Returns the leader of the data. */
function leaderOf(members: readonly SimMember[]): SimMember {
  const [leader, ...others] = members.filter(({ node }) => node.cluster.isDataLeader);
  equal(others.length, 0);
  return leader;
}

/** Opens three members, and has `a` lead while its clock is wrong for 30 s. */
async function afterOneWrongClock(wrongByMs: number): Promise<SimMember[]> {
  const members = await openMembers(simWorld());
  const [a, b] = members;
  const { scheduler } = a;
  await run(a, session("session/hour", 3_600_000));
  if (!a.node.cluster.isDataLeader) await a.run({ kind: "transfer", to: "a" });
  await scheduler.run(2_000);
  equal(leaderOf(members), a);
  a.clock.jump(wrongByMs);
  await run(a, session("other", 3_600_000));
  await scheduler.run(30_000);
  equal(leaderOf(members) === a, wrongByMs === 0, "who leads");
  a.clock.jump(-wrongByMs);
  await scheduler.run(2_000);
  if (!b.node.cluster.isDataLeader) await a.run({ kind: "transfer", to: "b" });
  await scheduler.run(2_000);
  equal(leaderOf(members), b);
  return members;
}

for (const wrongByMs of [0, dayMs, -dayMs]) {
  const label = wrongByMs === 0
    ? "right clocks"
    : `a leader whose clock is a day ${wrongByMs > 0 ? "ahead" : "behind"}`;

  // Guarantee: CON-8
  Deno.test(`${label}: no key expires early or late, and no history is lost`, async () => {
    const [, b, c] = await afterOneWrongClock(wrongByMs);
    equal(await b.text("session/hour"), "here");
    // Versions of the first second are some 35 s old.
    const version = wallStartMicros + 1_000_000;
    b.node.database.hold({ kind: "read", owner: "me" }, { version }).release();
    await run(b, session("lock", 5_000));
    await b.scheduler.run(4_500);
    equal(await b.text("lock"), "here");
    await b.scheduler.run(600);
    equal(await b.text("lock"), undefined, "on the leader");
    equal(await c.text("lock"), undefined, "on a follower");
  });
}

Deno.test("a node with a wrong clock says so, and leads again once it is right", async () => {
  const members = await openMembers(simWorld());
  const [a] = members;
  if (!a.node.cluster.isDataLeader) await a.run({ kind: "transfer", to: "a" });
  a.clock.jump(3_600_000);
  await a.scheduler.run(3_000);
  equal(
    a.node.cluster.clockProblem,
    "the clock of this node is 3600 s ahead of most others, so it will not act as leader",
  );
  equal(Math.round(a.node.statistics().cluster.clockOffsetMs / 1_000), 3_600);
  const refused = await members[1].run({ kind: "transfer", to: "a" });
  equal(refused.isDone ? "" : refused.code, "clock_off");
  a.clock.jump(-3_600_000);
  await a.scheduler.run(3_000);
  equal(a.node.cluster.clockProblem, undefined);
  const events = a.node.cluster.events({ limit: 100 }).filter(({ kind }) => kind === "clock");
  deepEqual(events.map(({ node, reason }) => [node, reason.slice(0, 12)]), [
    ["a", "the clock of"],
    ["a", "the clock is"],
  ]);
  deepEqual(await members[1].run({ kind: "transfer", to: "a" }), { isDone: true, nodeId: 1 });
});

// Guarantee: CON-8
Deno.test("clocks that are all over the place leave the cluster a leader, and keys their time", async () => {
  const members = await openMembers(simWorld());
  const [a, b, c] = members;
  await run(a, session("session/hour", 3_600_000));
  a.clock.jump(dayMs);
  c.clock.jump(-dayMs);
  await a.scheduler.run(10_000);
  equal(leaderOf(members) === undefined, false);
  await run(b, session("lock", 5_000));
  await a.scheduler.run(5_100);
  equal(await a.text("lock"), undefined);
  equal(await b.text("session/hour"), "here");
});
