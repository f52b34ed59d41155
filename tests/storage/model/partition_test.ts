import { deepEqual, equal } from "node:assert/strict";
import {
  localPartitionEndMs,
  localPartitionNamed,
  localPartitionOf,
} from "../../../storage/model/partition.ts";

const partitions = [
  ["hour", "2026-12-31T23:59:60Z", "2026-12-31T23", "2026-12-31T23", "2027-01-01T00:00Z"],
  ["day", "2024-02-29/x", "2024-02-29", "2024-02-29", "2024-03-01"],
  ["month", "2026-02-01", "2026-02", "2026-02-", "2026-03-01"],
  ["month", "2026-04-30", "2026-04", "2026-04-", "2026-05-01"],
  ["year", "0099-05-01", "0099", "0099-", "0100-01-01"],
  ["segment", "alice/a/b", "alice", "alice/", undefined],
] as const;

for (const [unit, rest, name, start, end] of partitions) {
  Deno.test(`localPartitionOf() puts ${rest} into the ${unit} ${name}`, () => {
    const cut = { prefix: "e/", unit };
    const partition = { name, prefix: `e/${start}` };
    deepEqual(localPartitionOf(cut, `e/${rest}`), partition);
    deepEqual(localPartitionNamed(cut, name), partition);
    equal(localPartitionEndMs(cut, partition), end && Date.parse(end));
    equal(localPartitionOf(cut, `f/${rest}`), undefined);
    // A drop of the prefix hits no other key.
    for (const more of ["", "0", "/", "\xff"]) {
      deepEqual(localPartitionOf(cut, partition.prefix + more), partition);
    }
  });
}

Deno.test("localPartitionOf() gives none to keys that go on otherwise", () => {
  for (
    const [unit, rest] of [
      ["hour", "2026-11-01T24"],
      ["hour", "2026-11-01 13"],
      ["hour", "2026-11-01"],
      ["day", "2026-02-29"],
      ["day", "2026-1-01/x"],
      ["month", "2026-13-01"],
      ["month", "2026-110"],
      ["year", "20261234"],
      ["year", "2026"],
      ["segment", "alice"],
      ["segment", "/a"],
    ] as const
  ) equal(localPartitionOf({ prefix: "e/", unit }, `e/${rest}`), undefined, rest);
});

Deno.test("localPartitionNamed() refuses the name of another unit, and a part of a name", () => {
  for (const name of ["", "2026-11", "2026-11-0", "2026-11-01T13"]) {
    equal(localPartitionNamed({ prefix: "e/", unit: "day" }, name), undefined, name);
  }
  equal(localPartitionNamed({ prefix: "e/", unit: "segment" }, "a/b"), undefined);
});
