import { deepEqual, doesNotThrow, equal, throws } from "node:assert/strict";
import { encodeMembership } from "../../../consensus/raft/membership.ts";
import { check, LeaderState, RaftState } from "../../../consensus/raft/raft_state.ts";
import { entryOf } from "./raft_cluster.ts";
import { membership, MemoryLog, raftConfig } from "./raft_fixture.ts";
import { expectedInvariant } from "../../support/invariants.ts";

Deno.test("RaftState starts with the highest commit index that is known", () => {
  const log = new MemoryLog(membership([1, 2, 3]));
  const entries = [1, 2, 3, 4].map((index) => entryOf(index, 1));
  log.store({ hardState: { term: 3, vote: 2, commit: 2 }, entries });
  const at = (appliedIndex: number) => new RaftState(raftConfig(log, { id: 1, appliedIndex }));
  deepEqual([at(0).term, at(0).vote, at(0).commitIndex], [3, 2, 2]);
  equal(at(3).commitIndex, 3);
});

Deno.test("RaftState starts in the term of its last entry if that is newer than the hard state", () => {
  const log = new MemoryLog();
  log.hardState = { term: 3, vote: 2, commit: 0 };
  log.restart({ index: 9, term: 5 }, membership([1, 2]));
  const state = new RaftState(raftConfig(log, { id: 1 }));
  deepEqual([state.term, state.vote], [5, 0]);
  equal(state.isHardStateDue, true);
});

Deno.test("RaftState.at() never goes back", () => {
  const state = new RaftState(raftConfig(new MemoryLog(membership([1])), { id: 1, nowMs: 50 }));
  state.at(40);
  equal(state.nowMs, 50);
  state.at(60);
  equal(state.nowMs, 60);
});

Deno.test("RaftState.isAlone is a lone voter's whose membership is committed", () => {
  const log = new MemoryLog(membership([1]));
  equal(new RaftState(raftConfig(log, { id: 1 })).isAlone, true);
  equal(new RaftState(raftConfig(log, { id: 2 })).isAlone, false);
  equal(new RaftState(raftConfig(new MemoryLog(membership([1, 2])), { id: 1 })).isAlone, false);
});

Deno.test("RaftState grants no vote for an election timeout after a restart only", () => {
  const log = new MemoryLog(membership([1, 2, 3]));
  const start = () => new RaftState(raftConfig(log, { id: 1, nowMs: 7 }));
  equal(start().guardUntilMs, -Infinity);
  log.store({ hardState: { term: 1, vote: 1, commit: 0 }, entries: [] });
  equal(start().guardUntilMs, 107);
});

function leading() {
  const core = new RaftState(raftConfig(new MemoryLog(membership([1, 2, 3])), { id: 1 }));
  return { core, leader: new LeaderState(core) };
}

Deno.test("LeaderState.syncFollowers() keeps a removed member until it knows, or for a while", () => {
  const { core, leader } = leading();
  deepEqual(leader.followers.map(({ nodeId }) => nodeId), [2, 3]);
  const payload = encodeMembership(membership([1, 2, 4]));
  core.log.append({ index: 1, term: 0, kind: "membership", payload });
  leader.syncFollowers(core);
  leader.dismiss(core);
  deepEqual(leader.followers.map(({ nodeId }) => nodeId), [2, 3, 4]);
  const [, removed] = leader.followers;
  removed.accepted(1);
  removed.commitSentIndex = 1;
  leader.dismiss(core);
  deepEqual(leader.followers.map(({ nodeId }) => nodeId), [2, 4]);
});

Deno.test("LeaderState.dismiss() waits a limited time for a removed member", () => {
  const { core, leader } = leading();
  const payload = encodeMembership(membership([1, 2]));
  core.log.append({ index: 1, term: 0, kind: "membership", payload });
  leader.syncFollowers(core);
  core.at(1_000);
  leader.dismiss(core);
  deepEqual(leader.followers.map(({ nodeId }) => nodeId), [2]);
});

Deno.test("LeaderState counts only durable entries of the leader's own log", () => {
  const { core, leader } = leading();
  core.log.append({ index: 1, term: 0, kind: "noop", payload: new Uint8Array(0) });
  equal(leader.matchOf(1), 0);
  core.log.handOut(0);
  core.log.acknowledge({ term: 0, index: 1, indexTerm: 0 });
  equal(leader.matchOf(1), 1);
  equal(leader.matchOf(9), 0);
});

function core(): RaftState {
  const log = new MemoryLog(membership([1, 2, 3]));
  log.store({ hardState: { term: 2, vote: 1, commit: 1 }, entries: [entryOf(1, 1)] });
  return new RaftState(raftConfig(log, { id: 1 }));
}

Deno.test("check() is content with a core as it starts", () => {
  doesNotThrow(() => check(core()));
});

const faults: { name: string; spoil(state: RaftState): void }[] = [
  { name: "commits what it does not have", spoil: (state) => state.commitIndex = 2 },
  { name: "is behind the terms of its log", spoil: (state) => state.term = 0 },
  { name: "leads without knowing what a leader knows", spoil: (state) => state.role = "leader" },
  { name: "takes itself for the leader", spoil: (state) => state.leaderId = 1 },
  { name: "lets out what is not stored", spoil: (state) => state.exposedCommit = 2 },
];

for (const { name, spoil } of faults) {
  Deno.test(`check() stops a core that ${name}`, () => {
    const state = core();
    spoil(state);
    throws(() => check(state), expectedInvariant());
  });
}

Deno.test("LeaderState.syncFollowers() forgets how far a member was that comes back, and no other", () => {
  const { core, leader } = leading();
  for (const [at, voters] of [[1, 2], [1, 2, 3]].entries()) {
    const payload = encodeMembership(membership(voters));
    core.log.append({ index: at + 1, term: 0, kind: "membership", payload });
    for (const follower of leader.followers) follower.accepted(1);
    leader.syncFollowers(core);
  }
  deepEqual([leader.matchOf(2), leader.matchOf(3)], [1, 0]);
});

Deno.test("RaftState.isAnew is set only with a floor and an empty log", () => {
  const log = new MemoryLog(membership([1]));
  const floor = { index: 1, term: 1 };
  const isAnew = (given = {}) => new RaftState(raftConfig(log, { id: 1, ...given })).isAnew;
  deepEqual([isAnew(), isAnew({ floor })], [false, true]);
  log.store({ hardState: undefined, entries: [entryOf(1, 1)] });
  equal(isAnew({ floor }), false);
});
