import { deepStrictEqual as same, equal } from "node:assert/strict";
import { refusalOfKeys } from "../../../../sharding/shard/conflicts/change.ts";
import { lostCountMax } from "../../../../sharding/shard/conflicts/rule.ts";
import { meet, type Site, sites, writeOf } from "./fixture.ts";

const hour = 3.6e9;

function tidy(site: Site, afterMicros: number, met = new Map<number, number>()) {
  site.clock.now += afterMicros;
  return site.change({ met, awayMicros: 100 * hour });
}

Deno.test("localWrites() writes only the key for a plain put, and for a delete that finds nothing", () => {
  const [east] = sites();
  same([east.put(undefined).length, east.put("1").length], [1, 1]);
  east.links = { ...east.links, prefixes: [] };
  same(
    [east.add(1).length, east.put("1", { expiry: 9e9 }).length, east.put(undefined).length],
    [1, 1, 1],
  );
});

Deno.test("localWrites() keeps up the record of a key that was linked once", () => {
  const [east, west] = sites();
  east.add(1);
  west.hear(east);
  west.links = { ...west.links, prefixes: [], formerPrefixes: ["k"] };
  west.add(2);
  east.add(4);
  meet(east, west);
  equal(east.text, "7");
});

Deno.test("changeWrites() leaves the version of a key alone when a loser arrives", () => {
  const [east, west] = sites();
  east.put("1");
  west.put("2");
  const { version } = west;
  west.hear(east);
  same([west.record.shown?.version, west.lost, west.hear(east)], [version, ["1"], []]);
});

Deno.test("changeWrites() forgets a delete when all have met it, or one is away", () => {
  const [east, west] = sites();
  east.put("1");
  east.put(undefined);
  west.hear(east);
  same(tidy(east, 0, east.knowledge()), []);
  tidy(west, hour);
  tidy(east, 0, east.knowledge());
  same([east.store.keys(east.version), west.record.writes.length], [[], 1]);
  tidy(west, 99 * hour);
  same(west.store.keys(west.version), []);
});

Deno.test("changeWrites() keeps the delete of a counter to which a cluster that is away has added", () => {
  const [east, west] = sites();
  east.add(27);
  west.hear(east);
  west.put(undefined);
  tidy(west, 101 * hour);
  east.add(1);
  meet(east, west);
  same([east.text, west.text], ["1", "1"]);
});

Deno.test("changeWrites() shows what is left when a part of a sum has expired", () => {
  const [east, west] = sites();
  east.add(1, { expiry: hour });
  west.add(2);
  meet(east, west);
  tidy(east, hour);
  equal(east.text, "2");
});

Deno.test("changeWrites() ends the additions that an expired loser had met, before it forgets", () => {
  const [east, west] = sites();
  east.add(5);
  east.put("1", { expiry: hour });
  west.put("2");
  west.put(undefined);
  meet(east, west);
  equal(east.text, "5");
  tidy(east, hour, east.knowledge());
  equal(east.text, undefined);
});

for (const [kind, lost] of [["last", []], ["both", ["1"]]] as const) {
  Deno.test(`changeWrites() has ${lost.length} old losers under the policy ${kind}`, () => {
    const [east, west] = sites({ kind, keepMicros: hour });
    east.put("1");
    west.put("2");
    meet(east, west);
    tidy(east, hour / 2);
    same(east.lost, ["1"]);
    tidy(east, 50 * hour);
    same([east.lost, east.record.toldAt > 0], [lost, kind === "last"]);
  });
}

Deno.test("changeWrites() keeps an old loser while a field of it is shown", () => {
  const [east, west] = sites({ kind: "merge", keepMicros: hour });
  east.put('{"a":1,"b":1}');
  west.put('{"a":2}');
  meet(east, west);
  tidy(east, 2 * hour);
  same([east.text, east.lost.length], ['{"a":2,"b":1}', 1]);
});

Deno.test("changeWrites() lets a state of an amount go that a setback has left", () => {
  const [east] = sites({ keepMicros: hour });
  const fresh = [2, 3].map((at) => writeOf([at, at], `${at}`, { kind: "add", birth: "b" }));
  east.change({ known: [], fresh, seen: new Map(), isTold: false });
  tidy(east, 2 * hour);
  same([east.text, east.lost], ["3", []]);
});

Deno.test("an amount that is sent again after a rollback counts once, and is no conflict", () => {
  const [east] = sites();
  east.links = { ...east.links, mergeRules: "shared" };
  const fresh = [1, 3].map((identity) => writeOf([identity, 5], "7", { kind: "add", birth: "b" }));
  east.change({ known: [], fresh, seen: new Map(), isTold: false });
  same([east.text, east.lost], ["7", []]);
  east.add(2);
  same([east.text, east.lost], ["9", []]);
});

Deno.test("refusalOfKeys() refuses away from home, and with too many open conflicts", () => {
  const [home, away] = sites({ kind: "home", home: "c1", url: "u" });
  const refusal = { outcome: "refused", reason: "not_home", key: "k", home: "c1", url: "u" };
  same([home, away].map((site) => refusalOfKeys(["a", "k"], site)), [undefined, refusal]);
  const [east] = sites({ kind: "both" });
  const outcomes = Array.from({ length: lostCountMax + 2 }, (_, at) => {
    east.change({
      known: [],
      fresh: [writeOf([2 + at, 1], `${at}`)],
      seen: new Map(),
      isTold: false,
    });
    return refusalOfKeys(["k"], east);
  });
  same(outcomes.slice(-2), [undefined, { outcome: "refused", reason: "conflicts_open", key: "k" }]);
});
