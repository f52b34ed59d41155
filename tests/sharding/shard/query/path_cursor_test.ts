import { deepEqual, ok } from "node:assert/strict";
import { decodeFieldValue, partsOf } from "../../../../sharding/shard/indexes/entries.ts";
import { Filter } from "../../../../sharding/shard/documents/filter.ts";
import { indexPath } from "../../../../sharding/shard/query/path.ts";
import { PathCursor } from "../../../../sharding/shard/query/path_cursor.ts";
import { compareRanks, rankOf } from "../../../../sharding/shard/query/ranking.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { askedOf, IndexedTree, indexOf } from "./indexed_tree.ts";

const random = new SeededRandom(1);
const index = indexOf("a,b");
const values = [null, null, 1, 1, 1, 1, "a", "a\0\x01\x02", "é", true, false, -1e300];
const draw = () => random.below(4) === 0 ? random.below(99) / 7 - 5 : values[random.below(12)];
const tree = new IndexedTree(Array.from({ length: 1_500 }, () => ({ a: draw(), b: draw() })), [
  index,
]);

for (
  const text of ["by a,b", "by -a,b", "by a,-b", "by -a,-b", "a:1,a by -a,-b", "a=1 b<9 by -b"]
) {
  Deno.test(`PathCursor walks ${text} from any entry on, and reads no large group of ties ahead`, () => {
    const asked = askedOf(text);
    const { where, order } = asked.query;
    const path = indexPath(index, asked);
    const walk = (from: readonly string[], countMax: number) => {
      const cursor = new PathCursor({ store: tree, path, version: 1, odd: undefined, from });
      const all: string[][] = [];
      for (; (cursor.isValid || cursor.isPaused) && all.length < countMax; cursor.next()) {
        if (cursor.isValid) all.push(partsOf(cursor.key, path.head));
      }
      cursor.close();
      return all;
    };
    const filter = new Filter(where);
    const wanted = tree.entries.filter(({ key, document }) => filter.takesValue(document, key))
      .map(({ key, document }) => rankOf(order, key, document))
      .sort((left, right) => compareRanks({ order, isReverse: false }, left, right));
    const all = walk([], Infinity);
    const valuesIn = (parts: string[]) => path.given.map((place) => decodeFieldValue(parts[place]));
    deepEqual(all.map((parts) => ({ key: parts[2].slice(1), values: valuesIn(parts) })), wanted);
    for (let at = 0; at < all.length; at += 61) {
      tree.readCount = 0;
      deepEqual(walk(all[at], 3), all.slice(at + 1, at + 4));
      ok(tree.readCount < 200, `${tree.readCount} entries for three`);
    }
  });
}
