import { deepEqual, equal } from "node:assert/strict";
import type { GroupState } from "../../../consensus/group/state.ts";
import { GroupSuccession } from "../../../consensus/group/succession.ts";
import type { VoteResponse } from "../../../consensus/raft/message.ts";

/** A member in term 5, whose machine has a note or none. */
function member(note?: number) {
  const node = { term: 5 };
  const group = { node, machine: { handoverNote: () => note } };
  return { node, succession: new GroupSuccession(group as unknown as GroupState<unknown>) };
}

function vote(term: number, handoverNote?: number): VoteResponse {
  const plain = { kind: "voteResponse", from: 1, to: 2, term, isGranted: true } as const;
  return handoverNote === undefined ? plain : { ...plain, handoverNote };
}

Deno.test("GroupSuccession adds its note only to a vote in the term after its leadership", () => {
  const { succession } = member(77);
  deepEqual(succession.withNote(vote(6)), vote(6));
  succession.steppedDown(5);
  deepEqual(succession.withNote(vote(6)), vote(6, 77));
  deepEqual(succession.withNote(vote(7)), vote(7));
  const preVote = { ...vote(6), kind: "preVoteResponse" } as const;
  deepEqual(succession.withNote(preVote), preVote);
});

Deno.test("GroupSuccession inherits a note for the term of its vote only", () => {
  const { node, succession } = member();
  succession.takeNote(vote(4, 66));
  equal(succession.inheritedNote, undefined);
  succession.takeNote(vote(5, 77));
  succession.takeNote(vote(5));
  equal(succession.inheritedNote, 77);
  node.term = 6;
  equal(succession.inheritedNote, undefined);
});

Deno.test("GroupSuccession passes on the inherited note if its leadership has used nothing", () => {
  const { node, succession } = member();
  succession.takeNote(vote(5, 77));
  node.term = 6;
  succession.steppedDown(5);
  deepEqual(succession.withNote(vote(6)), vote(6, 77));
  succession.steppedDown(8);
  deepEqual(succession.withNote(vote(9)), vote(9));
});
