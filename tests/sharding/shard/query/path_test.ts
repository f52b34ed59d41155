import { deepEqual } from "node:assert/strict";
import { indexPath } from "../../../../sharding/shard/query/path.ts";
import { askedOf, indexOf } from "./indexed_tree.ts";

/** With an index over a,b: spans, conditions that narrow them, and fields in order, of which the key is the third. */
const cases: readonly (readonly [query: string, arrayFields: number, wanted: number[]])[] = [
  ["a=1 b=2", 0, [1, 2, 3]],
  ["a=1 b=2 /2:x,y", 0, [4, 2, 3]],
  ["a=1", 0, [1, 1, 0]],
  ["b=1", 0, [1, 0, 0]],
  ["a a!=1", 0, [1, 0, 0]],
  ["!a by -b", 0, [1, 1, 3]],
  ["a:1,2,2 b>1 b<5", 0, [2, 3, 0]],
  ["a>1 b=2 by a,b", 0, [1, 1, 3]],
  ["a>2 a<1", 0, [0, 2, 0]],
  ["a>2 a<1", 1, [1, 1, 0]],
  ["a>=1 a<=1 by b,a", 0, [1, 2, 3]],
  ["by a", 0, [1, 0, 1]],
  ["by -a,b,c", 3, [1, 0, 2]],
  ["by b", 0, [1, 0, 0]],
  ["a>1 by a", 1, [1, 1, 0]],
  ["a=1 by b", 1, [1, 1, 3]],
];
for (const [query, arrayFields, wanted] of cases) {
  Deno.test(`indexPath() serves ${query}${arrayFields > 0 ? " with arrays" : ""}`, () => {
    const { spans, met, orderedCount } = indexPath(indexOf("a,b", { arrayFields }), askedOf(query));
    deepEqual([spans.length, met.length, orderedCount], wanted);
  });
}
