import { equal, ok, throws } from "node:assert/strict";
import { RaftState } from "../../../consensus/raft/raft_state.ts";
import {
  becomeCandidate,
  becomeFollower,
  becomeLeader,
  becomePreCandidate,
} from "../../../consensus/raft/roles.ts";
import { membership, MemoryLog, raftConfig } from "./raft_fixture.ts";
import { expectedInvariant } from "../../support/invariants.ts";

function core(): RaftState {
  return new RaftState(raftConfig(new MemoryLog(membership([1, 2, 3])), { id: 1 }));
}

Deno.test("becomePreCandidate() changes neither term nor vote", () => {
  const state = core();
  becomePreCandidate(state, "election time-out");
  equal(state.term, 0);
  equal(state.vote, 0);
});

Deno.test("becomeCandidate() begins a term with the own vote", () => {
  const state = core();
  becomeCandidate(state, "election time-out");
  equal(state.term, 1);
  equal(state.vote, 1);
});

Deno.test("becomeLeader() appends the entry that opens the term", () => {
  const state = core();
  throws(() => becomeLeader(state), expectedInvariant(), "only a candidate may");
  becomeCandidate(state, "election time-out");
  becomeLeader(state);
  equal(state.log.lastIndex, 1);
  equal(state.log.lastTerm, 1);
  equal(state.leader?.startIndex, 1);
});

Deno.test("becomeFollower() forgets the vote with the term, and never goes back", () => {
  const state = core();
  becomeCandidate(state, "election time-out");
  becomeFollower(state, { term: 1, leaderId: 2, why: "follows 2" });
  equal(state.vote, 1, "the vote of a term is for the whole of it");
  becomeFollower(state, { term: 2, leaderId: undefined, why: "higher term" });
  equal(state.vote, 0);
  throws(() => becomeFollower(state, { term: 1, leaderId: 2, why: "" }), expectedInvariant());
});

Deno.test("becomeFollower() tells readers that their leader is gone", () => {
  const state = core();
  becomeCandidate(state, "election time-out");
  becomeLeader(state);
  state.leader?.waitingReads.push(1);
  state.leader?.freshReads.push(2);
  state.leader?.roundReads.push({ round: 1, index: 1, contexts: [3, 4] });
  becomeFollower(state, { term: 1, leaderId: undefined, why: "asked to" });
  equal(state.reads.length, 4);
  ok(state.reads.every(({ index }) => index === undefined));
});
