import { deepEqual, equal } from "node:assert/strict";
import type { Cursor } from "../../../storage/model/cursor.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { latin1Bytes, latin1Decode } from "../../../storage/env/mod.ts";
import { Memtable } from "../../../storage/memtable/memtable.ts";
import { MergeCursor } from "../../../storage/reads/merge_cursor.ts";
import * as fc from "../../support/fast_check.ts";

interface Entry {
  readonly key: string;
  readonly version: number;
  readonly source: number;
}

function isBefore(left: { key: string; version: number }, right: Entry): boolean {
  return left.key < right.key || (left.key === right.key && left.version > right.version);
}

/** Returns sources. The value of an entry is the number of its source. */
function sourcesOf(entries: readonly Entry[], sourceCount: number): Cursor[] {
  return Array.from({ length: sourceCount }, (_, source) => {
    const memtable = new Memtable();
    const own = entries.filter((entry) => entry.source === source);
    for (const { key, version } of own.toSorted((left, right) => left.version - right.version)) {
      const bytes = latin1Bytes(String(source));
      memtable.put(key, version, EntryKind.value, bytes, 0, bytes.length);
    }
    return memtable.cursor();
  });
}

function shown(cursor: Cursor): string | undefined {
  if (!cursor.isValid) return undefined;
  const value = latin1Decode(cursor.source, cursor.valueStart, cursor.valueEnd);
  return `${cursor.key}@${cursor.version} of ${value}`;
}

const entryArbitrary = fc.record({
  key: fc.constantFrom("a", "b", "c", "d", "e"),
  version: fc.integer({ min: 1, max: 8 }),
  source: fc.integer({ min: 0, max: 4 }),
});
const moveArbitrary = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.constantFrom("next" as const, "nextKey" as const, "previous" as const),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      to: fc.constantFrom(
        "seek" as const,
        "seekBefore" as const,
        "first" as const,
        "last" as const,
      ),
      key: fc.constantFrom("", "a", "bb", "c", "e", "z"),
      version: fc.integer({ min: 0, max: 9 }),
    }),
  },
);

Deno.test("MergeCursor matches one sorted array in both directions; the first source wins a tie", async () => {
  await fc.assert(
    fc.property(
      fc.array(entryArbitrary, { maxLength: 40 }),
      fc.integer({ min: 1, max: 5 }),
      fc.array(moveArbitrary, { maxLength: 60 }),
      (given, sourceCount, moves) => {
        const usable = given.filter(({ source }) => source < sourceCount);
        const merged = usable
          .filter((entry) =>
            !usable.some((other) =>
              other.key === entry.key && other.version === entry.version &&
              other.source < entry.source
            )
          )
          .filter((entry, index, all) =>
            all.findIndex((one) => one.key === entry.key && one.version === entry.version) === index
          )
          .sort((left, right) => isBefore(left, right) ? -1 : 1);
        const text = (index: number) => {
          const entry = merged[index];
          return entry && `${entry.key}@${entry.version} of ${entry.source}`;
        };
        const cursor = new MergeCursor(sourcesOf(usable, sourceCount));
        cursor.seekToFirst();
        let at = 0;
        equal(shown(cursor), text(at));
        for (const move of moves) {
          if (move === "nextKey") {
            if (!cursor.isValid) continue;
            const { key, version } = cursor;
            // It must follow a forward move.
            cursor.seek(key, version);
            cursor.nextKey();
            while (merged[at]?.key === key) at++;
          } else if (move === "next" || move === "previous") {
            if (!cursor.isValid) continue;
            if (move === "next") cursor.next();
            else cursor.previous();
            at += move === "next" ? 1 : -1;
          } else if (move.to === "seek") {
            cursor.seek(move.key, move.version);
            at = merged.findIndex((entry) => !isBefore(entry, { ...move, source: 0 }));
            if (at < 0) at = merged.length;
          } else if (move.to === "seekBefore") {
            cursor.seekBefore(move.key, move.version);
            at = merged.findLastIndex((entry) => isBefore(entry, { ...move, source: 0 }));
          } else if (move.to === "first") {
            cursor.seekToFirst();
            at = 0;
          } else {
            cursor.seekToLast();
            at = merged.length - 1;
          }
          equal(shown(cursor), text(at));
        }
      },
    ),
    { numRuns: 300 },
  );
});

Deno.test("MergeCursor of no sources is empty", () => {
  const empty = new MergeCursor([]);
  empty.seekToFirst();
  equal(empty.isValid, false);
});

Deno.test("MergeCursor.rank is the source of the current entry", () => {
  const entries: Entry[] = [
    { key: "a", version: 2, source: 1 },
    { key: "a", version: 1, source: 0 },
    { key: "b", version: 5, source: 2 },
    { key: "b", version: 5, source: 1 },
    { key: "c", version: 1, source: 0 },
  ];
  const ranks: number[] = [];
  const cursor = new MergeCursor(sourcesOf(entries, 3));
  for (cursor.seekToFirst(); cursor.isValid; cursor.next()) ranks.push(cursor.rank);
  deepEqual(ranks, [1, 0, 1, 0]);
});
