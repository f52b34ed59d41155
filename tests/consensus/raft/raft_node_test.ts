import { deepEqual, equal, ok } from "node:assert/strict";
import type { Message } from "../../../consensus/raft/message.ts";
import { RaftNode } from "../../../consensus/raft/raft_node.ts";
import { entryOf, RaftCluster } from "./raft_cluster.ts";
import { membership, MemoryLog, raftConfig } from "./raft_fixture.ts";

function three() {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  return cluster;
}

Deno.test("a clock that goes back an hour causes no election, and no term", () => {
  const cluster = three();
  cluster.run(1_000);
  const hourMs = 3_600_000;
  for (const id of [1, 2, 3]) cluster.node(id).tick(cluster.nowMs - hourMs);
  cluster.run(1_000);
  equal(cluster.node(1).role, "leader");
  deepEqual([1, 2, 3].map((id) => cluster.node(id).term), [1, 1, 1]);
});

Deno.test("time comes with inputs only: the core asks no clock", async () => {
  const folder = new URL("../../../consensus/raft/", import.meta.url);
  for await (const { name } of Deno.readDir(folder)) {
    const text = await Deno.readTextFile(new URL(name, folder));
    ok(!/Date\.|performance\.|setTimeout|setInterval|Math\.random|await |Promise/.test(text), name);
  }
});

Deno.test("the same inputs give the same outputs", () => {
  const trace = () => {
    const cluster = three();
    const seen: string[] = [];
    cluster.onDelivery = (message) => seen.push(JSON.stringify(message));
    cluster.propose(1, "a");
    cluster.run(500);
    cluster.crash(1);
    cluster.run(1_000);
    return seen;
  };
  deepEqual(trace(), trace());
});

Deno.test("propose() is taken by a leader only, and returns its entry", () => {
  const cluster = three();
  const payload = new Uint8Array(1);
  const entry = { index: 2, term: 1, kind: "command", payload };
  deepEqual(cluster.node(1).propose(payload, cluster.nowMs), entry);
  equal(cluster.node(2).propose(new Uint8Array(1), cluster.nowMs), undefined);
});

Deno.test("appendRefused() has a leader with others give way, and a lone one go on", () => {
  const cluster = three();
  cluster.member(1).isHeld = true;
  cluster.propose(1, "a");
  deepEqual(cluster.node(1).appendRefused(cluster.nowMs), [{ index: 2, term: 1 }]);
  equal(cluster.node(1).role, "follower");
  equal(cluster.node(1).why, "out of disk space");
  const lone = new RaftCluster({ membership: membership([1]) });
  lone.tick(1);
  lone.member(1).isHeld = true;
  lone.propose(1, "a");
  lone.propose(1, "b");
  deepEqual(lone.node(1).appendRefused(lone.nowMs), [{ index: 2, term: 1 }, { index: 3, term: 1 }]);
  lone.member(1).queue = [];
  equal(lone.node(1).role, "leader");
  lone.member(1).isHeld = false;
  ok(lone.propose(1, "c"));
  equal(lone.node(1).commitIndex, 2);
});

Deno.test("appendRefused() has a lone voter with a learner give way: the learner may have it", () => {
  const cluster = new RaftCluster({ membership: membership([1], { learners: [2] }) });
  cluster.tick(1);
  cluster.settle();
  cluster.member(1).isHeld = true;
  cluster.propose(1, "a");
  cluster.settle();
  equal(cluster.node(2).lastIndex, 2);
  cluster.refuse(1);
  equal(cluster.node(1).role, "follower");
  cluster.member(1).isHeld = false;
  cluster.run(500);
  cluster.propose(1, "b");
  cluster.settle();
  equal(cluster.node(1).term, 2);
  equal(cluster.node(2).termOf(2), 2);
});

Deno.test("appendRefused() offers term and vote again, and says nothing of them", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.member(2).isHeld = true;
  cluster.tick(1);
  cluster.settle();
  const before = cluster.messages.length;
  cluster.member(2).queue = [];
  cluster.node(2).appendRefused(cluster.nowMs);
  const ready = cluster.node(2).ready();
  ok(ready !== undefined);
  deepEqual(ready.hardState, { term: 1, vote: 1, commit: 0 });
  ok(ready.messagesAfterPersist.every(({ kind }) => kind !== "voteResponse"));
  equal(cluster.messages.length, before);
});

Deno.test("a lone voter that lost its first entry to a full disk opens its term again", () => {
  const cluster = new RaftCluster({ membership: membership([1]) });
  cluster.member(1).isHeld = true;
  cluster.tick(1);
  const [vote] = cluster.member(1).queue.splice(0);
  cluster.member(1).log.store(vote);
  for (const message of vote.messagesAfterPersist) cluster.node(1).step(message, 0);
  equal(cluster.node(1).role, "leader");
  cluster.refuse(1);
  equal(cluster.node(1).lastIndex, 0);
  cluster.member(1).isHeld = false;
  ok(cluster.node(1).nextTickMs < Infinity);
  cluster.tick(1);
  equal(cluster.node(1).isReadyToLead, true);
});

Deno.test("stepDown() gives the leadership up, and says why", () => {
  const cluster = three();
  cluster.node(1).stepDown(cluster.nowMs, "the machine is full");
  equal(cluster.node(1).role, "follower");
  equal(cluster.node(1).why, "the machine is full");
  cluster.run(500);
  ok(cluster.leader !== undefined);
});

Deno.test("a message to somebody else is not taken", () => {
  const cluster = three();
  cluster.node(2).step({ kind: "timeoutNow", from: 1, to: 3, term: 1 }, cluster.nowMs);
  equal(cluster.node(2).role, "follower");
});

const head = { from: 1, to: 2, term: 4 };
const beat = { safeIndex: 0, round: 1, isQuiet: false, note: 0, noteIndex: 0 };

/** Returns node 2 with a floor at entry 3 of term 3, and entries of these terms. */
function floored(terms: readonly number[], voters = [1, 2, 3]): RaftNode {
  const log = new MemoryLog(membership(voters));
  log.store({ hardState: undefined, entries: terms.map((term, at) => entryOf(at + 1, term)) });
  return new RaftNode(raftConfig(log, { id: 2, floor: { index: 3, term: 3 } }));
}

/** Returns the kinds of all that a node sends, a while after its start. */
function sentBy(node: RaftNode, message?: Message): string[] {
  if (message === undefined) node.tick(1_000);
  else node.step(message, 1_000);
  const { messages = [], messagesAfterPersist = [] } = node.ready() ?? {};
  return [...new Set([...messages, ...messagesAfterPersist].map(({ kind }) => kind))]
    .filter((kind) => kind !== "stored");
}

Deno.test("a member answers no candidate that lacks its floor", () => {
  for (const kind of ["preVote", "vote"] as const) {
    const answers = [[2, 3], [9, 2], [3, 3], [1, 4]].map(([lastIndex, lastTerm]) =>
      sentBy(floored([]), { ...head, kind, lastIndex, lastTerm, isForced: false })
    );
    deepEqual(answers, [[], [], [`${kind}Response`], [`${kind}Response`]]);
  }
});

Deno.test("a member follows no leader of a term before its floor", () => {
  const leaders = [2, 3].map((term) => {
    const node = floored([]);
    node.step({ ...head, ...beat, kind: "heartbeat", term, commitIndex: 0 }, 1_000);
    return node.leaderId;
  });
  deepEqual(leaders, [undefined, 1]);
});

Deno.test("a member stands for no election while it lacks its floor, not even alone or when asked", () => {
  for (const terms of [[3, 3], [3, 3, 3]]) {
    const [waiting, alone, asked, forced] = [[1, 2], [2], [1, 2], [1, 2]].map((voters) =>
      floored(terms, voters)
    );
    sentBy(waiting);
    sentBy(alone);
    sentBy(asked, { ...head, kind: "timeoutNow" });
    forced.campaign(1_000, { isForced: true });
    const stand = [waiting, alone, asked, forced].map(({ role }) => role !== "follower");
    deepEqual(stand, Array(4).fill(terms.length === 3));
  }
});

Deno.test("a member that began empty passes over heartbeats for its earlier log, also beyond the floor", () => {
  const node = floored([]);
  const heartbeat = (commitIndex: number) =>
    sentBy(node, { ...head, ...beat, kind: "heartbeat", commitIndex });
  deepEqual(heartbeat(5), []);
  const entries = [1, 2, 3].map((index) => entryOf(index, 3));
  const start = { previousIndex: 0, previousTerm: 0, commitIndex: 0, safeIndex: 0 };
  sentBy(node, { ...head, ...start, kind: "append", entries });
  deepEqual([node.hasFloor, heartbeat(5), heartbeat(3)], [true, [], ["heartbeatResponse"]]);
});

Deno.test("a follower that is added again with an empty log gets all entries", () => {
  const cluster = three();
  const change = (learners: number[]) => {
    cluster.node(1).changeMembership({ voters: [1, 2], learners, witnesses: [] }, cluster.nowMs);
    cluster.run(100);
  };
  cluster.propose(1, "a");
  cluster.run(100);
  // It does not hear of its removal, so the leader still knows how far it was.
  cluster.isolate(3);
  change([]);
  const floor = { index: cluster.node(1).commitIndex, term: 1 };
  const log = new MemoryLog();
  const node = new RaftNode(raftConfig(log, { id: 3, floor, nowMs: cluster.nowMs }));
  cluster.members.set(3, { ...cluster.member(3), log, node, applied: [], appliedIndex: 0 });
  cluster.heal();
  cluster.run(100);
  change([3]);
  deepEqual([node.membership.learners, node.commitIndex], [[3], cluster.node(1).lastIndex]);
});
