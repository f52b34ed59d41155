import { deepEqual, equal, ok, throws } from "node:assert/strict";
import {
  dataVotersOf,
  decodeMembership,
  encodeMembership,
  finalMembership,
  initialMembership,
  isJoint,
  isLoneVoter,
  isSameMembership,
  isVoter,
  isWitness,
  majorityValue,
  membersOf,
  nextMembership,
  quorumValue,
  refusalOf,
  voteOutcome,
} from "../../../consensus/raft/membership.ts";
import type { Membership } from "../../../consensus/raft/types.ts";
import { MalformedBytesError } from "../../../storage/env/mod.ts";
import { membership } from "./raft_fixture.ts";

Deno.test("initialMembership() sorts members and drops duplicates", () => {
  const found = initialMembership({ voters: [3, 1, 3, 2], learners: [9, 8], witnesses: [2] });
  deepEqual(found, { voters: [1, 2, 3], votersOutgoing: [], learners: [8, 9], witnesses: [2] });
});

Deno.test("nextMembership() is joint if voters change", () => {
  const current = membership([1, 2, 3], { learners: [4], witnesses: [3] });
  const target = { voters: [1, 4, 5], learners: [2], witnesses: [5] };
  const joint = nextMembership(current, target);
  ok(isJoint(joint));
  deepEqual(joint, {
    voters: [1, 4, 5],
    votersOutgoing: [1, 2, 3],
    learners: [2],
    witnesses: [3, 5],
  });
  deepEqual(membersOf(joint), [1, 2, 3, 4, 5]);
  deepEqual(dataVotersOf(joint), [1, 2, 4]);
  deepEqual(finalMembership(joint), initialMembership(target));
});

Deno.test("nextMembership() takes one step if only learners change", () => {
  const next = nextMembership(membership([1, 2, 3]), {
    voters: [1, 2, 3],
    learners: [4],
    witnesses: [],
  });
  ok(!isJoint(next));
  deepEqual(next.learners, [4]);
});

const refusals = [
  { name: "nobody", target: { voters: [], learners: [], witnesses: [] } },
  { name: "a voter that learns", target: { voters: [1, 2], learners: [2], witnesses: [] } },
  { name: "a witness without a vote", target: { voters: [1], learners: [], witnesses: [2] } },
  { name: "witnesses alone", target: { voters: [3], learners: [], witnesses: [3] } },
  { name: "data from a witness", target: { voters: [1, 2, 3], learners: [], witnesses: [] } },
  { name: "a witness with data", target: { voters: [1, 2, 3], learners: [], witnesses: [2, 3] } },
];

for (const { name, target } of refusals) {
  Deno.test(`refusalOf() does not allow ${name}`, () => {
    ok(refusalOf(membership([1, 2, 3], { witnesses: [3] }), target) !== undefined);
  });
}

Deno.test("refusalOf() allows a valid target", () => {
  const current = membership([1, 2, 3], { witnesses: [3] });
  equal(refusalOf(current, { voters: [1, 2, 4], learners: [5], witnesses: [4] }), undefined);
});

Deno.test("a membership tells voters of both halves, witnesses, and a lone voter", () => {
  const joint = nextMembership(membership([1]), { voters: [2, 3], learners: [], witnesses: [3] });
  ok(isVoter(joint, 1) && isVoter(joint, 2) && !isVoter(joint, 4));
  ok(isWitness(joint, 3) && !isWitness(joint, 1));
  ok(!isLoneVoter(joint, 1) && isLoneVoter(membership([1], { learners: [2] }), 1));
  ok(isSameMembership(joint, { ...joint }) && !isSameMembership(joint, finalMembership(joint)));
});

const majorities = [
  { name: "of nobody is everything", values: [], want: Infinity },
  { name: "of one is its own", values: [7], want: 7 },
  { name: "of two is the smaller", values: [7, 3], want: 3 },
  { name: "of three is the middle one, in any order", values: [12, 0, 7], want: 7 },
  { name: "of four needs three", values: [4, 3, 2, 1], want: 2 },
  { name: "of five needs three", values: [9, 1, 8, 2, 5], want: 5 },
];

for (const { name, values, want } of majorities) {
  Deno.test(`majorityValue() ${name}`, () => {
    const voters = values.map((_, at) => at + 1);
    equal(majorityValue(voters, (id) => values[id - 1]), want);
  });
}

const joint: Membership = {
  voters: [1, 4, 5],
  votersOutgoing: [1, 2, 3],
  learners: [6, 7],
  witnesses: [],
};

Deno.test("quorumValue() needs both halves, and neither learners nor strangers count", () => {
  const has = new Map<number, number>();
  const value = () => quorumValue(joint, (id) => has.get(id) ?? 0);
  for (const id of [6, 7, 8, 9]) has.set(id, 10);
  equal(value(), 0);
  has.set(1, 10).set(4, 10);
  equal(value(), 0, "the old half has one of three");
  has.set(2, 8);
  equal(value(), 8);
});

Deno.test("voteOutcome() needs both halves, and neither learners nor strangers count", () => {
  const votes = new Map([[1, true], [4, true], [6, true], [7, true], [8, true]]);
  equal(voteOutcome(joint, votes), "open");
  votes.set(2, true);
  equal(voteOutcome(joint, votes), "won");
  equal(voteOutcome(joint, new Map([[1, true], [2, true], [3, true]])), "open");
  equal(voteOutcome(joint, new Map([[2, false], [3, false], [1, true], [4, true]])), "lost");
});

Deno.test("voteOutcome() of an even number needs more than a half", () => {
  const four: Membership = { ...joint, voters: [1, 2, 3, 4], votersOutgoing: [] };
  equal(voteOutcome(four, new Map([[1, true], [2, true]])), "open");
  equal(voteOutcome(four, new Map([[1, true], [2, true], [3, false], [4, false]])), "lost");
});

const changing = {
  voters: [1, 4, 300],
  votersOutgoing: [1, 2, 3],
  learners: [70_000],
  witnesses: [3],
};

Deno.test("decodeMembership() reads what encodeMembership() wrote", () => {
  deepEqual(decodeMembership(encodeMembership(changing)), changing);
});

Deno.test("encodeMembership() writes the bytes of version 1", () => {
  const bytes = encodeMembership({
    voters: [1, 2],
    votersOutgoing: [],
    learners: [3],
    witnesses: [],
  });
  deepEqual([...bytes], [1, 2, 1, 2, 0, 1, 3, 0]);
});

Deno.test("decodeMembership() refuses every other length, and members out of order", () => {
  const bytes = encodeMembership(changing);
  for (let length = 0; length < bytes.length; length++) {
    throws(() => decodeMembership(bytes.subarray(0, length)), MalformedBytesError);
  }
  throws(() => decodeMembership(new Uint8Array([...bytes, 0])), MalformedBytesError);
  throws(() => decodeMembership(new Uint8Array([2, 0, 0, 0, 0])), MalformedBytesError);
  throws(() => decodeMembership(new Uint8Array([1, 2, 2, 2, 0, 0, 0])), MalformedBytesError);
  throws(() => decodeMembership(new Uint8Array([1, 1, 0, 0, 0, 0])), MalformedBytesError);
  equal(decodeMembership(new Uint8Array([1, 0, 0, 0, 0])).voters.length, 0);
});
