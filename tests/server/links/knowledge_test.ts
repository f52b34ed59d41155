import { deepStrictEqual as same } from "node:assert/strict";
import { everywhere, seenOf, united, within } from "../../../server/links/knowledge.ts";

const known = (start: string, end: string | undefined, ...seen: [number, number][]) => ({
  start,
  end,
  seen: new Map(seen),
});

Deno.test("seenOf() knows the start of a range, and not its end", () => {
  const knowledge = everywhere([{ start: "d" }, { end: "b" }], new Map([[1, 5]]));
  same(["", "b", "d", "z"].map((key) => seenOf(knowledge, key).size), [1, 0, 1, 1]);
});

Deno.test("united() takes the higher version in each piece, and joins equal neighbours", () => {
  const left = [known("a", "c", [1, 5], [2, 1])];
  const both = united(left, [known("b", undefined, [1, 3], [2, 2])]);
  same(both, [
    known("a", "b", [1, 5], [2, 1]),
    known("b", "c", [1, 5], [2, 2]),
    known("c", undefined, [1, 3], [2, 2]),
  ]);
  const all = [known("", undefined, [1, 5], [2, 2])];
  same(united(both, all), all);
});

Deno.test("within() leaves nothing of other keys", () => {
  const cut = within([known("b", undefined, [1, 5])], [{ start: "a", end: "c" }, { start: "e" }]);
  same(cut, [known("b", "c", [1, 5]), known("e", undefined, [1, 5])]);
});
