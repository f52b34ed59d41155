import { deepEqual, equal, throws } from "node:assert/strict";
import type { EntryLocation } from "../../../consensus/log/entry_index.ts";
import { EntryIndex } from "../../../consensus/log/entry_index.ts";
import { placedEntry } from "../log_fixture.ts";
import * as fc from "../../support/fast_check.ts";
import { expectedInvariant } from "../../support/invariants.ts";

const kinds = ["command", "membership", "noop"] as const;

function locationOf(seed: number, term = 1): EntryLocation {
  const kind = kinds[seed % 3];
  return { term, kind, fileNumber: seed + 1, position: seed * 16, start: seed, end: seed + 3 };
}

function add(places: EntryIndex, index: number, location: EntryLocation): void {
  places.add(
    placedEntry({ index, ...location, kind: "entry", entryKind: location.kind }),
    location,
  );
}

Deno.test("EntryIndex behaves like a map under adding, overwriting and dropping", async () => {
  const step = fc.oneof(
    { weight: 6, arbitrary: fc.constant({ kind: "next" as const, back: 0 }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant("back" as const), back: fc.nat(20) }) },
    { weight: 2, arbitrary: fc.record({ kind: fc.constant("drop" as const), back: fc.nat(20) }) },
  );
  await fc.assert(
    fc.property(fc.array(step, { minLength: 50, maxLength: 3_000 }), (steps) => {
      const index = new EntryIndex();
      let model = new Map<number, EntryLocation>();
      const keep = (isKept: (index: number) => boolean) =>
        model = new Map([...model].filter(([key]) => isKept(key)));
      let last = 0;
      steps.forEach(({ kind, back }, seed) => {
        if (kind === "drop") {
          const through = last - back;
          index.dropThrough(through);
          keep((key) => key > through);
          return;
        }
        const at = Math.max(1, kind === "next" ? last + 1 : last - back);
        keep((key) => key < at);
        model.set(at, locationOf(seed));
        add(index, at, locationOf(seed));
        last = at;
      });
      // An index below all that is held starts anew: nothing before it is kept.
      const held = [...model.keys()].filter((key) => key >= index.first);
      equal(index.count, held.length);
      for (const key of held) {
        deepEqual(index.locate(key), model.get(key));
        equal(index.termOf(key), model.get(key)?.term);
      }
      equal(index.firstSegment, model.get(index.first)?.fileNumber ?? Infinity);
      equal(index.locate(index.last + 1), undefined);
      equal(index.locate(index.first - 1), undefined);
    }),
    { numRuns: 50 },
  );
});

Deno.test("EntryIndex keeps thousands across growing and dropping", () => {
  const index = new EntryIndex();
  for (let at = 1; at <= 10_000; at++) {
    add(index, at, locationOf(at));
    if (at % 3 === 0) index.dropThrough(at - 1_500);
  }
  equal(index.last, 10_000);
  for (let at = index.first; at <= 10_000; at++) deepEqual(index.locate(at), locationOf(at));
});

Deno.test("EntryIndex accepts no gap and no falling term", () => {
  const index = new EntryIndex();
  add(index, 5, locationOf(1, 3));
  deepEqual([6, 7, 5, 4].map((at) => index.accepts(at, 3)), [true, false, true, true]);
  equal(index.accepts(6, 2), false);
  throws(() => add(index, 7, locationOf(2, 3)), expectedInvariant(/does not follow/));
  throws(() => add(index, 6, locationOf(2, 2)), expectedInvariant(/does not follow/));
});

Deno.test("EntryIndex.add() of an index that is there forgets all behind it (Raft §5.3)", () => {
  const index = new EntryIndex();
  for (let at = 1; at <= 5; at++) add(index, at, locationOf(at, 1));
  add(index, 3, locationOf(9, 2));
  deepEqual([index.first, index.last], [1, 3]);
  deepEqual(index.locate(3), locationOf(9, 2));
});
