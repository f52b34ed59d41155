import { deepStrictEqual as same, equal, throws } from "node:assert/strict";
import { decodeMarker, dueKeyOf } from "../../../../sharding/shard/conflicts/record.ts";
import { valueWriter } from "../../../../sharding/shard/model/value.ts";
import { UnknownFormatError } from "../../../../storage/env/mod.ts";
import { linkSpaces } from "../../../../storage/mod.ts";
import { meet, type Site, sites } from "./fixture.ts";

const spacesOf = (site: Site) => site.store.keys(site.version).map((key) => key.slice(0, 2)).sort();

Deno.test("entryWrites() keeps a large loser, a marker and a time, and leaves nothing of them", () => {
  const [east, west] = sites();
  const large = JSON.stringify("x".repeat(200));
  east.put(large);
  const plain = spacesOf(east);
  west.put("1");
  meet(east, west);
  const { record, marker, envelope, due } = linkSpaces;
  same(spacesOf(east), [...plain, record, marker, envelope, due].sort());
  same(decodeMarker(east.store.get(`${marker}k`, east.version)?.bytes ?? Uint8Array.of()), {
    lostCount: 1,
    hasNew: true,
  });
  equal(east.store.keys(east.version).includes(dueKeyOf(east.record.dueAt, "k")), true);
  east.takeLost();
  same([east.text, plain.length, spacesOf(east)], [large, 1, plain]);
});

Deno.test("readRecord() gives own writes to a past that is declared after them", () => {
  const [east, west] = sites();
  west.put("1");
  east.add(1);
  const after = east.version;
  east.put("2", { expiry: 9_000 });
  east.hear(west);
  east.links = { ...east.links, pasts: [...east.links.pasts, { identity: 9, after }] };
  same(east.record.writes.map(({ identity }) => identity), [1, 9, 2]);
});

Deno.test("readRecord() reads a value that has expired as a delete of its name", () => {
  const [east] = sites();
  east.put("1", { expiry: 9_000 });
  const { version } = east;
  east.clock.now = 9_000;
  same(east.record.writes.map((one) => [one.kind, one.version]), [["none", version]]);
});

Deno.test("readRecord() has no writes of a key that was dropped, and refuses a later format", () => {
  const [east] = sites();
  east.add(1);
  east.store.write([{ key: "k", envelope: undefined }], ++east.clock.now);
  same(east.record.writes, []);
  east.store.write([{ entry: `${linkSpaces.record}k`, bytes: Uint8Array.of(2) }], ++east.clock.now);
  throws(() => east.record, UnknownFormatError);
});

Deno.test("readRecord() reads an amount that was taken as the value and has expired", () => {
  const [east, west] = sites();
  east.add(1, { expiry: 9_000 });
  west.put("true");
  meet(east, west);
  east.takeLost();
  east.clock.now = 9_000;
  same(east.record.writes.map(({ kind }) => kind), ["add", "none"]);
});

Deno.test("readRecord() names the writer of a value that has expired", () => {
  const [east] = sites();
  east.put("1", { writer: "n1/ann", expiry: 9_000 });
  east.clock.now = 9_000;
  const [{ envelope }] = east.record.writes;
  equal(valueWriter(envelope, 0, envelope.length), "n1/ann");
});
