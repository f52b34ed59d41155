import { deepEqual, equal } from "node:assert/strict";
import { expectedLayoutOf } from "../../../../sharding/cluster/state/expected_layout.ts";
import type { Member } from "../../../../sharding/cluster/state/member.ts";
import {
  applyMeta,
  emptyMetaState,
  type MetaCommand,
  type MetaState,
} from "../../../../sharding/cluster/state/meta_state.ts";

function member(nodeId: number): Member {
  const name = `n${nodeId}`;
  const addresses = { peerAddress: `${name}:1`, apiUrl: "", nonce: name };
  return {
    nodeId,
    name,
    role: "data",
    zone: "",
    ...addresses,
    isExpected: false,
    isDraining: false,
  };
}

function event(kind: "member_lost" | "member_found", nodeId: number): MetaCommand {
  return { kind: "event", event: { kind, node: `n${nodeId}`, groupId: 0, term: 0, reason: "" } };
}

function stateAfter(
  commands: readonly MetaCommand[],
  { count, ...given }: { count: number; protocol?: number; replicaCount?: number },
): MetaState {
  const members = Array.from({ length: count }, (_, at) => member(at + 1));
  return [{ kind: "create", clusterId: "c", members, ...given } as const, ...commands]
    .reduce((state, command) => applyMeta(state, command, 0).state, emptyMetaState);
}

const join = (nodeId: number): MetaCommand => ({ kind: "join", who: member(nodeId), protocol: 20 });
const remove = (nodeId: number): MetaCommand => ({ kind: "remove", nodeId, reason: "" });
const lost = event("member_lost", 2);

const histories: readonly [string, founders: number, MetaCommand[], expected: number][] = [
  ["growth", 1, [join(2), join(3)], 0],
  ["a loss", 3, [lost, remove(2)], 3],
  ["a loss after growth", 1, [join(2), join(3), lost, remove(2)], 3],
  ["a smaller cluster", 5, [remove(5), remove(4)], 3],
  ["the replacement of a dead node", 2, [lost, join(3), remove(2)], 2],
  ["a node that has returned", 2, [lost, join(3), event("member_found", 2), remove(2)], 3],
];

Deno.test("a cluster is expected to keep the nodes that it had, at either version", () => {
  for (const [name, count, commands, expected] of histories) {
    for (const protocol of [undefined, 20]) {
      const state = stateAfter(commands, { count, protocol });
      const { voterCount, replicaCount } = expectedLayoutOf(state);
      deepEqual([voterCount, replicaCount], [expected, expected], name);
      if (protocol === undefined) {
        equal(state.layoutRecord, undefined, "0.6.0 stores the same state");
      }
    }
  }
});

Deno.test("the replication factor bounds what is expected", () => {
  const expected = [1, 4, 5].map((replicaCount) =>
    expectedLayoutOf(stateAfter([remove(5)], { count: 5, protocol: 20, replicaCount }))
  );
  deepEqual(expected.map((one) => [one.voterCount, one.replicaCount]), [[3, 1], [3, 4], [5, 5]]);
});

Deno.test("the expected layout outlasts the events, and a forced recovery", () => {
  const commands = [remove(3), { kind: "finalize", protocol: 20, memberIds: [1, 2] } as const];
  const recover = { kind: "recover", clusterId: "d", nodeId: 1 } as const;
  for (
    const state of [
      stateAfter(commands, { count: 3 }),
      stateAfter([recover], { count: 3, protocol: 20 }),
    ]
  ) {
    equal(expectedLayoutOf({ ...state, events: [] }).voterCount, 3);
  }
});

Deno.test("a forced recovery before the upgrade is finalized does not lower the expectation", () => {
  const recover = { kind: "recover", clusterId: "d", nodeId: 1 } as const;
  const finalize = { kind: "finalize", protocol: 20, memberIds: [1] } as const;
  const router = { kind: "join", who: { ...member(7), role: "router" }, protocol: 20 } as const;
  const who = { ...member(8), name: "n2.2", machine: "n2" };
  const thread = { kind: "thread", who, protocol: 20 } as const;
  for (const protocol of [20, undefined]) {
    for (const [count, joins] of [[3, []], [2, [router, thread]]] as const) {
      for (const last of [[], [finalize]]) {
        const state = stateAfter([...joins, recover, ...last], { count, protocol });
        const { voterCount, replicaCount } = expectedLayoutOf(state);
        deepEqual([voterCount, replicaCount], [count, count], `at version ${protocol}`);
      }
    }
  }
});

Deno.test("accepted failure points last until a voter is removed", () => {
  const acceptedPoints = [{ kind: "zone", name: "a", metaGroup: true }] as const;
  const pointsAfter = (...commands: readonly MetaCommand[]): readonly unknown[] =>
    expectedLayoutOf(stateAfter(
      [{ kind: "set", settings: {}, acceptedPoints }, ...commands],
      { count: 4, protocol: 20 },
    )).acceptedPoints;
  deepEqual(pointsAfter(), acceptedPoints);
  deepEqual(pointsAfter(remove(4)), []);
  const router = { kind: "join", who: { ...member(5), role: "router" }, protocol: 20 } as const;
  deepEqual(pointsAfter(router, remove(5)), acceptedPoints);
  const who = { ...member(4), nonce: "new disk" };
  deepEqual(pointsAfter({ kind: "join", who, replacedId: 4, protocol: 20 }), acceptedPoints);
});

Deno.test("a cancelled removal releases a thread that has joined during it", () => {
  const who = { ...member(8), name: "n4.2", machine: "n4" };
  const { members } = stateAfter([
    { kind: "drain", nodeId: 4, isDraining: true, isEmptying: true, isRemoving: true },
    { kind: "thread", who, protocol: 20 },
    remove(3),
  ], { count: 4, protocol: 20 });
  deepEqual(members.map(({ name }) => name), ["n1", "n2", "n4", "n4.2"]);
  deepEqual(members.filter((one) => one.isDraining || one.isEmptying || one.isRemoving), []);
});
