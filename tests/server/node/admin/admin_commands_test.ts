import { deepEqual, equal, rejects } from "node:assert/strict";
import {
  runAdminCommand,
  serveLeadership,
  whyUnsafeToRemove,
} from "../../../../server/node/admin/admin_commands.ts";
import { groupsOf } from "../../../../sharding/cluster/parts.ts";
import { ClusterKeeper } from "../../../../server/node/admin/keeper.ts";
import type { AdminCommand, AdminOutcome } from "../../../../sharding/cluster/state/member.ts";
import { memberOfId, memberOfName } from "../../../../sharding/cluster/state/meta_state.ts";
import { FakeCluster, type FakeGroup } from "../../../sharding/cluster/admin_fixture.ts";
import { member } from "../../../sharding/cluster/member_fixture.ts";
import {
  codeOf,
  move,
  nodesIn,
  placedCluster,
} from "../../../sharding/placement/placement_fixture.ts";

function run(cluster: FakeCluster, command: AdminCommand): Promise<AdminOutcome> {
  const { parts } = cluster;
  for (const group of groupsOf(parts)) serveLeadership(parts, group);
  return runAdminCommand({ parts, keeper: new ClusterKeeper(parts) }, command, cluster.soon);
}

const add = { kind: "add", name: "x", peerAddress: "x:1", role: "learner", zone: "z" } as const;
const nothing = () => {};

/** Refused commands: the change of the cluster before, the command, the code. */
const refusals: readonly [string, (cluster: FakeCluster) => void, AdminCommand, string][] = [
  ["remove somebody unknown", nothing, {
    kind: "remove",
    name: "x",
    isForced: true,
  }, "unknown_member"],
  ["promote somebody unknown", nothing, { kind: "promote", name: "x" }, "unknown_member"],
  ["drain somebody unknown", nothing, { kind: "drain", name: "x" }, "unknown_member"],
  ["undrain somebody unknown", nothing, { kind: "undrain", name: "x" }, "unknown_member"],
  ["fail over to somebody unknown", nothing, { kind: "failover", to: "x" }, "unknown_member"],
  ["transfer to somebody unknown", nothing, { kind: "transfer", to: "x" }, "unknown_member"],
  ["add a name that is taken", nothing, { ...add, name: "n2" }, "already_there"],
  ["promote who votes", nothing, { kind: "promote", name: "n2" }, "already_there"],
  ["transfer to who leads", nothing, { kind: "transfer", to: "n1" }, "already_there"],
  ["set what is no time", nothing, {
    kind: "set",
    settings: { autoReplaceAfterMs: -1 },
  }, "invalid"],
  ["set a size below 0", nothing, { kind: "set", settings: { splitSizeBytes: -1 } }, "invalid"],
  ["set half a millisecond", nothing, {
    kind: "set",
    settings: { autoReplaceAfterMs: 0.5 },
  }, "invalid"],
  [
    "remove a voter where another is dead",
    ({ channel }) => channel.connected.delete(3),
    { kind: "remove", name: "n2", isForced: false },
    "unsafe",
  ],
  [
    "remove the last that votes and holds data",
    ({ data }) => data.membership = { ...data.membership, voters: [1, 2], witnesses: [1] },
    { kind: "remove", name: "n2", isForced: false },
    "last_voter",
  ],
  [
    "remove the last that votes and holds data by force",
    ({ data }) => data.membership = { ...data.membership, voters: [1, 2], witnesses: [1] },
    { kind: "remove", name: "n2", isForced: true },
    "last_voter",
  ],
  [
    "transfer to who is draining",
    (cluster) => cluster.apply({ kind: "drain", nodeId: 2, isDraining: true }),
    { kind: "transfer", to: "n2" },
    "draining",
  ],
  [
    "transfer to whose clock is wrong",
    ({ offIds }) => offIds.push(2),
    { kind: "transfer", to: "n2" },
    "clock_off",
  ],
  [
    "transfer where nobody could lead",
    ({ channel }) => channel.connected.clear(),
    { kind: "transfer" },
    "no_target",
  ],
  [
    "transfer to a learner",
    ({ data }) => data.membership = { ...data.membership, voters: [1, 2], learners: [3] },
    { kind: "transfer", to: "n3" },
    "no_voter",
  ],
  [
    "fail over to a learner",
    ({ data }) => data.membership = { ...data.membership, voters: [1, 2], learners: [3] },
    { kind: "failover", to: "n3" },
    "no_voter",
  ],
  [
    "fail over to a node that is not connected",
    ({ channel }) => channel.connected.delete(3),
    { kind: "failover", to: "n3" },
    "no_target",
  ],
];

for (const [name, arrange, command, code] of refusals) {
  Deno.test(`An operator cannot ${name}`, async () => {
    const cluster = await FakeCluster.open();
    arrange(cluster);
    const { members, settings, events } = cluster.machine.state;
    const outcome = await run(cluster, command);
    equal(outcome.isDone ? "done" : outcome.code, code);
    deepEqual(cluster.machine.state.members, members);
    deepEqual(cluster.machine.state.settings, settings);
    deepEqual([...cluster.meta.told, ...cluster.data.told, ...cluster.channel.asked], []);
    deepEqual(cluster.machine.state.events, events);
  });
}

Deno.test("An operator adds, drains, sets, promotes and removes", async () => {
  const cluster = await FakeCluster.open([member(1), member(2), member(3, { role: "learner" })]);
  const { machine } = cluster;
  deepEqual(await run(cluster, add), { isDone: true, nodeId: 4 });
  deepEqual(
    [memberOfName(machine.state, "x")?.isExpected, memberOfName(machine.state, "x")?.role],
    [true, "learner"],
  );
  await run(cluster, { kind: "drain", name: "n2" });
  equal(memberOfId(machine.state, 2)?.isDraining, true);
  await run(cluster, { kind: "undrain", name: "n2" });
  equal(memberOfId(machine.state, 2)?.isDraining, false);
  await run(cluster, { kind: "set", settings: { autoReplaceAfterMs: 5 } });
  equal(machine.state.settings.autoReplaceAfterMs, 5);
  deepEqual(await run(cluster, { kind: "promote", name: "n3" }), { isDone: true, nodeId: 3 });
  equal(memberOfId(machine.state, 3)?.role, "data");
  deepEqual(
    await run(cluster, { kind: "remove", name: "n3", isForced: false }),
    { isDone: true, nodeId: 3 },
  );
  equal(memberOfId(machine.state, 3), undefined);
});

Deno.test("What is unsafe is done where it is forced", async () => {
  const cluster = await FakeCluster.open();
  cluster.channel.connected.delete(3);
  const outcome = await run(cluster, { kind: "remove", name: "n2", isForced: true });
  deepEqual(outcome, { isDone: true, nodeId: 2 });
  equal(cluster.machine.state.events.at(-1)?.reason, "forced by an operator");
});

Deno.test("Of two members that are removed at once the second waits for the first", async () => {
  const cluster = await FakeCluster.open([1, 2, 3, 4, 5].map((nodeId) => member(nodeId)));
  const remove = (name: string) => run(cluster, { kind: "remove", name, isForced: false });
  const outcomes = await Promise.all([remove("n2"), remove("n3")]);
  deepEqual(outcomes.map((outcome) => outcome.isDone ? "done" : outcome.code), [
    "done",
    "changing",
  ]);
  deepEqual(cluster.machine.state.removedIds, [2]);
});

Deno.test("A dead voter may be removed where the others are a majority by themselves", async () => {
  const cluster = await FakeCluster.open();
  cluster.channel.connected.delete(3);
  const outcome = await run(cluster, { kind: "remove", name: "n3", isForced: false });
  deepEqual(outcome, { isDone: true, nodeId: 3 });
});

Deno.test("A transfer hands both groups over, each by its leader, to the best where nobody is named", async () => {
  const cluster = await FakeCluster.open();
  cluster.data.matches.set(3, 101);
  cluster.meta.ledBy(2);
  deepEqual(await run(cluster, { kind: "transfer" }), { isDone: true, nodeId: 3 });
  deepEqual(cluster.data.told, ["transfer to 3"]);
  deepEqual(cluster.channel.asked, [{
    target: 2,
    kind: "transfer",
    groupId: 1,
    question: 3,
  }]);
});

Deno.test("A transfer moves the leaders of all shards, and says so for the keepers", async () => {
  const cluster = await FakeCluster.open(undefined, { shardCount: 3 });
  cluster.shards[1].ledBy(2);
  deepEqual(await run(cluster, { kind: "transfer", to: "n2" }), { isDone: true, nodeId: 2 });
  deepEqual(
    [cluster.meta, ...cluster.shards].map(({ told }) => told.join()),
    ["transfer to 2", "transfer to 2", "", "transfer to 2"],
  );
  const { kind, node, groupId } = cluster.machine.state.events.at(-1) ?? {};
  deepEqual([kind, node, groupId], ["transfer", "n2", 0]);
});

Deno.test("The leaders cannot be forced together with placed shards", async () => {
  const together = { kind: "set", settings: { leaderLayout: "together" } } as const;
  const cluster = await FakeCluster.open(undefined, { shardCount: 2 });
  equal((await run(cluster, together)).isDone, true);
  equal(codeOf(await run(await placedCluster([[1, 2], [1, 4]]), together)), "invalid");
});

Deno.test("A failover has a node campaign, by itself or by a call, and is among the events", async () => {
  const cluster = await FakeCluster.open();
  deepEqual(await run(cluster, { kind: "failover", to: "n2" }), { isDone: true, nodeId: 2 });
  deepEqual(
    cluster.channel.asked.map(({ target, kind, groupId }) => [target, kind, groupId]),
    [2, 1].map((groupId) => [2, "campaign", groupId]),
  );
  deepEqual(await run(cluster, { kind: "failover", to: "n1" }), { isDone: true, nodeId: 1 });
  deepEqual([cluster.data.told, cluster.meta.told], [["campaign, forced"], ["campaign, forced"]]);
  const { kind, node } = cluster.machine.state.events.at(-1) ?? {};
  deepEqual([kind, node], ["failover", "n1"]);
});

Deno.test("serveLeadership() does what another node asks of a group, if it is here and led here", async () => {
  const cluster = await FakeCluster.open();
  const { channel, data, meta, soon: { deadlineMs } } = cluster;
  for (const group of groupsOf(cluster.parts)) serveLeadership(cluster.parts, group);
  await channel.receive("transfer", 2, 3, deadlineMs);
  await rejects(channel.receive("transfer", 2, 3, deadlineMs), { code: "not_leader" });
  await channel.receive("campaign", 2, null, deadlineMs);
  await rejects(channel.receive("campaign", 7, null, deadlineMs), { code: "not_leader" });
  deepEqual([data.told, meta.told], [["transfer to 3", "campaign, forced"], []]);
});

function becomes(group: FakeGroup, given: Partial<FakeGroup["membership"]>): void {
  group.membership = { ...group.membership, ...given };
}

/** Five members, as a test arranges them, who is to go, and why that one may not. */
const cases: readonly {
  name: string;
  arrange?: (cluster: FakeCluster) => void;
  nodeId: number;
  want: string | undefined;
}[] = [
  { name: "lets one of five go", nodeId: 2, want: undefined },
  {
    name: "lets a dead one go",
    arrange: ({ channel }) => channel.connected.delete(2),
    nodeId: 2,
    want: undefined,
  },
  {
    name: "waits while a removed member still votes",
    arrange: (cluster) => cluster.apply({ kind: "remove", nodeId: 5, reason: "" }),
    nodeId: 2,
    want: "changing",
  },
  {
    name: "waits while a change is not committed",
    arrange: ({ data }) => data.isChanging = true,
    nodeId: 2,
    want: "changing",
  },
  {
    name: "looks at the meta group and at the data",
    arrange: ({ meta, data }) => {
      meta.isChanging = true;
      becomes(data, { voters: [1, 3] });
    },
    nodeId: 2,
    want: "changing",
  },
  {
    name: "has the old voters decide, too",
    // Two of four are alive, and would be two of three.
    arrange: ({ meta, data, channel }) => {
      for (const group of [meta, data]) becomes(group, { voters: [1, 2, 3, 4] });
      channel.connected.delete(3);
      channel.connected.delete(4);
    },
    nodeId: 4,
    want: "unsafe",
  },
  {
    name: "keeps a majority of those that are left",
    arrange: ({ channel }) => {
      channel.connected.delete(4);
      channel.connected.delete(5);
    },
    nodeId: 2,
    want: "unsafe",
  },
  {
    name: "lets go who does not vote, whatever goes on",
    arrange: ({ meta, data }) => {
      for (const group of [meta, data]) {
        becomes(group, { voters: [1, 2, 3], learners: [4, 5] });
        group.isChanging = true;
      }
    },
    nodeId: 4,
    want: undefined,
  },
];
for (const { name, arrange, nodeId, want } of cases) {
  Deno.test(`whyUnsafeToRemove() ${name}`, async () => {
    const cluster = await FakeCluster.open([1, 2, 3, 4, 5].map((id) => member(id)));
    arrange?.(cluster);
    const why = whyUnsafeToRemove(cluster.parts, nodeId);
    equal(why?.isDone === false ? why.code : undefined, want);
  });
}

Deno.test("runAdminCommand() cancels a split first, and then the moves", async () => {
  const cluster = await placedCluster([[1, 2], [1, 2]]);
  await run(cluster, { kind: "move", shard: 1, from: "n2", to: "n3" });
  await run(cluster, { kind: "split", shard: 2 });
  await run(cluster, { kind: "cancel" });
  deepEqual([cluster.machine.state.shards?.job, nodesIn(cluster)], [undefined, ["13", "12"]]);
  await run(cluster, { kind: "cancel" });
  deepEqual(nodesIn(cluster), ["12", "12"]);
});

Deno.test("runAdminCommand() has a node lead only the placed shards that it has", async () => {
  const cluster = await placedCluster([[1, 2], [1, 3]]);
  equal(codeOf(await run(cluster, { kind: "transfer", to: "n2" })), undefined);
  deepEqual([cluster.meta, ...cluster.shards].map(({ leaderId }) => leaderId), [2, 2, 1]);
  cluster.meta.ledBy(1);
  await run(cluster, { kind: "failover", to: "n3" });
  deepEqual(cluster.channel.asked.map(({ groupId }) => groupId), [3, 1]);
});

Deno.test("whyUnsafeToRemove() minds placed shards that are not on this node", async () => {
  const { parts } = await placedCluster([[1], [3]]);
  const here = { ...parts, placedGroups: parts.dataGroups, dataGroups: [parts.dataGroups[0]] };
  equal(whyUnsafeToRemove(here, 2), undefined);
  equal(codeOf(whyUnsafeToRemove(here, 3) ?? { isDone: true }), "last_voter");
});

Deno.test("runAdminCommand() empties a node until it drains no more", async () => {
  const cluster = await FakeCluster.open();
  for (const [kind, wanted] of [["drain", true], ["undrain", undefined]] as const) {
    await run(cluster, { kind, name: "n2", isEmptying: true });
    equal(memberOfName(cluster.machine.state, "n2")?.isEmptying, wanted);
  }
});

Deno.test("whyUnsafeToRemove() keeps each holder of a single replica that moves, whatever its leader has told", async () => {
  const cluster = await placedCluster([[1], [2]]);
  move(cluster, 1, [3]);
  move(cluster, 1, [1]);
  cluster.data.membership = { ...cluster.data.membership, voters: [1, 3] };
  deepEqual(whyUnsafeToRemove(cluster.parts, 3), {
    isDone: false,
    code: "last_voter",
    reason: "It is the last voter that holds data in shard 1",
  });
  equal(whyUnsafeToRemove(cluster.parts, 4), undefined);
});
