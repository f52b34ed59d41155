import { deepStrictEqual as same, equal } from "node:assert/strict";
import { joined, lostCountMax } from "../../../../sharding/shard/conflicts/rule.ts";
import { decodeValue } from "../../../../sharding/shard/model/value.ts";
import { meet, sites, writeOf } from "./fixture.ts";

const [one, two] = [writeOf([1, 5], "1"), writeOf([2, 6], "2")];
const offer = { known: [], fresh: [], seen: new Map([[1, 5], [2, 6]]), isTold: false };
const max = { intent: { kind: "max", delta: undefined } } as const;

Deno.test("joined() keeps what the other side holds or does not know", () => {
  equal(joined([one], { ...offer, known: [one] }), undefined);
  same(joined([one], { ...offer, fresh: [two] }), { writes: [two], isTold: false });
  same(joined([one], { ...offer, fresh: [two, two], seen: new Map() })?.writes, [one, two]);
});

Deno.test("joined() tells of a write that has gone, if no new one says so", () => {
  same(joined([one, two], { ...offer, known: [two] }), { writes: [two], isTold: true });
  same(joined([two], { ...offer, known: [one, two] }), { writes: [two], isTold: true });
  same(joined([one], { ...offer, fresh: [two], isTold: true }), { writes: [two], isTold: true });
});

Deno.test("written() replaces a value from the future, and leaves what had lost", () => {
  const [east] = sites();
  east.change({ ...offer, fresh: [writeOf([2, 6], "2", { rank: 1e15 }), writeOf([3, 9e6], "3")] });
  east.put("4");
  same([east.text, east.lost], ["4", ["3"]]);
});

Deno.test("written() lets the oldest losers go, and counts them", () => {
  const [east] = sites();
  const fresh = Array.from(
    { length: lostCountMax + 3 },
    (_, at) => writeOf([2 + at, 1 + at], `${at}`),
  );
  east.change({ ...offer, fresh });
  east.put("true");
  same([east.lost.length, east.lost.at(-1), east.record.droppedCount], [lostCountMax, "2", 2]);
});

Deno.test("written() keeps a max that had lost out of the next one", () => {
  const [east, west] = sites();
  east.put("9", max);
  west.put("1");
  meet(east, west);
  west.put("6", max);
  meet(east, west);
  same([east.text, east.lost], ["6", ["9"]]);
});

Deno.test("written() leaves the last digit that its client was answered", () => {
  const [east, west] = sites();
  east.put("0.1");
  east.add(0.2);
  east.add(0.3);
  equal(east.text, String(0.1 + 0.2 + 0.3));
  west.add(1);
  meet(east, west);
  same([west.text, west.lost], [String(0.1 + 0.2 + 0.3 + 1), []]);
});

Deno.test("written() lets an addition that renews the expiry beat no set, and lists nothing", () => {
  const [east, west] = sites();
  east.put("10");
  meet(east, west);
  west.put("0");
  east.add(1, { expiry: 9_000 });
  meet(east, west);
  same([east.text, east.lost], ["1", []]);
});

Deno.test("written() gives a counter the expiry of its last renewal", () => {
  const [east, west] = sites();
  east.add(1);
  west.add(1);
  meet(east, west);
  for (const expiry of [1e7, 1e7 + 1, 1e7 + 2]) west.add(1, { expiry });
  east.clock.now += 1e6;
  east.add(1, { expiry: 2e7 });
  meet(east, west);
  same([west.text, decodeValue(west.view.envelope ?? Uint8Array.of(), 0).expiresAt], ["6", 2e7]);
});

Deno.test("written() counts nothing again whose delete was forgotten elsewhere", () => {
  const [east, west] = sites();
  east.add(5);
  east.put(undefined);
  meet(east, west);
  west.clock.now += 1e8;
  west.change({ met: west.knowledge(), awayMicros: 1e12 });
  east.add(0);
  meet(east, west);
  same([east.text, west.text, west.record.writes.length], ["0", "0", 1]);
});

Deno.test("written() leaves a counter deleted that each cluster has added to and deleted", () => {
  const all = sites();
  const [east, west] = all;
  for (const site of all) [site.add(5), site.put(undefined)];
  meet(...all);
  for (const site of all) same([site.text, site.lost], [undefined, []]);
  west.clock.now += 1e8;
  west.change({ met: west.knowledge(), awayMicros: 1e12 });
  east.add(1);
  meet(...all);
  for (const site of all) same([site.text, site.record.writes.length], ["1", 1]);
});
