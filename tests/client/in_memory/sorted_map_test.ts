import { deepEqual, equal, ok } from "node:assert/strict";
import * as fc from "../../support/fast_check.ts";
import { inOrder } from "../../../client/core/wire.ts";
import { SortedMap } from "../../../client/in_memory/sorted_map.ts";

Deno.test("SortedMap equals a sorted Map after any changes, and so do its earlier versions", async () => {
  const key = fc.string({ unit: fc.constantFrom("a", "b", "\0", "\uffff", "😀"), maxLength: 3 });
  const changes = fc.array(fc.tuple(key, fc.option(fc.nat(), { freq: 3 })), {
    size: "large",
    maxLength: 200,
  });
  await fc.assert(
    fc.property(changes, (changes) => {
      let map = new SortedMap<number>();
      const model = new Map<string, number>();
      const versions = changes.map(([key, value]) => {
        map = value === null ? map.without(key) : map.with(key, value);
        if (value === null) model.delete(key);
        else model.set(key, value);
        return { map, key, value, entries: [...model].sort(([a], [b]) => inOrder(a, b)) };
      });
      for (const { map, key, value, entries } of versions) {
        deepEqual(
          [[...map.entries()], map.get(key), map.at(-1)],
          [entries, value ?? undefined, entries.at(-1)],
        );
        const isBefore = (one: string) => inOrder(one, key) < 0;
        equal(map.countWhile(isBefore), entries.filter(([one]) => isBefore(one)).length);
      }
    }),
    { numRuns: 30 },
  );
});

Deno.test("SortedMap stays shallow in any order of insertion", () => {
  const count = 4_096;
  for (
    const numberAt of [
      (at: number) => at,
      (at: number) => count - at,
      (at: number) => at % 2 ? at : 2 * count - at,
    ]
  ) {
    let map = new SortedMap<number>();
    for (let at = 0; at < count; at++) map = map.with(`${10_000 + numberAt(at)}`, at);
    for (const [key] of map.entries()) {
      let depth = 0;
      map.countWhile((one) => (depth++, one < key));
      ok(depth <= 30, `${key} is at depth ${depth}`);
    }
  }
});
