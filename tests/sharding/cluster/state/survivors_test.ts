import { deepEqual, equal } from "node:assert/strict";
import type { EntryId, Membership } from "../../../../consensus/mod.ts";
import {
  canGoOn,
  heirsOf,
  membershipOf,
  type Survivor,
} from "../../../../sharding/cluster/state/survivors.ts";

function group(voters: number[], more: Partial<Membership> = {}): Membership {
  return { voters, votersOutgoing: [], learners: [], witnesses: [], ...more };
}

/** Returns a copy. @param log Entries as `term:index`: the committed one, then the last one of each term. */
function copy(nodeId: number, log: string, more: Partial<Survivor> = {}): Survivor {
  const [committed, ...tail] = log.split(" ").map((text) => {
    const [term, index] = text.split(":").map(Number);
    return { term, index };
  });
  const data = { isWhole: true, lastVersion: 1 };
  const rest = { groupId: 2, term: 9, baseIndex: 0, membership: group([1, 2, 3]), isStored: true };
  return { ...rest, nodeId, committed, tail, data, ...more };
}

const witness = { data: undefined };
const part = { data: { isWhole: false, lastVersion: 1 } };
const floor = { term: 2, index: 7 };
const joint = { membership: group([1, 2, 3], { votersOutgoing: [1, 4, 5] }) };

const groups: [string, Survivor[], boolean, EntryId?][] = [
  ["two of three", [copy(1, "1:5"), copy(2, "1:3")], true],
  ["one of three", [copy(1, "1:5")], false],
  ["one of two", [copy(1, "1:5", { membership: group([1, 2]) })], false],
  ["a voter and a learner", [copy(1, "1:5"), copy(4, "1:5")], false],
  ["two witnesses", [copy(1, "1:5", witness), copy(2, "1:5", witness)], false],
  ["one half of a joint membership", [copy(1, "1:5", joint), copy(2, "1:5", joint)], false],
  ["voters of which only a learner knows the last change", [
    copy(1, "1:5", joint),
    copy(2, "1:5", joint),
    copy(6, "1:6"),
  ], false],
  ["a voter whose old majority has a longer log", [copy(1, "1:5"), copy(2, "1:6", joint)], false],
  ["a majority behind its floor", [copy(1, "1:5"), copy(2, "1:5")], false, floor],
];
for (const [about, survivors, expected, floor] of groups) {
  Deno.test(`canGoOn() is ${expected} for ${about}`, () =>
    equal(canGoOn(survivors, floor), expected));
}

const choices: [string, Survivor[], number[] | string, EntryId?][] = [
  ["the longer log", [copy(1, "1:5"), copy(2, "1:3 1:6")], [2]],
  ["the later term", [copy(1, "1:3 1:9"), copy(2, "1:3 2:4")], [2]],
  ["a commit before a later term", [copy(1, "1:3 2:4"), copy(2, "1:4")], [2]],
  ["a later term that has the commit", [copy(1, "1:3 1:4 2:5"), copy(2, "1:4")], [1]],
  ["a copy before a witness", [copy(1, "1:5", witness), copy(2, "1:5")], [2]],
  ["a witness that is ahead", [copy(1, "1:5"), copy(2, "1:3"), copy(3, "1:9", witness)], [1, 3]],
  ["a witness out of reach", [
    copy(1, "1:5"),
    copy(3, "1:9", { ...witness, baseIndex: 6 }),
  ], "witness_ahead"],
  ["a log that will make a target whole", [copy(1, "1:5"), copy(2, "1:3 1:6", part)], [2]],
  ["nobody", [], "no_copy"],
  ["a witness alone", [copy(1, "1:5", witness)], "no_copy"],
  ["an empty replica", [copy(1, "0:0")], "no_copy"],
  ["a replica behind its floor", [copy(1, "2:6")], "no_copy", floor],
  ["a part of a target", [copy(1, "1:5", part)], "no_copy"],
];
for (const [about, survivors, expected, floor] of choices) {
  Deno.test(`heirsOf() judges ${about}`, () => {
    const heirs = heirsOf(survivors, floor);
    deepEqual(typeof heirs === "string" ? heirs : membershipOf(heirs).voters, expected);
  });
}
