import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { withJournaled } from "../../../../sharding/shard/model/catalog_journal.ts";
import { footprint } from "../../../../sharding/shard/commands/command.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { firstKey, probe, probeInSlices } from "../../../../sharding/shard/commands/footprint.ts";
import type { LinkSettings } from "../../../../sharding/shard/conflicts/settings.ts";
import { emptyCatalog, EntryKind, linkSpaces } from "../../../../storage/mod.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import { command, someKey } from "../arbitraries.ts";
import {
  buildEntry,
  identity,
  putText,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import { ModelStore } from "../../../support/sharding/model_store.ts";
import { RecordingStore } from "./recording_store.ts";
import { setLinks, settingsOf } from "../conflicts/fixture.ts";
import * as fc from "../../../support/fast_check.ts";

const value = { bytes: new Uint8Array(0), contentType: "a/b" };
const cases: { name: string; command: Command; want: string[]; first: string }[] = [
  { name: "nothing for a put", command: putText("a", ""), want: [], first: "a" },
  {
    name: "the key of a put with a condition",
    command: { ...putText("a", ""), condition: { kind: "absent" } } as Command,
    want: ["ka"],
    first: "a",
  },
  {
    name: "the key of a delete",
    command: { kind: "delete", key: "a" },
    want: ["ka"],
    first: "a",
  },
  {
    name: "the range of a range delete",
    command: { kind: "delete_range", range: { start: "a" }, keyCountMax: 3 },
    want: ["ka..l"],
    first: "",
  },
  {
    name: "nothing for an empty range",
    command: { kind: "delete_range", range: { start: "b", end: "a" }, keyCountMax: 3 },
    want: [],
    first: "",
  },
  {
    name: "all keys of a transaction but those it sets",
    command: transaction({
      checks: [{ key: "c", version: null }],
      reads: ["r"],
      mutations: [
        { op: "set", key: "s", value },
        { op: "append", key: "p", value },
        { op: "delete", key: "d" },
        { op: "add", key: "n", operand: 1 },
      ],
    }),
    want: ["kc", "kr", "kp", "kd", "kn"],
    first: "s",
  },
  {
    name: "the checks of a transaction that only checks and reads",
    command: transaction({ checks: [{ key: "c", version: null }], reads: ["r"] }),
    want: ["kc", "kr"],
    first: "c",
  },
  { name: "nothing for an empty transaction", command: transaction({}), want: [], first: "" },
  {
    name: "the key and the past of a revert with a condition",
    command: { kind: "revert", key: "a", toVersion: 9, condition: { kind: "exists" } },
    want: ["ka", "ka"],
    first: "a",
  },
  {
    name: "nothing for a rule",
    command: { kind: "retention", prefix: "a", rule: undefined },
    want: [],
    first: "",
  },
];
for (const { name, command, want, first } of cases) {
  Deno.test(`probe() reads ${name}`, () => {
    const store = new RecordingStore();
    probe(footprint(command), { request: undefined, store, version: 10 });
    deepEqual(store.seen, want);
    equal(store.closedCount, want.filter((seen) => seen.includes("..")).length);
    equal(firstKey(footprint(command)), first);
  });

  Deno.test(`probe() reads the record of a request that applying looks up, and ${name}`, () => {
    const request = identity(7, 8);
    const applied = new RecordingStore();
    new AppliedStore(applied).apply(buildEntry({ base: 5 }, [{ command, request }]));
    const probed = new RecordingStore();
    probe(footprint(command), { request, store: probed, version: 10 });
    const recordsIn = ({ seen }: RecordingStore) => seen.filter((key) => key.startsWith("r"));
    deepEqual(recordsIn(probed), recordsIn(applied));
    // Its own, and the batch record that may contain it.
    equal(recordsIn(probed).length, 2);
  });
}

Deno.test("probe() reads the old value of a linked key only if applying will", () => {
  const readBy = (command: Command, more: Partial<LinkSettings> = {}) => {
    const settings = JSON.stringify({ ...settingsOf(1), ...more });
    const declaration = { action: "set_links", prefix: "", before: 0, settings } as const;
    const catalog = withJournaled(emptyCatalog, declaration, { version: 1, horizon: 0 });
    const store = new RecordingStore();
    probe(footprint(command), { request: undefined, store, version: 10, catalog });
    return [...new Set(store.seen)].sort();
  };
  const [record, marker] = [`${linkSpaces.record}k`, `${linkSpaces.marker}k`];
  const put = { kind: "put", key: "k", value } as const;
  deepEqual(readBy({ ...put, key: "other" }), []);
  deepEqual(readBy(put), [record]);
  deepEqual(readBy({ ...put, value: { ...value, ttlMicros: 5 } }), ["kk", record]);
  deepEqual(readBy(put, { correctionMicros: 1 }), ["kk", record]);
  deepEqual(readBy(put, settingsOf(1, { kind: "merge" })), ["kk", record]);
  deepEqual(readBy(put, settingsOf(1, { kind: "both" })), [record, marker].sort());
});

Deno.test("probe() reads everything that applying will read", async () => {
  await fc.assert(
    fc.property(fc.array(command(someKey), { minLength: 1, maxLength: 12 }), (given) => {
      const store = new RecordingStore();
      const applied = new AppliedStore(store);
      given.forEach((one, index) => {
        store.seen.length = 0;
        const touched = footprint(one);
        if (touched.past !== undefined && touched.past.version > index) return;
        probe(touched, { request: undefined, store, version: index });
        // The walk over a key's versions has read whatever applying finds of it.
        const probed = new Set(store.seen.map((seen) => seen.replace(/\.\.$/, "")));
        store.seen.length = 0;
        applied.run(index + 1, one);
        for (const seen of store.seen) equal(probed.has(seen), true, seen);
      });
    }),
  );
});

Deno.test("probe() refuses a command that would meet a value of a later version", () => {
  const store = new ModelStore();
  store.write("ka", 1, EntryKind.value, Uint8Array.of(63, 1), 0, 2);
  const commands: Command[] = [
    { kind: "delete", key: "a" },
    { kind: "revert", key: "a", toVersion: 1 },
  ];
  for (const one of commands) {
    const probed = () => probe(footprint(one), { request: undefined, store, version: 5 });
    throws(probed, { code: "unsupported_format" });
  }
});

Deno.test("probe() refuses a revert to a version that is still to come", () => {
  const touched = footprint({ kind: "revert", key: "a", toVersion: 11 });
  const options = { request: undefined, store: new RecordingStore(), version: 10 };
  throws(() => probe(touched, options), { code: "version_to_come" });
});

Deno.test("probe() reads the records and markers that a write of linked keys will read", () => {
  const store = new RecordingStore();
  const applied = new AppliedStore(store);
  applied.run(1, setLinks(settingsOf(1, { kind: "both" })));
  const commands: Command[] = [
    putText("k1", ""),
    { kind: "delete_range", range: { start: "k" }, keyCountMax: 3 },
  ];
  for (const [place, one] of commands.entries()) {
    const { catalog } = applied.horizons;
    store.seen.length = 0;
    probe(footprint(one), { request: undefined, store, version: 1 + place, catalog });
    const probed = store.seen.splice(0);
    applied.run(2 + place, one);
    deepEqual(store.seen.filter((seen) => !probed.includes(seen)), [], one.kind);
  }
});

Deno.test("probeInSlices() reads all keys of a large command, a few in each slice", async () => {
  const reads = Array.from({ length: 100 }, (_, at) => `a${at}`);
  const slices: string[][] = [[]];
  const store = new ModelStore();
  store.get = (key) => void slices[0].push(key.slice(1));
  let nowMs = 0;
  const clock = {
    monotonicMs: () => nowMs += 5,
    yield: () => Promise.resolve(void slices.unshift([])),
  };
  const replica = { store, newestVersion: 1, catalog: emptyCatalog };
  await probeInSlices({ reads, writes: [] }, { replica, clock, request: undefined });
  deepEqual(new Set(slices.flat()), new Set(reads));
  ok(slices.every(({ length }) => length < 10));
});
