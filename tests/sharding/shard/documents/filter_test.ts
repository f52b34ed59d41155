import { equal } from "node:assert/strict";
import { Filter } from "../../../../sharding/shard/documents/filter.ts";
import { parseCondition } from "../../../../sharding/shard/documents/language.ts";

Deno.test("Filter.mayTakeJson() rejects by the bytes only what cannot match", () => {
  const cases = [
    ["a=x", '{"a":"y","b":"x"}', false],
    ["a>=47", '{"a":46.9}', false],
    ["a", '{"a":null,"b":"a"}', false],
    ["a=true", '{"a":false}', false],
    ["a>=47", '{"a"\n: 4.7E+1}', true],
    ["a=x", '{"b":{"a":1},"a":"x"}', true],
    ["a=x", '{"\\u0061":"x"}', true],
    ["a=x", '{"a":["y","x"]}', true],
    ["a!=x", "{}", true],
  ] as const;
  for (const [condition, json, may] of cases) {
    equal(new Filter([parseCondition(condition)]).mayTakeJson(json), may, `${condition} ${json}`);
  }
});

Deno.test("Filter.takesValue() reads a field once, however many conditions it has", () => {
  let readCount = 0;
  const object = {
    get a() {
      readCount++;
      return [1, 5];
    },
  };
  const takes = (...conditions: string[]) =>
    new Filter(conditions.map(parseCondition)).takesValue({ json: "", object }, "");
  equal(takes("a>4", "!b", "a<2", '"a"!=3'), true);
  equal(readCount, 1);
  equal(takes("a>4", "a!=1"), false);
});

Deno.test("Filter.mayTakeJson() does not search for a name with a quote", () => {
  const filter = new Filter([parseCondition(String.raw`"\",\"\",\""=1`)]);
  equal(filter.mayTakeJson('{"a":["","","",""]}'), true);
});
