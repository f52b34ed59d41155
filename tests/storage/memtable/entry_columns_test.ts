import { deepEqual, equal, notEqual, ok } from "node:assert/strict";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { EntryColumns, none } from "../../../storage/memtable/entry_columns.ts";

const noBytes = new Uint8Array(0);

function chainOf(versions: readonly number[]): { rows: EntryColumns; head: number } {
  const rows = new EntryColumns();
  let head: number = none;
  for (const version of versions) {
    const row = rows.add(version, EntryKind.value, noBytes, 0, 0);
    if (head !== none) rows.link(row, head);
    head = row;
  }
  return { rows, head };
}

const cases = [
  { version: 30, atOrBelow: 30, above: none },
  { version: 25, atOrBelow: 20, above: 30 },
  { version: 20, atOrBelow: 20, above: 30 },
  { version: 5, atOrBelow: none, above: 10 },
];
for (const { version, atOrBelow, above } of cases) {
  Deno.test(`EntryColumns searches the versions of a key from version ${version}`, () => {
    const { rows, head } = chainOf([10, 20, 30]);
    const versionOf = (row: number) => row === none ? none : rows.versions[row];
    equal(versionOf(rows.newestAtOrBelow(head, version)), atOrBelow);
    equal(versionOf(rows.oldestAbove(head, version)), above);
    equal(versionOf(rows.oldest(head)), 10);
  });
}

Deno.test("EntryColumns keeps its rows as the columns grow", () => {
  const { rows, head } = chainOf(Array.from({ length: 1_000 }, (_, index) => index + 1));
  equal(rows.count, 1_000);
  const versions: number[] = [];
  for (let row = head; row !== none; row = rows.older[row]) versions.push(rows.versions[row]);
  deepEqual(versions, Array.from({ length: 1_000 }, (_, index) => 1_000 - index));
});

Deno.test("EntryColumns.replace() does not change the bytes of the old value", () => {
  const rows = new EntryColumns();
  const row = rows.add(1, EntryKind.value, new Uint8Array([7, 7]), 0, 2);
  const view = rows.slabOf(row).subarray(rows.offsets[row], rows.offsets[row] + 2);
  rows.replace(row, EntryKind.value, new Uint8Array([9, 9, 9]), 0, 3);
  deepEqual([...view], [7, 7]);
  equal(rows.valueBytes, 3);
  notEqual(rows.offsets[row], view.byteOffset);
});

Deno.test("EntryColumns finds each version of a long, growing chain in logarithmic time", () => {
  const count = 4_096;
  const chain = chainOf(Array.from({ length: count }, (_, index) => 2 * index + 2));
  const { rows } = chain;
  const head = rows.add(2 * count + 2, EntryKind.value, noBytes, 0, 0);
  equal(rows.newestAtOrBelow(chain.head, 2), 0);
  rows.link(head, chain.head);
  let readCount = 0;
  for (const column of ["versions", "older", "newer"] as const) {
    const get = (target: object, name: string) => (readCount++, Reflect.get(target, name));
    Object.assign(rows, { [column]: new Proxy(rows[column], { get }) });
  }
  for (let version = 0; version <= 2 * count + 3; version++) {
    readCount = 0;
    const aboveRow = Math.floor(version / 2);
    equal(rows.newestAtOrBelow(head, version), aboveRow - 1);
    equal(rows.oldestAbove(head, version), aboveRow > head ? none : aboveRow);
    ok(readCount < 120, `${readCount} reads at version ${version}`);
  }
});
