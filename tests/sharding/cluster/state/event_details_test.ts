import { deepEqual, equal, ok } from "node:assert/strict";
import { detailsOf } from "../../../../sharding/cluster/state/event_details.ts";
import type {
  ClusterEvent,
  EventDetails,
  Member,
} from "../../../../sharding/cluster/state/member.ts";
import {
  applyMeta,
  emptyMetaState,
  type EventText,
  type MetaCommand,
  type MetaState,
  restoredMetaState,
  sourceTimeline,
} from "../../../../sharding/cluster/state/meta_state.ts";
import { layoutFrom } from "../../../../sharding/cluster/state/shard_layout.ts";
import type { ShardsChange } from "../../../../sharding/cluster/state/shards_state.ts";
import { hashCount } from "../../../../sharding/shard/model/shard_map.ts";

function member(nodeId: number): Member {
  const name = `n${nodeId}`;
  const addresses = { peerAddress: `${name}:1`, apiUrl: "", nonce: name };
  const flags = { isExpected: false, isDraining: false };
  return { nodeId, name, role: "data", zone: "", ...addresses, ...flags };
}

function after(start: MetaState, commands: readonly MetaCommand[]): MetaState {
  return commands.reduce((before, command) => {
    const { state, outcome } = applyMeta(before, command, 0);
    ok(outcome.isDone, JSON.stringify(outcome));
    return state;
  }, start);
}

/** Returns the events of a cluster of three after some commands. */
function eventsAt(version: 19 | 20, commands: readonly MetaCommand[]): readonly ClusterEvent[] {
  const members = [1, 2, 3].map(member);
  return after(emptyMetaState, [
    { kind: "create", clusterId: "c", members },
    { kind: "finalize", protocol: version, memberIds: [1, 2, 3] },
    ...commands,
  ]).events;
}

const lastOf = (events: readonly ClusterEvent[]): ClusterEvent => events[events.length - 1];
const shards = (change: ShardsChange): MetaCommand => ({ kind: "shards", change });
const beginSplit = shards({
  step: "begin",
  layout: layoutFrom({}),
  sources: [2],
  ranges: [{ start: 0, end: 8 }, { start: 8, end: hashCount }],
  epoch: 0,
});
const founders = { voters: [1, 2, 3], votersOutgoing: [], learners: [], witnesses: [] };

const cases: readonly [string, MetaCommand[], EventDetails][] = [
  [
    "a join",
    [{ kind: "join", who: { ...member(4), role: "witness" }, protocol: 20 }],
    { role: "witness" },
  ],
  [
    "a join after a loss of data",
    [{ kind: "join", who: { ...member(2), nonce: "new" }, replacedId: 2, protocol: 20 }],
    { role: "data", isRejoin: true },
  ],
  [
    "a forced recovery",
    [{ kind: "recover", clusterId: "d", nodeId: 1 }],
    { removedNames: ["n2", "n3"] },
  ],
  [
    "a forced recovery that removes nobody",
    ["d", "e"].map((clusterId) => ({ kind: "recover", clusterId, nodeId: 1 })),
    { removedNames: [] },
  ],
  [
    "a setting",
    [{ kind: "set", settings: { leaderLayout: "spread" } }],
    { settings: { leaderLayout: "spread" } },
  ],
  ["a choice of leaders", [{ kind: "leaders", choice: { cause: "load" }, reason: "load" }], {}],
  ["a running split", [beginSplit], {}],
  [
    "a completed split",
    [beginSplit, shards({ step: "claim", epoch: 1, founders }), shards({ step: "end", epoch: 2 })],
    { outcome: "completed" },
  ],
  [
    "a failed split",
    [beginSplit, shards({ step: "cancel", reason: "the disk is full" })],
    { outcome: "aborted" },
  ],
  [
    "a cancelled split",
    [
      beginSplit,
      shards({ step: "cancel", reason: "an operator has cancelled it", isByOperator: true }),
    ],
    { outcome: "aborted", isByOperator: true },
  ],
];

for (const [name, commands, expected] of cases) {
  Deno.test(`At version 20, the details of ${name} do not depend on its text`, () => {
    const event = lastOf(eventsAt(20, commands));
    deepEqual(detailsOf({ ...event, reason: "reworded" }), expected);
  });

  Deno.test(`At version 19, ${name} is stored as by release 0.6.0, and has the same details`, () => {
    const events = eventsAt(19, commands);
    deepEqual(events.filter((event) => "details" in event), []);
    deepEqual(detailsOf(lastOf(events)), expected);
  });
}

const proposed: readonly [EventText["kind"], string, EventDetails][] = [
  ["member_lost", "n1 has had no connection to it for 3 s", {}],
  [
    "member_lost",
    "n1 had no connection to it for 12 s while the cluster had no quorum",
    { hadNoQuorum: true },
  ],
  ["archive_gap", "/my archive has a permanent gap from A to B: why", { archive: "/my archive" }],
  ["archive_gap", "s3://b/p will never have A to B: why", { archive: "s3://b/p" }],
];

Deno.test("A proposed event is stored unchanged at every version, with or without details", () => {
  for (const version of [19, 20] as const) {
    for (const [kind, reason, details] of proposed) {
      const older: EventText = { kind, node: "n2", groupId: 0, term: 0, reason };
      for (const event of [older, { ...older, reason: "reworded", details }]) {
        const stored = lastOf(eventsAt(version, [{ kind: "event", event }]));
        deepEqual(stored, { ...event, sequence: 3, atMicros: 0 });
        deepEqual(detailsOf(stored), details);
      }
    }
  }
});

Deno.test("sourceTimeline() does not depend on the event of the restore", () => {
  const restored = restoredMetaState("", { restoredTimeline: "t1", windowEnd: 0, atMicros: 0 });
  equal(sourceTimeline({ ...restored, events: [] }), "t1");
  equal(sourceTimeline(emptyMetaState), undefined);
});

Deno.test("sourceTimeline() reads the event of a restore by an earlier release", () => {
  const reason = "from a restore to 2027-01-01T00:00:00.000Z of timeline t1/";
  equal(sourceTimeline(restoredMetaState(reason, { windowEnd: 0, atMicros: 0 })), "t1");
});
