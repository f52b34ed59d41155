import { deepStrictEqual as same, equal } from "node:assert/strict";
import { envelopeOf, meet, sites } from "./fixture.ts";

const merging = () => sites({ kind: "merge" });

/** Each row: the value that both have, the earlier write, the later one, what is shown, and which has lost. */
const rows: Record<string, [string | undefined, string, string, string, number?]> = {
  "takes each change": ['{"a":1,"b":1}', '{"a":2,"b":1}', '{"a":1,"b":2}', '{"a":2,"b":2}'],
  "lists the earlier change of a field": [
    '{"a":1}',
    '{"a":2,"b":1}',
    '{"a":3}',
    '{"a":3,"b":1}',
    0,
  ],
  "has no loser for the same change": [
    '{"a":1}',
    '{"a":"A"}',
    '{"a":"\\u0041"}',
    '{"a":"\\u0041"}',
  ],
  "removes a field": ['{"a":1,"b":1}', '{"b":1}', '{"a":1,"b":2}', '{"b":2}'],
  "keeps a changed field that was removed": ['{"a":1}', '{"a":2}', "{}", '{"a":2}'],
  "goes into objects": [
    '{"a":{"x":1}}',
    '{"a":{"x":2}}',
    '{"a":{"x":1,"y":1}}',
    '{"a":{"x":2,"y":1}}',
  ],
  "keeps all of a changed object": [
    '{"a":{"x":1,"y":1}}',
    '{"a":{"x":2,"y":1}}',
    "{}",
    '{"a":{"x":2,"y":1}}',
  ],
  "lists an object that lost to a number": [
    '{"a":{"x":1}}',
    '{"a":{"x":2}}',
    '{"a":5}',
    '{"a":5}',
    0,
  ],
  "adds and removes members": ['["a",1]', '["a",2]', '[1,"b"]', '["b",2]'],
  "keeps a new order": [
    '{"a":[1,2],"b":1}',
    '{"a":[2,1],"b":1}',
    '{"a":[1,2],"b":2}',
    '{"a":[2,1],"b":2}',
  ],
  "takes other arrays whole": ['{"a":[1,1]}', '{"a":[1,1,2]}', '{"a":[{}]}', '{"a":[{}]}', 0],
  "joins two new sets": [undefined, '["a"]', '["b"]', '["b","a"]'],
  "keeps digits": [
    "{}",
    '{"a":12345678901234567890.10}',
    '{"b":1E+400}',
    '{"b":1E+400,"a":12345678901234567890.10}',
  ],
  "knows no special name": [
    "{}",
    '{"__proto__":{"a":1}}',
    '{"2":1,"1":1}',
    '{"2":1,"1":1,"__proto__":{"a":1}}',
  ],
  "leaves a set and an object apart": [undefined, "[1]", '{"a":1}', '{"a":1}', 0],
  "leaves other values to the last": ['{"a":1}', '{"a":2}', "true", "true", 0],
};
for (const [name, [base, earlier, later, shown, loser]] of Object.entries(rows)) {
  Deno.test(`mergeOf() ${name}`, () => {
    const [east, west] = merging();
    if (base !== undefined) east.put(base);
    meet(east, west);
    east.put(earlier);
    west.put(later);
    meet(east, west);
    const lost = loser === undefined ? [] : [earlier];
    for (const site of [east, west]) same([site.text, site.lost], [shown, lost]);
  });
}

Deno.test("mergeOf() shows one write byte for byte, also over a conflict", () => {
  const [east, west] = merging();
  east.put('{"a":1,"b":1}');
  west.put('{"a":2}');
  meet(east, west);
  east.put('{ "c" : 1.0 }\n');
  meet(east, west);
  same([west.text, west.lost], ['{ "c" : 1.0 }\n', ['{"a":1,"b":1}']]);
});

Deno.test("mergeOf() shows the last write if both together are too large", () => {
  const [east, west] = merging();
  const [first, second] = ["a", "b"].map((name) => JSON.stringify({ [name]: "x".repeat(40_000) }));
  east.put(first);
  west.put(second);
  meet(east, west);
  same([east.text, east.lost], [second, [first]]);
});

Deno.test("mergeOf() goes by the time of a field, not by that of its write", () => {
  const [east, west] = merging();
  east.put('{"a":1}');
  west.put('{"a":2}');
  east.put('{"a":1,"b":1}');
  meet(east, west);
  same([east.text, east.lost], ['{"a":2,"b":1}', ['{"a":1,"b":1}']]);
});

Deno.test("mergeOf() lists a field that had lost, also if it comes back in a later write", () => {
  const [east, west] = merging();
  east.put('{"a":1}');
  west.put('{"a":2}');
  west.hear(east);
  west.put('{"a":2,"b":1}');
  east.put('{"a":1,"c":1}');
  meet(east, west);
  same([JSON.parse(east.text ?? ""), east.lost], [{ a: 2, b: 1, c: 1 }, ['{"a":1,"c":1}']]);
});

Deno.test("fieldsOf() begins with a value from before the policy", () => {
  const [east, west] = sites();
  east.put('{"a":1,"b":1,"c":1}');
  meet(east, west);
  for (const [place, { links }] of merging().slice(0, 2).entries()) {
    [east, west][place].links = links;
  }
  east.put('{"a":2,"b":1,"c":1}');
  west.put('{"a":1,"b":2}');
  meet(east, west);
  same([east.text, east.lost], ['{"a":2,"b":2}', []]);
});

for (const between of [undefined, "5"]) {
  Deno.test(`fieldsOf() brings back no field from before ${between ?? "a delete"}`, () => {
    const [east, west, north] = merging();
    north.put('{"a":1}');
    meet(east, west, north);
    west.put("{}");
    west.put('{"a":1}');
    meet(east, west, north);
    east.put(between);
    east.put('{"b":1}');
    north.put('{"a":1,"c":1}');
    meet(east, north);
    same([JSON.parse(east.text ?? ""), east.lost], [{ b: 1, c: 1 }, []]);
  });
}

Deno.test("fieldsOf() keeps what a cluster had written before it was set back", () => {
  const [east, west] = merging();
  const [back] = merging();
  for (const site of [east, back]) site.put('{"a":1,"b":1,"c":1}');
  const after = back.version;
  east.put('{"a":2,"b":1,"c":1}');
  west.hear(east);
  back.clock.now = east.version;
  back.put('{"a":1,"b":2,"c":1}');
  back.put('{"a":1,"b":2}');
  back.links = { ...back.links, pasts: [...back.links.pasts, { identity: 9, after }] };
  same(back.record.writes[0].fields?.stamps.map(({ identity }) => identity), [1, 1, 9]);
  east.clock.now = back.version;
  meet(back, west);
  same([west.text, west.lost, back.text], ['{"a":2,"b":2}', [], '{"a":2,"b":2}']);
});

Deno.test("takenEnvelope() changes only the fields that were lost, also after more writes", () => {
  const [east, west] = merging();
  east.put('{"phone":1,"home":{"zip":1,"street":1}}');
  meet(east, west);
  east.put('{"phone":2,"home":{"zip":2,"street":2}}');
  west.put('{"phone":3,"home":{"zip":3,"street":1},"name":1}');
  meet(east, west);
  west.put('{"phone":3,"home":{"zip":3,"street":4},"name":1}');
  west.put('{"phone":3,"home":{"zip":3,"street":5},"name":2}');
  west.takeLost();
  meet(east, west);
  same([east.text, east.lost], ['{"phone":2,"home":{"zip":2,"street":5},"name":2}', []]);
});

Deno.test("takenEnvelope() is the whole write if it has lost to a delete", () => {
  const [east, west] = merging();
  east.put('{ "a": 1 }');
  west.put("1");
  west.put(undefined);
  meet(east, west);
  west.takeLost();
  equal(west.text, '{ "a": 1 }');
});

for (const [mark, contentType] of [["\ufeff", "application/json"], ["", "application/ld+json"]]) {
  for (const isExact of [true, false]) {
    const form = mark ? "JSON with a BOM" : contentType;
    Deno.test(`merge: ${form} ${isExact ? "merges with its digits" : "conflicts beside an older cluster"}`, () => {
      const [east, west] = sites({ kind: "merge" });
      const text = (id: string, price: string) => `{"id":${id},"price":${price}}`;
      east.put(mark + text("9007199254740992", "1"), { contentType });
      meet(east, west);
      for (const site of [east, west]) site.links = { ...site.links, isExact };
      east.put(mark + text("9007199254740993", "1"), { contentType });
      west.put(mark + text("9007199254740992", "19.90"), { contentType });
      meet(east, west);
      const merged = text(isExact ? "9007199254740993" : "9007199254740992", "19.90");
      for (const { record, lost } of [east, west]) {
        same(record.shown?.bytes, envelopeOf(mark + merged, { contentType }));
        same(lost.length, isExact ? 0 : 1);
        same(record.writes.map((write) => write.isExact === true), [isExact, isExact]);
      }
    });
  }
}
