import { deepEqual, ok } from "node:assert/strict";
import { prefixRange } from "../../../../sharding/shard/model/key_codec.ts";
import { Filter } from "../../../../sharding/shard/documents/filter.ts";
import { isInSpans, keySpansOf } from "../../../../sharding/shard/query/key_spans.ts";
import { parseCondition } from "../../../../sharding/shard/documents/language.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";

const cases: readonly (readonly [prefix: string, where: string, spans: string])[] = [
  ["e/", "/2>=26-11", "e/26-11..e0"],
  ["e/", "/2<26-11", "e/..e/26-11 e/26/..e/260"],
  ["e/", "/2>=26-09 /2<26-11", "e/26-09..e/26-11 e/26/..e/260"],
  ["e/", "/2:b,a /3^=x", "e/a/x..e/a/y e/b/x..e/b/y"],
  ["", "/1=e /2=a", "e/a..e/a\0 e/a/..e/a0"],
  ["e/", "/1=f", ""],
  ["e/", "/3=a /2!=a a=1", "e/..e0"],
  ["e", "/2=a", "e..f"],
];
for (const [prefix, where, wanted] of cases) {
  Deno.test(`keySpansOf() narrows '${prefix}' by ${where}`, () => {
    const spans = keySpansOf(prefixRange(prefix), where.split(" ").map(parseCondition));
    deepEqual(
      spans.map(({ start, end }) => `${start.slice(1)}..${end.slice(1)}`).join(" "),
      wanted,
    );
  });
}

Deno.test("keySpansOf() has every match of the range once, and no key outside it", () => {
  const random = new SeededRandom(1);
  const pick = (items: readonly string[]) => items[random.below(items.length)];
  const text = (lengthMax: number) =>
    Array.from({ length: random.below(lengthMax + 1) }, () => pick([..."aa//-0\xff"])).join("");
  const keys = Array.from({ length: 200 }, () => text(6));
  for (let count = 0; count < 500; count++) {
    const { start = "", end } = count % 2 ? prefixRange(text(2)) : { start: text(2), end: text(3) };
    const where = Array.from({ length: 1 + random.below(3) }, () => ({
      ...parseCondition(
        `/${1 + random.below(3)}${pick(["=", "=", "!=", "<", "<=", ">", ">=", "^="])}`,
      ),
      operands: [text(2)],
    }));
    const spans = keySpansOf({ start, end }, where);
    const filter = new Filter(where);
    for (const key of keys) {
      const { length } = spans.filter((span) => span.start <= `k${key}` && `k${key}` < span.end);
      const most = Number(start <= key && (end === undefined || key < end));
      const isRight = filter.takesKey(key) ? length === most : length <= most;
      if (!isRight) ok(false, JSON.stringify({ start, end, where, key }));
    }
  }
});

Deno.test("isInSpans() finds a key among many spans by looking at a few", () => {
  let lookCount = 0;
  const spans = Array.from({ length: 4_096 }, (_, at) => ({
    start: `${10_000 + at}a`,
    get end() {
      lookCount++;
      return `${10_000 + at}c`;
    },
  }));
  const keys = ["10000", "10000a", "12345b", "12345c", "14095b", "14095c"];
  deepEqual(keys.map((key) => isInSpans(spans, key)), [false, true, true, false, true, false]);
  ok(lookCount <= 13 * keys.length);
});
