import { deepEqual, equal } from "node:assert/strict";
import {
  addedPoints,
  failurePointText,
  findAvoidablePoints,
  findFailurePoints,
  type GroupVoter,
  spareCountOf,
} from "../../../sharding/placement/failure_points.ts";

/** Each letter is a node and its zone. A capital letter is a witness, and `_` has no zone. */
function votersOf(letters: string, down: readonly number[] = []): GroupVoter[] {
  return [...letters].map((letter, at) => ({
    name: `n${at + 1}`,
    zone: letter === "_" ? "" : letter.toLowerCase(),
    isWitness: /[A-Z]/.test(letter),
    isUp: !down.includes(at + 1),
  }));
}

const cases: readonly [string, number[], spare: number, points: string, avoidable: string][] = [
  ["_", [], 0, "n1", ""],
  ["__", [], 0, "n1 n2", ""],
  ["___", [], 1, "", ""],
  ["___", [3], 0, "n1 n2", ""],
  ["___", [2, 3], -1, "", ""],
  ["aaa", [], 1, "a", ""],
  ["aabb", [], 1, "a b", ""],
  ["abc", [], 1, "", ""],
  ["abc", [1], 0, "b c n2 n3", ""],
  ["aabc", [], 1, "a", "a"],
  ["aab_", [], 1, "a", "a"],
  ["aabbc", [5], 1, "a b", ""],
  ["abC", [], 1, "", ""],
  ["aBC", [], 0, "a n1", "a n1"],
];

Deno.test("failure points count majorities, data and the nodes that are down", () => {
  for (const [letters, down, ...expected] of cases) {
    const voters = votersOf(letters, down);
    const found = [findFailurePoints([{ voters }]), findAvoidablePoints([{ voters }], voters)]
      .map((points) => points.map(({ name }) => name).join(" "));
    deepEqual([spareCountOf({ voters }), ...found], expected, `${letters} without ${down}`);
  }
});

Deno.test("a failure point names every group that it would stop", () => {
  const voters = votersOf("aabc");
  const groups = [{ voters }, { shard: 4, voters: voters.slice(0, 1) }, { shard: 7, voters }];
  const points = findAvoidablePoints(groups, voters);
  deepEqual(points.map(failurePointText), [
    "losing zone a would stop the meta group and shards 4, 7",
    "losing node n1 would stop shard 4",
  ]);
  const many = { ...points[1], shards: Array.from({ length: 9 }, (_, at) => at + 1) };
  equal(failurePointText(many), "losing node n1 would stop 9 shards");
});

Deno.test("voters that stand in for a lost node are no lasting failure point", () => {
  const all = votersOf("aabc");
  const voters = all.slice(0, 3);
  const groups = [{ voters }, { shard: 1, voters }, { shard: 2, voters: all }];
  const textsWith = (isUp: boolean) =>
    findAvoidablePoints(groups, all.map((node) => ({ ...node, alive: isUp || node.zone !== "c" })))
      .map(failurePointText);
  deepEqual(textsWith(true), ["losing zone a would stop the meta group and shards 1, 2"]);
  deepEqual(textsWith(false), ["losing zone a would stop shard 2"]);
});

Deno.test("addedPoints() finds new points, and known ones that stop more", () => {
  const point = { kind: "zone", name: "a", metaGroup: false, shards: [1, 2] } as const;
  for (const change of [{ kind: "node" }, { metaGroup: true }, { shards: [3] }] as const) {
    equal(addedPoints([point], [{ ...point, ...change }]).length, 1);
  }
  deepEqual(addedPoints([point], [{ ...point, shards: [2] }]), []);
});
