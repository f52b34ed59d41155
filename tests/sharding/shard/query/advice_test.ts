import { equal } from "node:assert/strict";
import { prefixRange } from "../../../../sharding/shard/model/key_codec.ts";
import { helpfulIndex } from "../../../../sharding/shard/query/advice.ts";
import { emptyCatalog } from "../../../../storage/mod.ts";
import { askedOf, indexOf } from "./indexed_tree.ts";

const catalog = { ...emptyCatalog, indexes: [indexOf("y,x,z")] };
const cases: readonly (readonly [prefix: string, query: string, wanted: string | undefined])[] = [
  ["c/a", "d>1 e<1 b:1,2 a=1", "0 kc/ a,b,d"],
  ["c/a/", "a=1 d>1 by -b,a", "0 kc/a/ a,b"],
  ["c", "a=1 b=1 c=1 !d e=1", "0 k a,b,c,d"],
  ["c/", "/2=a /4=b", "0 kc/ /4"],
  ["c/", "a b!=1 /2>a", undefined],
  ["c/a/", "x=1 y=1", "1 kc/ y,x,z"],
  ["c/", "x=1", "0 kc/ x"],
  ["d/", "y=1", "0 kd/ y"],
];
for (const [prefix, text, wanted] of cases) {
  Deno.test(`helpfulIndex() for ${text} under ${prefix}`, () => {
    const index = helpfulIndex(askedOf(text).query, { range: prefixRange(prefix), catalog });
    equal(index && `${index.version} ${index.prefix} ${index.fields}`, wanted);
  });
}
