import { deepEqual, equal } from "node:assert/strict";
import { takeFollowersNotes, takeNote, withNote } from "../../../consensus/group/notes.ts";
import { WitnessMachine } from "../../../consensus/group/witness_machine.ts";
import type { Heartbeat, HeartbeatResponse } from "../../../consensus/raft/message.ts";
import type { FollowerStatus } from "../../../consensus/raft/ready.ts";
import { TestCluster } from "../cluster_fixture.ts";
import { followerOf, groupOf, votersOf } from "./group_fixture.ts";

const heartbeat: Heartbeat = {
  kind: "heartbeat",
  from: 1,
  to: 2,
  term: 3,
  commitIndex: 0,
  safeIndex: 0,
  round: 1,
  isQuiet: false,
  note: 0,
  noteIndex: 0,
};

const answer: HeartbeatResponse = {
  kind: "heartbeatResponse",
  from: 2,
  to: 1,
  term: 3,
  round: 1,
  durableIndex: 0,
  note: 0,
};

function open() {
  const node = {
    term: 3,
    leaderId: 1,
    membership: votersOf(1, 2, 3),
    list: [] as FollowerStatus[],
    followers: () => node.list,
  };
  const group = groupOf({ node, log: { syncLatency: { currentMs: 7 } } });
  return { group, node, machine: group.machine };
}

Deno.test("heartbeats carry the note of a leader's machine, once that may be used", () => {
  const { group, machine } = open();
  machine.ownNote = 77;
  machine.skip({ index: 5, term: 3 });
  deepEqual(withNote(group, heartbeat), { ...heartbeat, note: 0, noteIndex: 5 });
  group.isLeading = true;
  deepEqual(withNote(group, heartbeat), { ...heartbeat, note: 77, noteIndex: 5 });
});

Deno.test("answers carry the note of a follower's machine", () => {
  const { group, machine } = open();
  machine.ownNote = 44;
  deepEqual(withNote(group, answer), { ...answer, note: 44, appliedIndex: 0, syncMs: 7 });
});

Deno.test("only the leader in force is believed", () => {
  const { group, machine } = open();
  takeNote(group, { ...heartbeat, from: 3, note: 9, noteIndex: 4 });
  takeNote(group, { ...heartbeat, term: 2, note: 9, noteIndex: 4 });
  deepEqual(machine.notedLast, { note: 0, index: undefined });
  takeNote(group, { ...heartbeat, note: 9, noteIndex: 4 });
  deepEqual(machine.notedLast, { note: 9, index: 4 });
});

Deno.test("a leader's machine gets the smallest note of the followers heard lately", () => {
  const { group, node, machine } = open();
  node.list = [
    followerOf(2, { note: 900, heardAtMs: 90_000 }),
    followerOf(3, { note: 700, heardAtMs: 40_000 }),
    followerOf(4, { note: 100, heardAtMs: 90_000 }),
  ];
  takeFollowersNotes(group, 100_000);
  equal(machine.notedLast.note, 0);
  group.isLeading = true;
  // Node 4 was removed, and is only told of it.
  takeFollowersNotes(group, 100_000);
  deepEqual(machine.notedLast, { note: 700, index: undefined });
  takeFollowersNotes(group, 100_001);
  deepEqual(machine.notedLast, { note: 900, index: undefined });
  // All others were removed, and are only told of it.
  node.membership = votersOf(1);
  takeFollowersNotes(group, 100_001);
  equal(machine.notedLast.note, Infinity);
});

Deno.test("until a follower has told its note, or had its time, it may be any", () => {
  const { group, node, machine } = open();
  group.isLeading = true;
  node.list = [
    followerOf(2, { note: 900, heardAtMs: 90_000 }),
    followerOf(3, { note: undefined, heardAtMs: 40_000 }),
  ];
  takeFollowersNotes(group, 100_000);
  equal(machine.notedLast.note, 1);
  takeFollowersNotes(group, 100_001);
  equal(machine.notedLast.note, 900);
});

Deno.test("notes travel to all followers, and theirs travel back", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    leader.machine.ownNote = 500;
    const others = cluster.running.filter((node) => node !== leader);
    for (const [at, { machine }] of others.entries()) machine.ownNote = 300 + at;
    await cluster.until(
      () => others.every(({ machine }) => machine.notedLast.note === 500),
      "all followers have it",
    );
    await cluster.until(() => leader.machine.notedLast.note === 300, "the leader knows");
  }));

Deno.test("a leader takes notes though its rounds for reads never end", () =>
  TestCluster.run({ count: 3, options: { isLeaseOn: false } }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.propose("a");
    let isOver = false;
    const reading = (async () => {
      while (!isOver) await leader.group.confirmRead(cluster.deadline(leader));
    })();
    await cluster.pass(100);
    for (const node of cluster.running) node.machine.ownNote = 300;
    await cluster.until(() => leader.machine.notedLast.note === 300, "the leader knows", 1_000);
    isOver = true;
    await cluster.scheduler.until(reading);
  }));

Deno.test("a leader that wakes takes no note from before its sleep", () =>
  TestCluster.run({ count: 3, options: { quietAfterMs: 1_000 } }, async (cluster) => {
    await cluster.propose("a");
    await cluster.until(() => cluster.running.every(({ group }) => group.isQuiet), "all sleep");
    const leader = await cluster.led();
    equal(leader.machine.notedLast.note, 0);
    for (const node of cluster.running) node.machine.ownNote = 300;
    leader.group.wake();
    // It may be any.
    equal(leader.machine.notedLast.note, 1);
    await cluster.until(() => leader.machine.notedLast.note === 300, "the leader knows");
  }));

Deno.test("a machine without notes takes part, and sends none", () => {
  const { group, node } = open();
  const machine = new WitnessMachine<string>();
  const quiet = { ...group, machine, isLeading: true };
  deepEqual(withNote(quiet, heartbeat), heartbeat);
  deepEqual(withNote(quiet, answer), { ...answer, appliedIndex: 0, syncMs: 7 });
  takeNote(quiet, { ...heartbeat, note: 9, noteIndex: 4 });
  node.list = [followerOf(2, { note: 9 })];
  takeFollowersNotes(quiet, 0);
});
