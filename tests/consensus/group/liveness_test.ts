import { deepEqual, equal } from "node:assert/strict";
import { GroupTicker } from "../../../consensus/group/ticker.ts";
import { NodeLiveness } from "../../../consensus/group/liveness.ts";
import { hostOf, votersOf } from "./group_fixture.ts";

function open(leaderId: number) {
  const host = hostOf({ options: { electionTimeoutMs: 400 } });
  const { clock } = host;
  const told: string[] = [];
  const heard = new Map<number, number>();
  const pings: number[] = [];
  let peers = { up: (_nodeId: number) => {}, down: (_nodeId: number) => {} };
  const group = {
    isQuiet: true,
    doubtCount: 0,
    leaderId,
    membership: votersOf(1, 2, 3),
    wake: () => {
      group.isQuiet = false;
      told.push("wake");
    },
    doubtLease: () => void (group.doubtCount += 1),
    leaderLost: () => void told.push("lost"),
    unreachable: (nodeId: number) => void told.push(`unreachable ${nodeId}`),
  };
  const liveness = new NodeLiveness(host, {
    channel: {
      onPeer: (handler: typeof peers) => void (peers = handler),
      isConnected: () => true,
      ping: (nodeId: number) => void pings.push(nodeId),
      heardAtMs: (nodeId: number) => heard.get(nodeId) ?? -Infinity,
    },
    ticker: new GroupTicker(clock, { electionTimeoutMs: 400 }),
    groups: new Map([[2, group]]),
  });
  return { clock, told, heard, pings, peers: () => peers, group, liveness };
}

Deno.test("a follower of a quiet group pings its leader's node, and wakes where that is silent", () => {
  const { clock, told, heard, pings, liveness } = open(2);
  liveness.fellAsleep();
  for (let round = 0; round < 10; round++) {
    heard.set(2, clock.monotonicMs());
    clock.jump(100);
  }
  deepEqual([new Set(pings), told], [new Set([2]), []]);
  for (let round = 0; round < 6; round++) clock.jump(100);
  deepEqual(told, ["wake"]);
  equal(clock.timerCount, 0);
  liveness.close();
});

Deno.test("the leader of a quiet group watches over all others", () => {
  const { clock, told, heard, pings, peers, liveness } = open(1);
  liveness.fellAsleep();
  for (let round = 0; round < 8; round++) {
    heard.set(2, clock.monotonicMs());
    clock.jump(100);
  }
  deepEqual([new Set(pings), told], [new Set([2, 3]), ["wake"]]);
  peers().down(3);
  deepEqual(told, ["wake", "unreachable 3"]);
  liveness.close();
});

Deno.test("a connection that comes or goes wakes the groups of its node, and names a lost leader", () => {
  const { told, peers, group, liveness } = open(2);
  peers().up(3);
  deepEqual(told, []);
  equal(group.doubtCount, 1);
  peers().up(2);
  deepEqual(told, ["wake"]);
  peers().down(2);
  deepEqual(told, ["wake", "lost"]);
  group.isQuiet = true;
  peers().down(2);
  deepEqual(told, ["wake", "lost", "wake", "lost"]);
  liveness.close();
  peers().down(2);
  equal(told.length, 4);
});
