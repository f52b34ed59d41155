import { deepEqual, equal, ok } from "node:assert/strict";
import type { AppendResponse, Message } from "../../../consensus/raft/message.ts";
import { LeaderState, RaftState } from "../../../consensus/raft/raft_state.ts";
import { startRound } from "../../../consensus/raft/replication.ts";
import { RaftCluster } from "./raft_cluster.ts";
import { membership, MemoryLog, raftConfig } from "./raft_fixture.ts";

function led(options = {}) {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]), options });
  cluster.elect(1);
  return cluster;
}

function answerOf(given: Partial<AppendResponse>): AppendResponse {
  return {
    kind: "appendResponse",
    from: 2,
    to: 1,
    term: 1,
    isAccepted: true,
    matchIndex: 1,
    hintTerm: 0,
    previousIndex: 1,
    durableIndex: 0,
    isFull: false,
    ...given,
  };
}

Deno.test("handleAppendResponse() passes over a whole term with each refusal", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  const long = (term: number) => new Array(1_000).fill(term);
  cluster.seed(1, { terms: [1, ...long(2), ...long(5)], term: 5 });
  cluster.seed(2, { terms: [1, ...long(3), ...long(4)], term: 5 });
  cluster.seed(3, { terms: [1, ...long(2), ...long(5)], term: 5 });
  let appendCount = 0;
  cluster.onDelivery = ({ kind, to }) => {
    if (kind === "append" && to === 2) appendCount++;
  };
  cluster.elect(1);
  cluster.settle();
  equal(cluster.node(2).lastIndex, cluster.node(1).lastIndex);
  ok(appendCount <= 6, `${appendCount} appends`);
});

Deno.test("handleAppendResponse() believes late answers that accept, and not late refusals", () => {
  const cluster = led();
  cluster.propose(1, "a");
  cluster.settle();
  const step = (answer: AppendResponse) => cluster.node(1).step(answer, cluster.nowMs);
  step(answerOf({ matchIndex: 1 }));
  step(answerOf({ isAccepted: false, previousIndex: 1, matchIndex: 0 }));
  const [second] = cluster.node(1).followers();
  deepEqual([second.state, second.matchIndex], ["replicate", 2]);
});

Deno.test("handleAppendResponse() ignores strangers, and those of another term", () => {
  const cluster = led();
  cluster.isolate(2);
  cluster.isolate(3);
  cluster.propose(1, "a");
  const step = (answer: AppendResponse) => cluster.node(1).step(answer, cluster.nowMs);
  for (const from of [7, 8, 9]) step(answerOf({ from, matchIndex: 2 }));
  step(answerOf({ term: 0, matchIndex: 2 }));
  equal(cluster.node(1).commitIndex, 1);
});

Deno.test("handleAppendResponse() tries a full disk with one entry each time it answers a heartbeat", () => {
  const cluster = led();
  cluster.propose(1, "a");
  cluster.propose(1, "b");
  cluster.drop({ pair: "1>2" });
  const full = answerOf({ isAccepted: false, isFull: true, previousIndex: 1 });
  cluster.node(1).step(full, cluster.nowMs);
  cluster.settle();
  const [second] = cluster.node(1).followers();
  deepEqual([second.isFull, second.matchIndex], [true, 1]);
  let entryCount = 0;
  cluster.onDelivery = (message) => {
    if (message.kind === "append" && message.to === 2) entryCount ||= message.entries.length;
  };
  cluster.tick(1);
  cluster.settle();
  equal(entryCount, 1);
  deepEqual(cluster.node(1).followers()[0].matchIndex, 3);
  equal(cluster.node(1).followers()[0].isFull, false);
});

Deno.test("unreachable() returns to probing, and sends lost entries again", () => {
  const cluster = led();
  cluster.propose(1, "a");
  cluster.drop({ pair: "1>2" });
  cluster.node(1).unreachable(2, cluster.nowMs);
  equal(cluster.node(1).followers()[0].state, "probe");
  cluster.settle();
  cluster.tick(1);
  cluster.settle();
  equal(cluster.node(2).lastIndex, 2);
});

Deno.test("an entry of an older term is not committed by being on a majority", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.seed(1, { terms: [1, 2], term: 2 });
  cluster.seed(2, { terms: [1, 2], term: 2 });
  cluster.seed(3, { terms: [1], term: 2 });
  cluster.isolate(3);
  cluster.pass(200);
  cluster.node(1).campaign(cluster.nowMs, { isForced: false });
  cluster.pump(1);
  for (let count = 0; count < 4; count++) cluster.deliver();
  equal(cluster.node(1).role, "leader");
  // Node 2 says that it has entry 2, of term 2, and nothing of term 3 yet.
  cluster.drop();
  cluster.node(1).step({
    kind: "appendResponse",
    from: 2,
    to: 1,
    term: 3,
    isAccepted: true,
    matchIndex: 2,
    hintTerm: 0,
    previousIndex: 2,
    durableIndex: 0,
    isFull: false,
  }, cluster.nowMs);
  equal(cluster.node(1).commitIndex, 0);
  cluster.settle();
  equal(cluster.node(1).commitIndex, 3, "its own entry brings them along");
});

Deno.test("an entry under a joint membership needs both halves", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]), others: [4, 5] });
  cluster.elect(1);
  cluster.isolate(2);
  cluster.isolate(3);
  const target = { voters: [1, 4, 5], learners: [2, 3], witnesses: [] };
  cluster.node(1).changeMembership(target, cluster.nowMs);
  cluster.propose(1, "a");
  cluster.settle();
  equal(cluster.node(4).lastIndex, 3);
  equal(cluster.node(5).lastIndex, 3);
  equal(cluster.node(1).commitIndex, 1);
  cluster.cut.delete("1>2");
  cluster.cut.delete("2>1");
  cluster.run(60);
  ok(cluster.node(1).commitIndex >= 3);
  equal(cluster.node(1).isChanging, false);
});

// Guarantee: DUR-1
Deno.test("the leader counts itself once its own log is durable, and applies nothing before", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  cluster.isolate(3);
  cluster.member(1).isHeld = true;
  cluster.propose(1, "a");
  cluster.settle();
  equal(cluster.node(2).lastIndex, 2);
  equal(cluster.node(1).commitIndex, 1, "one durable copy of three");
  cluster.persist(1);
  equal(cluster.node(1).commitIndex, 2);
});

// Guarantee: DUR-1
Deno.test("a follower's entries count once it has stored them", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  cluster.isolate(3);
  cluster.member(2).isHeld = true;
  cluster.propose(1, "a");
  cluster.settle();
  equal(cluster.node(2).lastIndex, 2);
  equal(cluster.node(1).commitIndex, 1);
  cluster.persist(2);
  cluster.settle();
  equal(cluster.node(1).commitIndex, 2);
});

Deno.test("entries that all members lose at once were not committed", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  for (const id of [1, 2, 3]) cluster.member(id).isHeld = true;
  cluster.propose(1, "a");
  cluster.settle();
  for (const id of [1, 2, 3]) equal(cluster.node(id).commitIndex, 1);
  for (const id of [1, 2, 3]) cluster.crash(id);
  for (const id of [1, 2, 3]) cluster.restart(id);
  cluster.run(500);
  const { leader } = cluster;
  ok(leader !== undefined && leader.isReadyToLead);
});

// Guarantee: DUR-1
Deno.test("learners do not count, however many have an entry", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3], { learners: [4, 5, 6] }) });
  cluster.elect(1);
  cluster.isolate(2);
  cluster.isolate(3);
  cluster.propose(1, "a");
  cluster.settle();
  for (const id of [4, 5, 6]) equal(cluster.node(id).lastIndex, 2);
  equal(cluster.node(1).commitIndex, 1);
});

Deno.test("a witness without data voters commits nothing, serves nothing, and loses nothing", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3], { witnesses: [3] }) });
  cluster.elect(1);
  cluster.propose(1, "a");
  cluster.settle();
  cluster.crash(1);
  cluster.crash(2);
  cluster.run(5_000);
  const witness = cluster.node(3);
  ok(witness.role !== "leader");
  equal(cluster.propose(3, "b"), false);
  equal(witness.readIndex(1, cluster.nowMs), false);
  equal(witness.leaseIndex(cluster.nowMs), undefined);
  // One data voter comes back: with the witness it is a majority, and everything is there.
  cluster.restart(2);
  cluster.run(1_000);
  const { leader } = cluster;
  equal(leader?.id, 2);
  ok(leader !== undefined && leader.commitIndex >= 3);
  equal(new TextDecoder().decode(leader.entries(2, 2, 100)[0].payload), "a");
});

Deno.test("a leader outside of the membership that it has committed follows nobody, and stays so", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  const target = { voters: [2, 3], learners: [], witnesses: [] };
  cluster.node(1).changeMembership(target, cluster.nowMs);
  cluster.pump(1);
  cluster.settle();
  equal(cluster.node(1).role, "follower");
  equal(cluster.node(1).why, "no longer a voter");
  equal(cluster.leader?.id, 2);
  cluster.run(2_000);
  equal(cluster.node(1).role, "follower");
});

function appendsTo(cluster: RaftCluster, to: number): (Message & { kind: "append" })[] {
  return cluster.messages.filter((message) => message.kind === "append")
    .filter((message) => message.to === to);
}

Deno.test("pump() sends the entries of a turn in one append", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  for (let count = 0; count < 50; count++) {
    cluster.node(1).propose(new Uint8Array(10), cluster.nowMs);
  }
  cluster.pump(1);
  const appends = appendsTo(cluster, 2);
  equal(appends.length, 1);
  equal(appends[0].entries.length, 50);
});

Deno.test("pump() splits entries that are larger than an append", () => {
  const options = { appendSizeBytesMax: 1_000 };
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]), options });
  cluster.elect(1);
  for (let count = 0; count < 4; count++) {
    cluster.node(1).propose(new Uint8Array(600), cluster.nowMs);
  }
  cluster.pump(1);
  equal(appendsTo(cluster, 2).length, 4);
});

Deno.test("a leader sends a bounded amount to a follower that does not answer", () => {
  const options = { inFlightCountMax: 64, inFlightSizeBytesMax: 10_000, appendSizeBytesMax: 1_000 };
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]), options });
  cluster.elect(1);
  let sentBytes = 0;
  for (let count = 0; count < 2_000; count++) {
    cluster.propose(1, "x".repeat(400));
    for (const message of cluster.drop({ pair: "1>2" })) {
      if (message.kind !== "append") continue;
      for (const { payload } of message.entries) sentBytes += payload.length;
    }
    cluster.settle();
    if (count % 10 === 0) cluster.tick(1);
    if (cluster.node(1).role !== "leader") break;
  }
  ok(sentBytes <= 11_000, `${sentBytes} bytes`);
});

Deno.test("pump() tells a commit at once, with a heartbeat that asks for no answer", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  cluster.propose(1, "a");
  const seen: Message[] = [];
  cluster.onDelivery = (message) => seen.push(message);
  cluster.settle();
  const notices = seen.filter((message) => message.kind === "heartbeat" && message.round === 0);
  equal(notices.length, 2);
  equal(seen.filter(({ kind }) => kind === "heartbeatResponse").length, 0);
  equal(cluster.node(2).commitIndex, 2);
});

Deno.test("safeIndex is the lowest durable index of all data voters, and never falls", () => {
  const cluster = new RaftCluster({
    membership: membership([1, 2, 3], { witnesses: [3], learners: [4] }),
  });
  cluster.elect(1);
  cluster.propose(1, "a");
  cluster.settle();
  cluster.flush(2);
  cluster.tick(1);
  cluster.settle();
  equal(cluster.node(1).safeIndex, 0);
  cluster.flush(1);
  for (let count = 0; count < 2; count++) {
    cluster.tick(1);
    cluster.settle();
  }
  for (const id of [1, 2, 3]) equal(cluster.node(id).safeIndex, 2, `node ${id}`);
  const target = { voters: [1, 2, 3, 4], learners: [], witnesses: [3] };
  cluster.node(1).changeMembership(target, cluster.nowMs);
  cluster.settle();
  equal(cluster.node(1).safeIndex, 2);
});

Deno.test("a witness that leads offers no snapshots", () => {
  const options = { cacheSizeBytes: 0 };
  const cluster = new RaftCluster({
    membership: membership([1, 2, 3], { witnesses: [3] }),
    others: [4],
    options,
  });
  cluster.elect(1);
  cluster.propose(1, "a");
  cluster.settle();
  cluster.member(3).log.truncate(2);
  const seen: Message[] = [];
  cluster.onDelivery = (message) => seen.push(message);
  cluster.crash(1);
  cluster.run(1_000);
  equal(seen.filter(({ kind, from }) => kind === "snapshot" && from === 3).length, 0);
});

Deno.test("lacksRoom() is true once every quorum needs a member that runs out of room", () => {
  const cluster = led();
  cluster.member(2).log.isShort = true;
  cluster.propose(1, "a");
  cluster.run(100);
  equal(cluster.node(1).lacksRoom, false, "1 and 3 have room");
  cluster.isolate(3);
  cluster.run(2_000);
  equal(cluster.node(1).lacksRoom, true);
  // What goes there all the same is stored: it may be what gives room.
  cluster.propose(1, "upkeep");
  cluster.settle();
  equal(cluster.node(1).commitIndex, 3);
  cluster.member(2).log.isShort = false;
  cluster.run(200);
  equal(cluster.node(1).lacksRoom, false, "there is room again");
});

Deno.test("lacksRoom() ends when the member comes back that was away", () => {
  const cluster = led();
  cluster.member(2).log.isShort = true;
  cluster.propose(1, "a");
  cluster.isolate(3);
  cluster.run(2_000);
  equal(cluster.node(1).lacksRoom, true);
  cluster.heal();
  cluster.run(2_000);
  equal(cluster.node(1).lacksRoom, false);
});

Deno.test("lacksRoom() counts the leader, also one that is alone", () => {
  const cluster = led();
  cluster.member(1).log.isShort = true;
  equal(cluster.node(1).lacksRoom, false);
  cluster.isolate(3);
  cluster.run(2_000);
  deepEqual([cluster.node(1).lacksRoom, cluster.node(2).lacksRoom], [true, false]);
  const alone = new RaftCluster({ membership: membership([1]) });
  alone.elect(1);
  equal(alone.node(1).lacksRoom, false);
  alone.member(1).log.isShort = true;
  equal(alone.node(1).lacksRoom, true);
});

Deno.test("startRound() keeps the sending times of the last thousand rounds", () => {
  const core = new RaftState(raftConfig(new MemoryLog(membership([1, 2])), { id: 1 }));
  const leader = new LeaderState(core);
  for (let nowMs = 1; nowMs <= 5_000; nowMs++) {
    core.at(nowMs);
    startRound(core, leader);
  }
  const sentAtMs = (round: number) => leader.roundTimes.at(round - core.round - 1);
  deepEqual([5_000, 4_000, 41].map(sentAtMs), [5_000, 4_000, undefined]);
});
