import { deepEqual, equal } from "node:assert/strict";
import { bytesOf, meet, sent, type Site, sites, writeOf } from "./fixture.ts";

const derived = { intent: { kind: "derived", delta: undefined } } as const;

/** Returns three clusters that have the same document. */
function sharing(kind: "last" | "merge", text: string): Site[] {
  const all = sites({ kind });
  all[0].put(text);
  meet(...all);
  return all;
}

/** Has the clusters meet, and checks the value and the number of conflicts in each. */
function expect(all: Site[], text: string, lostCount: number): void {
  meet(...all);
  for (const site of all) deepEqual([site.text, site.lost.length], [text, lostCount]);
}

for (const kind of ["last", "merge"] as const) {
  Deno.test(`Under ${kind}, each equal update but one is listed until it is resolved`, () => {
    const all = sharing(kind, '{"n":1}');
    for (const site of all) site.put('{"n":2}', derived);
    expect(all, '{"n":2}', 2);
    all[0].takeLost();
    expect(all, '{"n":2}', 1);
    all[1].put('{"n":2}');
    expect(all, '{"n":2}', 1);
    all[2].takeLost();
    expect(all, '{"n":2}', 0);
  });

  Deno.test(`Under ${kind}, updates in turn do not conflict`, () => {
    const all = sharing(kind, '{"n":1}');
    for (const [place, n] of [2, 2, 1].entries()) {
      all[place].put(`{"n":${n}}`, derived);
      expect(all, `{"n":${n}}`, 0);
    }
  });

  Deno.test(`Under ${kind}, a touch does not hide an update`, () => {
    const all = sharing(kind, '{"n":1}');
    for (const site of all.slice(1)) {
      site.put('{"n":2}', derived);
      site.put('{"n":2}', { expiry: 1e9, intent: { kind: "sum", delta: undefined } });
    }
    expect(all, '{"n":2}', 1);
  });
}

Deno.test("Updates of different fields merge, also after an earlier update", () => {
  const all = sharing("merge", '{"n":1,"m":1}');
  all[0].put('{"n":2,"m":1}', derived);
  meet(...all);
  all[0].put('{"n":3,"m":1}', derived);
  all[1].put('{"n":2,"m":2}', derived);
  all[2].put('{"n":2,"m":1,"k":1}', derived);
  expect(all, '{"n":3,"m":2,"k":1}', 0);
});

Deno.test("An equal update of a field stays listed when its writer changes another field", () => {
  const all = sharing("merge", '{"n":1,"a":0,"b":0}');
  const [one, other] = all;
  other.put('{"n":2,"a":0,"b":0}', derived);
  one.put('{"n":2,"a":0,"b":0}', derived);
  one.hear(other);
  one.put('{"n":2,"a":1,"b":0}');
  other.put('{"n":2,"a":0,"b":1}');
  expect(all, '{"n":2,"a":1,"b":1}', 1);
  one.takeLost();
  expect(all, '{"n":2,"a":1,"b":1}', 0);
});

Deno.test("Updates that add to a set merge, and those that replace elements conflict", () => {
  const all = sharing("merge", '{"s":[1,9]}');
  all[0].put('{"s":[1,9,"a"]}', derived);
  all[1].put('{"s":[1,9,"b"]}', derived);
  expect(all, '{"s":[1,9,"b","a"]}', 0);
  all[0].put('{"s":[2,9,"b","a"]}', derived);
  all[1].put('{"s":[3,9,"b","a"]}', derived);
  expect(all, '{"s":[3,9,"b","a",2]}', 1);
});

Deno.test("A derived write keeps its marks, and has the older encoding without its own", () => {
  const stamp = { identity: 1, version: 5, rank: 5 };
  const fields = { stamps: [stamp, { ...stamp, isDerived: true as const }], open: [] };
  const write = writeOf([1, 5], '{"n":1}', { kind: "fields", fields, isDerived: true });
  equal(sent(write).isDerived, true);
  deepEqual(sent(write).fields, fields);
  deepEqual(sent({ ...write, isDerived: undefined }).fields?.stamps, [stamp, stamp]);
  equal(bytesOf({ ...write, isDerived: undefined }).length, bytesOf(write).length - 3);
});
