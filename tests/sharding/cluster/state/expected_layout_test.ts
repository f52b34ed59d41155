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
