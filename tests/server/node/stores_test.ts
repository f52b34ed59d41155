import { deepEqual, equal } from "node:assert/strict";
import { foundersOf, memtableFullFraction } from "../../../server/node/stores.ts";
import { plainLayout } from "../../../sharding/cluster/state/shard_layout.ts";
import type { MemberRole } from "../../../server/node/mod.ts";
import { member, nonceOf } from "../../sharding/cluster/member_fixture.ts";
import { foundersOf as namesOf, SimMember, simWorld } from "../../sharding/cluster/sim_members.ts";

function identity(isFounder: boolean) {
  const roles: readonly MemberRole[] = ["data", "data", "witness", "learner", "router"];
  return {
    clusterId: "c",
    nodeName: "n1",
    nodeId: 1,
    nonce: nonceOf(1),
    role: "data" as const,
    founders: roles.map((role, place) => member(place + 1, { role })),
    isFounder,
    lastSegment: 1,
    ...plainLayout,
  };
}

Deno.test("foundersOf() has a witness keep the log of the data, and all of the meta group", () => {
  deepEqual(foundersOf(identity(true), { isMeta: false }), {
    voters: [1, 2, 3],
    votersOutgoing: [],
    learners: [4],
    witnesses: [3],
  });
  deepEqual(foundersOf(identity(true), { isMeta: true }), {
    voters: [1, 2, 3],
    votersOutgoing: [],
    learners: [4, 5],
    witnesses: [],
  });
});

Deno.test("foundersOf() gives a node that came later no membership of its own", () => {
  equal(foundersOf(identity(false), { isMeta: false }), undefined);
});

Deno.test("memtableFullFraction() differs among three neighbours with data", () => {
  const membership = { voters: [2, 4, 5, 9], votersOutgoing: [], learners: [7], witnesses: [4] };
  const fractions = [2, 5, 7, 9].map((nodeId) => memtableFullFraction(membership, nodeId));
  deepEqual(fractions, [1, 0.85, 0.7, 1]);
});

Deno.test("Members with the same writes flush one after the other", async () => {
  const world = simWorld();
  const given = { founders: namesOf(["a", "b", "c"]), memtableSizeBytesMax: 30_000 };
  const members = await world.scheduler.until(Promise.all(
    ["a", "b", "c"].map((name) => SimMember.open(world, name, undefined, given)),
  ));
  const flushedCounts = new Set<number>();
  for (let at = 0; at < 30 && !flushedCounts.has(3); at++) {
    await members[0].put(`key${at}`, "x".repeat(1_000));
    await world.scheduler.run(200);
    const flushed = members.filter(({ node }) => (node.statistics().tree?.flushCount ?? 0) > 0);
    flushedCounts.add(flushed.length);
  }
  deepEqual([...flushedCounts], [0, 1, 2, 3]);
  for (const { node } of members) await world.scheduler.until(node.close());
});
