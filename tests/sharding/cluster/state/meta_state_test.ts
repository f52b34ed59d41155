import { deepEqual, equal, throws } from "node:assert/strict";
import {
  applyMeta,
  emptyMetaState,
  memberOfId,
  memberOfName,
  type MetaCommand,
  type MetaState,
  restoredMetaState,
  wasRestored,
} from "../../../../sharding/cluster/state/meta_state.ts";
import { memberRoles } from "../../../../sharding/cluster/state/member.ts";
import { introduction, member, nonceOf } from "../member_fixture.ts";
import { membersTo, nodesIn, placedCluster } from "../../placement/placement_fixture.ts";
import * as fc from "../../../support/fast_check.ts";

const made: MetaState = applyMeta(emptyMetaState, {
  kind: "create",
  clusterId: "c",
  members: [member(1), member(2), member(3)],
}, 10).state;

function after(state: MetaState, ...commands: MetaCommand[]): MetaState {
  return commands.reduce((before, command) => applyMeta(before, command, 20).state, state);
}

Deno.test("applyMeta() makes the cluster once", () => {
  equal(made.nextNodeId, 4);
  deepEqual(made.events, [{
    kind: "created",
    node: "",
    groupId: 0,
    term: 0,
    reason: "with n1, n2, n3",
    sequence: 1,
    atMicros: 10,
  }]);
  const again = applyMeta(made, { kind: "create", clusterId: "d", members: [] }, 20);
  deepEqual(again, { state: made, outcome: { isDone: true, nodeId: undefined } });
});

Deno.test("applyMeta() refuses commands of a later version", () => {
  const later = { kind: "link" } as unknown as MetaCommand;
  throws(() => applyMeta(made, later, 20), { code: "unsupported_format" });
});

Deno.test("applyMeta() takes in whoever joins, and gives no id twice", () => {
  const joins: [string, MetaCommand, unknown, number][] = [
    ["a new one", { kind: "join", who: introduction("x") }, { isDone: true, nodeId: 4 }, 5],
    [
      "one that is there, again",
      { kind: "join", who: introduction("n2", { nonce: nonceOf(2) }) },
      { isDone: true, nodeId: 2 },
      4,
    ],
    [
      "one that has lost its data",
      { kind: "join", who: introduction("n2", { nonce: nonceOf(9) }), replacedId: 2 },
      { isDone: true, nodeId: 4 },
      5,
    ],
    [
      "another of a name that is taken",
      { kind: "join", who: introduction("n2", { nonce: nonceOf(9) }) },
      {
        isDone: false,
        code: "already_there",
        reason: "A member named n2 already exists",
      },
      4,
    ],
  ];
  for (const [name, command, outcome, nextNodeId] of joins) {
    const applied = applyMeta(made, command, 20);
    deepEqual(applied.outcome, outcome, name);
    equal(applied.state.nextNodeId, nextNodeId, name);
  }
  const replaced = after(made, joins[2][1]);
  deepEqual(replaced.removedIds, [2]);
  equal(memberOfId(replaced, 2), undefined);
  equal(memberOfName(replaced, "n2")?.nodeId, 4);
});

Deno.test("applyMeta() gives whoever is expected the place that an operator announced", () => {
  const who = introduction("x", { role: "witness", zone: "z", nonce: "" });
  const expecting = after(made, { kind: "expect", who });
  equal(memberOfName(expecting, "x")?.isExpected, true);
  const again = applyMeta(expecting, { kind: "expect", who }, 20);
  equal(again.outcome.isDone, false);
  const coming = introduction("x", { nonce: nonceOf(7) });
  const { state, outcome } = applyMeta(expecting, { kind: "join", who: coming }, 30);
  deepEqual(outcome, { isDone: true, nodeId: 4 });
  const { role, zone, nonce, isExpected } = memberOfName(state, "x") ?? member(0);
  deepEqual([role, zone, nonce, isExpected], ["witness", "z", nonceOf(7), false]);
  deepEqual([state.nextNodeId, state.removedIds], [5, []]);
});

const learning = after(made, { kind: "join", who: introduction("x", { role: "learner" }) });

/** A command, what it comes to, and what is then found by a look. */
const changes: readonly [MetaCommand, unknown, (state: MetaState) => unknown, unknown][] = [
  [
    { kind: "remove", nodeId: 4, reason: "r" },
    { isDone: true, nodeId: 4 },
    ({ removedIds, members }) => [removedIds, members.length],
    [[4], 3],
  ],
  [
    { kind: "remove", nodeId: 4, reason: "r", behindId: 0 },
    { isDone: true, nodeId: 4 },
    ({ removedIds }) => removedIds,
    [4],
  ],
  [
    { kind: "remove", nodeId: 4, reason: "r", behindId: 3 },
    {
      isDone: false,
      code: "changing",
      reason: "Another member was removed meanwhile: try again in a moment",
    },
    (state) => state,
    learning,
  ],
  [
    { kind: "promote", nodeId: 4, reason: "r" },
    { isDone: true, nodeId: 4 },
    (state) => memberOfId(state, 4)?.role,
    "data",
  ],
  [
    { kind: "promote", nodeId: 1, reason: "r" },
    {
      isDone: false,
      code: "already_there",
      reason: "n1 has the role data, and only a learner can be promoted",
    },
    (state) => state,
    learning,
  ],
  [
    { kind: "drain", nodeId: 1, isDraining: true },
    { isDone: true, nodeId: 1 },
    (state) => memberOfId(state, 1)?.isDraining,
    true,
  ],
  [
    { kind: "remove", nodeId: 9, reason: "r" },
    { isDone: false, code: "unknown_member", reason: "Node 9 is not a member" },
    (state) => state,
    learning,
  ],
  [
    { kind: "announce", nodeId: 1, who: introduction("n1", { peerAddress: "p", zone: "z" }) },
    { isDone: true, nodeId: 1 },
    (state) => [memberOfId(state, 1)?.peerAddress, memberOfId(state, 1)?.zone],
    ["p", "z"],
  ],
  [
    { kind: "announce", nodeId: 1, who: introduction("n1", { nonce: nonceOf(9) }) },
    { isDone: false, code: "unknown_member", reason: "Node 1 is not a member" },
    (state) => state,
    learning,
  ],
  [
    { kind: "announce", nodeId: 1, who: member(1, { peerAddress: "n2" }), goneIds: [] },
    { isDone: false, code: "address_taken", reason: "n2 already uses the peer address n2" },
    (state) => state,
    learning,
  ],
  [
    { kind: "announce", nodeId: 1, who: member(1, { peerAddress: "n2" }), goneIds: [2] },
    { isDone: true, nodeId: 1 },
    (state) => memberOfId(state, 1)?.peerAddress,
    "n2",
  ],
  [
    { kind: "expect", who: introduction("y", { peerAddress: "n2" }), goneIds: [3] },
    { isDone: false, code: "address_taken", reason: "n2 already uses the peer address n2" },
    (state) => state,
    learning,
  ],
  [
    { kind: "join", who: introduction("y", { peerAddress: "n2" }), goneIds: [] },
    { isDone: false, code: "address_taken", reason: "n2 already uses the peer address n2" },
    (state) => state,
    learning,
  ],
  [
    // It has lost its disk, and comes back where it was.
    { kind: "join", who: introduction("n2", { nonce: nonceOf(9) }), goneIds: [], replacedId: 2 },
    { isDone: true, nodeId: 5 },
    ({ removedIds }) => removedIds,
    [2],
  ],
  [
    // A leader of before does not look.
    { kind: "join", who: introduction("y", { peerAddress: "n2" }) },
    { isDone: true, nodeId: 5 },
    (state) => memberOfId(state, 5)?.peerAddress,
    "n2",
  ],
  [
    { kind: "set", settings: { autoReplaceAfterMs: 7 } },
    { isDone: true, nodeId: undefined },
    ({ settings }) => settings,
    { autoReplaceAfterMs: 7 },
  ],
  [
    { kind: "replace", nodeId: 2, spareId: 4, reason: "r" },
    { isDone: true, nodeId: 4 },
    ({ members, removedIds }) => [members.map(({ nodeId, role }) => [nodeId, role]), removedIds],
    [[[1, "data"], [3, "data"], [4, "data"]], [2]],
  ],
  [
    { kind: "replace", nodeId: 2, spareId: 3, reason: "r" },
    {
      isDone: false,
      code: "unknown_member",
      reason: "Node 2 is not a member, or node 3 is not a learner",
    },
    (state) => state,
    learning,
  ],
  [
    { kind: "recover", clusterId: "d", nodeId: 2 },
    { isDone: true, nodeId: undefined },
    ({ clusterId, members, removedIds, nextNodeId }) => [
      clusterId,
      members.map(({ nodeId }) => nodeId),
      removedIds,
      nextNodeId,
    ],
    ["d", [2], [1, 3, 4], 5],
  ],
];

Deno.test("applyMeta() changes members", () => {
  for (const [command, outcome, look, found] of changes) {
    const applied = applyMeta(learning, command, 20);
    deepEqual(applied.outcome, outcome, JSON.stringify(command));
    deepEqual(look(applied.state), found, JSON.stringify(command));
  }
});

Deno.test("applyMeta() keeps the last thousand events, numbered without gaps", () => {
  let state = made;
  for (let count = 0; count < 1_200; count++) {
    const event = { kind: "election", node: "n1", groupId: 2, term: count, reason: "" } as const;
    state = after(state, { kind: "event", event });
  }
  equal(state.events.length, 1_000);
  deepEqual(
    state.events.map(({ sequence }) => sequence),
    Array.from({ length: 1_000 }, (_, index) => state.nextSequence - 1_000 + index),
  );
});

Deno.test("No id is given twice and no two members share a name, whatever is applied", async () => {
  const nodeId = fc.integer({ min: 1, max: 8 });
  const who = fc.record({
    name: fc.constantFrom("n1", "n2", "x", "y"),
    role: fc.constantFrom(...memberRoles),
    nonce: fc.integer({ min: 1, max: 4 }).map(nonceOf),
  }).map(({ name, ...given }) => introduction(name, given));
  const command: fc.Arbitrary<MetaCommand> = fc.oneof(
    who.map((who): MetaCommand => ({ kind: "join", who })),
    fc.record({ who, replacedId: nodeId }).map((given): MetaCommand => ({
      kind: "join",
      ...given,
    })),
    who.map((who): MetaCommand => ({ kind: "expect", who })),
    nodeId.map((nodeId): MetaCommand => ({ kind: "remove", nodeId, reason: "" })),
    nodeId.map((nodeId): MetaCommand => ({ kind: "promote", nodeId, reason: "" })),
  );
  await fc.assert(fc.property(fc.array(command, { maxLength: 30 }), (commands) => {
    let state = made;
    const owners = new Map(state.members.map(({ nodeId, name }) => [nodeId, name]));
    for (const command of commands) {
      const before = JSON.stringify(state);
      const applied = applyMeta(state, command, 1);
      equal(JSON.stringify(state), before, "what was there is not changed");
      state = applied.state;
      for (const { nodeId, name } of state.members) {
        equal(owners.get(nodeId) ?? name, name, `node ${nodeId}`);
        owners.set(nodeId, name);
        equal(state.removedIds.includes(nodeId), false, `node ${nodeId} was removed`);
      }
      const names = state.members.map(({ name }) => name);
      equal(new Set(names).size, names.length);
      const ids = state.members.map(({ nodeId }) => nodeId);
      deepEqual(ids, [...ids].sort((left, right) => left - right));
    }
  }));
});

Deno.test("applyMeta() changes an archive for who knows it, and a recovered cluster has none", () => {
  const set = { past: "p", position: 5, epoch: 1, archiverId: 1, isCompared: true };
  const change = { target: "file:///backup", epoch: 0, past: "", set };
  const event = { kind: "archive_gap", node: "n1", groupId: 0, term: 0, reason: "why" } as const;
  const archived = after(made, { kind: "archive", change, event });
  equal(archived.archives[0].position, 5);
  equal(archived.events.at(-1)?.kind, "archive_gap");
  const again = applyMeta(archived, { kind: "archive", change, event }, 30);
  equal(again.state, archived);
  equal(!again.outcome.isDone && again.outcome.code, "changing");
  // Its commits may be others than those in the archive, also below the position.
  const recovered = after(archived, { kind: "recover", clusterId: "d", nodeId: 1 });
  deepEqual(recovered.archives, []);
});

Deno.test("applyMeta() has a learner that comes to vote hold all placed shards", async () => {
  const commands: MetaCommand[] = [
    { kind: "promote", nodeId: 4, reason: "" },
    { kind: "replace", nodeId: 3, spareId: 4, reason: "" },
  ];
  for (const command of commands) {
    const members = [...membersTo(3), member(4, { role: "learner" })];
    const cluster = await placedCluster([[1], [2]], members);
    cluster.apply(command);
    deepEqual(nodesIn(cluster), ["14", "24"], command.kind);
  }
});

Deno.test("applyMeta() brings the sources of a merge together", async () => {
  const cluster = await placedCluster([[1, 2], [3, 4]]);
  const layout = cluster.parts.identity;
  const change = { step: "begin", sources: [2, 3], ranges: [], layout, epoch: 0 } as const;
  cluster.apply({ kind: "shards", change });
  deepEqual(nodesIn(cluster), ["12", "12"]);
});

Deno.test("wasRestored() holds after later events have displaced that of the restore", () => {
  const restored = restoredMetaState("from an archive", { windowEnd: 0, atMicros: 1 });
  const event = { kind: "damage", node: "n1", groupId: 0, term: 0, reason: "" } as const;
  const later = after(restored, ...Array(1_000).fill({ kind: "event", event }));
  equal(later.events.some(({ kind }) => kind === "restored"), false);
  const byEarlierRelease = { ...restored, isRestored: undefined };
  deepEqual([restored, later, byEarlierRelease, made].map(wasRestored), [true, true, true, false]);
});
