import { deepEqual, equal, ok } from "node:assert/strict";
import {
  leadersOf,
  place,
  type PlacementInput,
  type PlacementNode,
} from "../../../sharding/placement/placement.ts";
import type { PlacedState } from "../../../sharding/cluster/state/placement_state.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { member } from "../cluster/member_fixture.ts";
import { membersTo } from "./placement_fixture.ts";
import * as fc from "../../support/fast_check.ts";

const ids = (count: number) => Array.from({ length: count }, (_, at) => at + 1);
const rarely = fc.nat(4).map((number) => number === 4);

function node(nodeId: number, given: Partial<PlacementNode> = {}): PlacementNode {
  return { nodeId, zone: "", isAway: false, isLeaving: false, ...given };
}

const inputs: fc.Arbitrary<PlacementInput> = fc.array(
  fc.record({ zone: fc.constantFrom("", "a", "b", "c"), isAway: rarely, isLeaving: rarely }),
  { minLength: 1, maxLength: 9 },
).chain((nodes) =>
  fc.record({
    nodes: fc.constant(nodes.map((given, at) => node(at + 1, given))),
    shards: fc.array(fc.record({
      nodes: fc.subarray(ids(nodes.length), { minLength: 1 }),
      hold: fc.constantFrom(undefined, undefined, "pinned", "fixed"),
      load: fc.option(fc.record({ sizeBytes: fc.nat(), writesPerSecond: fc.nat(9_000) }), {
        nil: undefined,
      }),
    })).map((shards) => shards.map((shard, at) => ({ groupId: at + 2, ...shard }))),
    replicaCount: fc.integer({ min: 1, max: 5 }),
    isEvened: fc.boolean(),
  })
);

/** All nodes are there and stay, and all shards may move. */
const calmInputs = inputs.map((input): PlacementInput => ({
  nodes: input.nodes.map(({ nodeId, zone }) => node(nodeId, { zone })),
  shards: input.shards.map(({ groupId, nodes }) => ({ groupId, nodes })),
  replicaCount: input.replicaCount,
  isEvened: true,
}));
const zonelessInputs = calmInputs.map((input) => ({
  ...input,
  nodes: input.nodes.map(({ nodeId }) => node(nodeId)),
}));

function countsOf(all: readonly number[], shards: readonly { nodes: readonly number[] }[]) {
  return all.map((nodeId) => shards.filter(({ nodes }) => nodes.includes(nodeId)).length);
}

function spreadOf(counts: readonly number[]): number {
  return Math.max(...counts) - Math.min(...counts);
}

/** Checks each shard that is not fixed, with its nodes before and after, and all that may take it. */
async function forEachShard(
  check: (
    shard: Record<"before" | "after" | "takers", PlacementNode[]> & { isPinned: boolean },
    input: PlacementInput,
  ) => void,
): Promise<void> {
  await fc.assert(fc.property(inputs, (input) => {
    const named = (some: readonly number[]) => some.map((nodeId) => input.nodes[nodeId - 1]);
    const takers = input.nodes.filter(({ isAway, isLeaving }) => !isAway && !isLeaving);
    for (const [at, { groupId, nodes }] of place(input).entries()) {
      const { hold, ...shard } = input.shards[at];
      deepEqual([groupId, nodes], [shard.groupId, [...new Set(nodes)].sort()]);
      if (hold === "fixed") deepEqual(nodes, shard.nodes);
      else {
        const [before, after] = [named(shard.nodes), named(nodes)];
        check({ before, after, takers, isPinned: hold === "pinned" }, input);
      }
    }
  }));
}

Deno.test("place() gives each shard its replicas as far as there are nodes, and moves no fixed one", async () => {
  await forEachShard(({ before, after, takers }, { replicaCount }) => {
    equal(after.length, Math.min(replicaCount, new Set([...before, ...takers]).size));
  });
});

Deno.test("place() gives nothing to a node that is away or leaves", async () => {
  await forEachShard(({ before, after, takers }) => {
    ok(after.every((one) => before.includes(one) || takers.includes(one)));
  });
});

Deno.test("place() leaves a shard on a node that leaves only if no other can take it", async () => {
  await forEachShard(({ after, takers }) => {
    ok(!after.some(({ isLeaving }) => isLeaving) || takers.every((one) => after.includes(one)));
  });
});

Deno.test("place() moves only what it must of a pinned shard, from a node that is away, or if it does not even", async () => {
  await forEachShard(({ before, after, isPinned }, { replicaCount, isEvened }) => {
    const staying = before.filter(({ isLeaving }) => !isLeaving);
    const kept = staying.filter((one) => after.includes(one));
    if (isPinned || !isEvened) equal(kept.length, Math.min(replicaCount, staying.length));
    if (staying.length > replicaCount) return;
    ok(staying.every((one) => !one.isAway || after.includes(one)));
  });
});

Deno.test("place() changes nothing of what it has placed", async () => {
  await fc.assert(fc.property(inputs, (input) => {
    const placed = place(input);
    const shards = input.shards.map((shard, at) => ({ ...shard, ...placed[at] }));
    deepEqual(place({ ...input, shards }), placed);
  }));
});

Deno.test("place() has each shard in as many zones as there are", async () => {
  await fc.assert(fc.property(calmInputs, (input) => {
    const zoneCountOf = (some: readonly number[]) =>
      new Set(some.map((nodeId) => input.nodes[nodeId - 1].zone || nodeId)).size;
    const wanted = Math.min(input.replicaCount, zoneCountOf(ids(input.nodes.length)));
    for (const { nodes } of place(input)) equal(zoneCountOf(nodes), wanted);
  }));
});

Deno.test("place() gives the nodes of a zone as many shards, and all nodes without one", async () => {
  await fc.assert(fc.property(calmInputs, (input) => {
    const placed = place(input);
    for (const nodes of Map.groupBy(input.nodes, ({ zone }) => zone).values()) {
      ok(spreadOf(countsOf(nodes.map(({ nodeId }) => nodeId), placed)) <= 1);
    }
  }));
});

Deno.test("place() copies only to a node that joins, and no more than its part", async () => {
  await fc.assert(fc.property(zonelessInputs, (input) => {
    const shards = place(input);
    const added = input.nodes.length + 1;
    const placed = place({ ...input, shards, nodes: [...input.nodes, node(added)] });
    const copies = placed.flatMap(({ nodes }, at) =>
      nodes.filter((nodeId) => !shards[at].nodes.includes(nodeId))
    );
    const counts = countsOf(ids(added), placed);
    ok(spreadOf(counts) <= 1);
    deepEqual(copies, Array(Math.min(...counts)).fill(added));
  }));
});

Deno.test("place() evens the nodes out with no pinned shard", () => {
  const countsWith = (hold?: "pinned") => {
    const shards = [2, 3].map((groupId) => ({ groupId, nodes: [1], hold }));
    const nodes = [node(1), node(2)];
    return countsOf([1, 2], place({ nodes, shards, replicaCount: 1, isEvened: true }));
  };
  deepEqual([countsWith(), countsWith("pinned")], [[1, 1], [2, 0]]);
});

Deno.test("place() drops a replica that is away first, and fills up in a new zone, then with a holder", () => {
  const nodesOf = (nodes: PlacementNode[], shard: { nodes: number[]; holders?: number[] }) =>
    place({ nodes, shards: [{ groupId: 2, ...shard }], replicaCount: 2, isEvened: false })[0].nodes;
  const [one, two] = [node(1, { zone: "a" }), node(2, { zone: "a" })];
  deepEqual(nodesOf([one, two, node(3, { isAway: true })], { nodes: [1, 2, 3] }), [1, 2]);
  deepEqual(nodesOf([node(3), one, two], { nodes: [1, 2, 3] }), [2, 3]);
  deepEqual(nodesOf([one, two, node(3)], { nodes: [1], holders: [1, 2] }), [1, 3]);
  deepEqual(nodesOf([one, node(2), node(3)], { nodes: [1], holders: [1, 3] }), [1, 3]);
});

Deno.test("place() spreads 64 shards over 100 nodes that have all of them", () => {
  const nodes = ids(100).map((nodeId) => node(nodeId, { zone: `z${nodeId % 4}` }));
  const shards = ids(64).map((groupId) => ({ groupId, nodes: ids(100) }));
  const placed = place({ nodes, shards, replicaCount: 3, isEvened: true });
  ok(placed.every(({ nodes }) => new Set(nodes.map((nodeId) => nodeId % 4)).size === 3));
  equal(spreadOf(countsOf(ids(100), placed)), 1);
});

/** Up to four machines with up to four threads, and shards with one copy on some of them. */
const threadedInputs: fc.Arbitrary<PlacementInput> = fc.array(
  fc.record({
    zone: fc.constantFrom("", "a", "b"),
    threads: fc.array(fc.record({ isAway: rarely, isLeaving: rarely }), {
      minLength: 1,
      maxLength: 4,
    }),
  }),
  { minLength: 1, maxLength: 4 },
).chain((given) => {
  const machines = given.map(({ zone, threads }, at) =>
    threads.map((thread, place) => node(4 * at + place + 1, { ...thread, zone, machine: `m${at}` }))
  );
  const nodes = fc.subarray(machines, { minLength: 1 }).chain((some) =>
    fc.tuple(...some.map((threads) => fc.constantFrom(...threads.map(({ nodeId }) => nodeId))))
  );
  return fc.record({
    nodes: fc.constant(machines.flat()),
    shards: fc.array(nodes).map((all) => all.map((nodes, groupId) => ({ groupId, nodes }))),
    replicaCount: fc.integer({ min: 1, max: 4 }),
    isEvened: fc.boolean(),
  });
});

Deno.test("place() gives a machine one copy at most, and a shard as many as there are machines", async () => {
  const check = (input: PlacementInput) => {
    const named = (some: readonly number[]) =>
      input.nodes.filter(({ nodeId }) => some.includes(nodeId));
    const countOf = (some: PlacementNode[]) => new Set(some.map(({ machine }) => machine)).size;
    const takers = input.nodes.filter(({ isAway, isLeaving }) => !isAway && !isLeaving);
    const placed = place(input);
    for (const [at, { nodes }] of placed.entries()) {
      equal(countOf(named(nodes)), nodes.length);
      const machineCount = countOf([...named(input.shards[at].nodes), ...takers]);
      equal(nodes.length, Math.min(input.replicaCount, machineCount));
      for (const { machine, isLeaving } of named(nodes)) {
        ok(!isLeaving || takers.every((taker) => taker.machine !== machine));
      }
    }
    deepEqual(place({ ...input, shards: placed }), placed);
  };
  const nodes = [
    node(1, { machine: "m", isLeaving: true }),
    node(2, { machine: "m" }),
    node(3, { machine: "m" }),
  ];
  check({ nodes, shards: [{ groupId: 2, nodes: [1] }], replicaCount: 3, isEvened: false });
  await fc.assert(fc.property(threadedInputs, check));
});

Deno.test("place() gives the threads of a machine as many shards", async () => {
  await fc.assert(fc.property(threadedInputs, (input) => {
    const nodes = input.nodes.map((one) => ({ ...one, isAway: false, isLeaving: false }));
    const placed = place({ ...input, nodes, isEvened: true });
    for (const threads of Map.groupBy(nodes, ({ machine }) => machine).values()) {
      ok(spreadOf(countsOf(threads.map(({ nodeId }) => nodeId), placed)) <= 1);
    }
  }));
});

function stateOf(
  shards: readonly { nodes?: readonly number[]; leaderId?: number }[],
  members = membersTo(6),
): PlacedState {
  const current = shards.map(({ nodes, leaderId }, groupId) => ({
    groupId,
    start: 0,
    end: 0,
    leaderId,
    placement: nodes && { nodes, holders: nodes, revision: 1 },
  }));
  return { members, shards: { epoch: 0, nextGroupId: 99, current } };
}

const someShards = fc.array(fc.record({ nodes: fc.subarray(ids(6), { minLength: 1 }) }), {
  minLength: 1,
  maxLength: 30,
  size: "max",
});

Deno.test("leadersOf() names a node of the shard that does not drain, and none that leads two more than another", async () => {
  await fc.assert(fc.property(someShards, fc.subarray(ids(6)), (shards, draining) => {
    const members = ids(6).map((id) => member(id, { isDraining: draining.includes(id) }));
    const leaders = leadersOf(stateOf(shards, members));
    const countOf = (nodeId?: number) => [...leaders.values()].filter((id) => id === nodeId).length;
    for (const [groupId, { nodes }] of shards.entries()) {
      const able = nodes.filter((nodeId) => !draining.includes(nodeId));
      const leader = leaders.get(groupId);
      ok(leader === undefined ? able.length === 0 : able.includes(leader));
      ok(able.every((nodeId) => countOf(leader) <= countOf(nodeId) + 1));
    }
  }));
});

Deno.test("leadersOf() takes a given leader if it has the shard, and moves no other for it", async () => {
  await fc.assert(
    fc.property(someShards, fc.constantFrom(...ids(6)), ([first, ...others], leaderId) => {
      const wanted = new Map(leadersOf(stateOf([first, ...others])));
      if (first.nodes.includes(leaderId)) wanted.set(0, leaderId);
      deepEqual(leadersOf(stateOf([{ ...first, leaderId }, ...others])), wanted);
    }),
  );
});

Deno.test("leadersOf() has each thread lead, also by a chain of changes, and spreads leaders over machines", () => {
  const members = [
    member(1),
    member(2, { machine: "n1" }),
    member(3),
    member(4, { machine: "n3" }),
  ];
  const leadersFor = (...all: number[][]) => [
    ...leadersOf(stateOf(all.map((nodes) => ({ nodes })), members)).values(),
  ];
  deepEqual(leadersFor([1, 3], [2, 4]), [1, 4]);
  deepEqual(leadersFor([1, 3], [2, 3], [2, 4], [1]), [3, 2, 4, 1]);
  deepEqual(leadersFor([2, 4], [1, 3], [2, 3], [1]), [4, 3, 2, 1]);
});

Deno.test("leadersOf() leaves shards out that are not placed, unless they were given a member", () => {
  deepEqual([...leadersOf(stateOf([{}, { leaderId: 2 }, { leaderId: 7 }]))], [[1, 2]]);
  equal(leadersOf({ members: membersTo(3) }).size, 0);
});

Deno.test("As many equal shards as nodes give each node three replicas and one leader", () => {
  for (const count of ids(24).slice(3)) {
    const shards = ids(count).map((groupId) => {
      const load = { sizeBytes: count % 2 * 2 ** 30 + groupId, writesPerSecond: 500 + groupId };
      return { groupId, nodes: ids(count), load };
    });
    const nodes = ids(count).map((nodeId) => node(nodeId));
    const placed = place({ nodes, shards, replicaCount: 3, isEvened: true });
    deepEqual(countsOf(ids(count), placed), Array(count).fill(3));
    equal(new Set(leadersOf(stateOf(placed, membersTo(count))).values()).size, count);
  }
});

Deno.test("place() balances bytes and load of 1,024 shards on 100 nodes, and settles despite noise", () => {
  const random = new SeededRandom(1);
  const nodes = ids(100).map((nodeId) => node(nodeId, { zone: `z${nodeId % 4}` }));
  const loads = ids(1_024).map(() => ({
    sizeBytes: (1 + random.below(20)) * 1e8,
    writesPerSecond: random.below(4) === 0 ? 1_000 : 50,
  }));
  let placed: ReturnType<typeof place> = loads.map((_, groupId) => ({ groupId, nodes: [1, 2, 3] }));
  const noisy = (value: number) => value * (0.95 + random.below(100) / 1_000);
  const movedCounts = ids(12).map(() => {
    const shards = placed.map((shard, at) => ({
      ...shard,
      load: {
        sizeBytes: noisy(loads[at].sizeBytes),
        writesPerSecond: noisy(loads[at].writesPerSecond),
      },
    }));
    placed = place({ nodes, shards, replicaCount: 3, isEvened: true });
    return placed.filter(({ nodes }, at) => `${nodes}` !== `${shards[at].nodes}`).length;
  });
  ok(movedCounts.slice(6).every((count) => count <= 2), `${movedCounts}`);
  ok(placed.every(({ nodes }) => new Set(nodes.map((nodeId) => nodeId % 4)).size === 3));
  for (const figure of ["sizeBytes", "writesPerSecond"] as const) {
    const sums = ids(100).map((id) =>
      placed.reduce((sum, { nodes }, at) => sum + (nodes.includes(id) ? loads[at][figure] : 0), 0)
    );
    ok(Math.max(...sums) < 1.2 * sums.reduce((sum, one) => sum + one) / 100, figure);
  }
});

Deno.test("leadersOf() moves leaders in a chain to even them out", () => {
  const state = stateOf([{ nodes: [1, 2] }, { nodes: [2, 3] }, { nodes: [1] }]);
  deepEqual([...leadersOf(state).values()], [2, 3, 1]);
});
