import { deepEqual, ok } from "node:assert/strict";
import { chooseVoters, type VoterCandidate } from "../../../sharding/placement/voters.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";

interface Given {
  readonly voters?: readonly number[];
  readonly down?: readonly number[];
  readonly voterCountMin?: number;
}

/** Each letter is a node and its zone. A capital letter is a witness, and `_` has no zone. */
function choose(letters: string, { voters, down = [], voterCountMin = 3 }: Given = {}) {
  const candidates = [...letters].map((letter, at): VoterCandidate => ({
    nodeId: at + 1,
    zone: letter === "_" ? "" : letter.toLowerCase(),
    isWitness: /[A-Z]/.test(letter),
    isVoter: voters?.includes(at + 1) ?? true,
    isAvailable: !down.includes(at + 1),
  })).sort((left, right) => Number(right.isVoter) - Number(left.isVoter));
  return chooseVoters({ candidates, voterCountMin });
}

Deno.test("chooseVoters() lets all vote unless fewer survive the loss of every zone", () => {
  const layouts = [
    "",
    "a",
    "____",
    "aaaa",
    "aab",
    "aabb",
    "abc",
    "abcd",
    "aabbcc",
    "aabbC",
    "aaBC",
  ];
  for (const letters of [...layouts, "AAabc"]) {
    deepEqual([choose(letters), choose(letters, { down: [1] })], [undefined, undefined], letters);
  }
});

Deno.test("chooseVoters() gives the largest zone one vote less than the others have", () => {
  deepEqual(choose("aabc"), [1, 3, 4]);
  deepEqual(choose("aaabc"), [1, 4, 5]);
  deepEqual(choose("aaabbc"), [1, 2, 4, 5, 6]);
  deepEqual(choose("aabC"), [1, 3, 4]);
  deepEqual(choose("aab_"), [1, 3, 4]);
  deepEqual(choose("aAbc"), [2, 3, 4], "a witness is never a reserve");
  deepEqual(choose("aabc", { voters: [2, 3, 4] }), [2, 3, 4]);
});

Deno.test("chooseVoters() keeps the tolerance of five replicas", () => {
  deepEqual(choose("aaabc", { voterCountMin: 5 }), undefined);
  deepEqual(choose("aaabbc", { voterCountMin: 5 }), [1, 2, 4, 5, 6]);
});

Deno.test("chooseVoters() replaces unavailable voters as far as there are reserves", () => {
  const voters = [1, 3, 4];
  deepEqual(choose("aabc", { voters, down: [1] }), [2, 3, 4]);
  deepEqual(choose("aabc", { voters, down: [4] }), [1, 2, 3]);
  deepEqual(choose("aabc", { voters, down: [1, 2] }), voters);
  deepEqual(choose("aabc", { voters: [1, 2, 3], down: [4] }), [1, 2, 3]);
  deepEqual(choose("aaabc", { voters: [1, 4, 5], down: [5] }), [1, 2, 3, 4]);
});

Deno.test("chooseVoters() is a fixed point, and adds no unavailable node", () => {
  const random = new SeededRandom(1);
  for (let count = 0; count < 2_000; count++) {
    const ids = Array.from({ length: 3 + random.below(7) }, (_, at) => at + 1);
    const letters = ids.map(() => "aaaabbc_C"[random.below(9)]).join("");
    const voters = ids.filter(() => random.below(4) > 0);
    const given = { down: ids.filter(() => random.below(5) === 0), voterCountMin: 3 + count % 3 };
    const chosen = choose(letters, { ...given, voters });
    if (chosen === undefined) continue;
    const about = JSON.stringify({ letters, voters, ...given });
    deepEqual(choose(letters, { ...given, voters: chosen }), chosen, about);
    ok(chosen.every((id) => voters.includes(id) || !given.down.includes(id)), about);
  }
});
