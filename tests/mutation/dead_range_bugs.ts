/**
 * Bugs that make a scan skip live keys.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = [
  "tests/storage/mvcc/dead_ranges_test.ts",
  "tests/storage/mvcc/dead_range_skipper_test.ts",
];

/** The table. */
export const deadRangeBugs: readonly PlantedBug[] = [
  {
    name: "a dead range survives a write",
    file: "storage/memtable/memtables.ts",
    find: "this.deadRanges.exclude(key);",
    replace: ";",
    tests,
  },
  {
    name: "a dead range survives a retracted entry",
    file: "storage/memtable/memtables.ts",
    find: "this.#entrySpillCount = 0;\n    this.deadRanges.clear();",
    replace: "this.#entrySpillCount = 0;",
    tests,
  },
  {
    name: "a dead range survives a snapshot",
    file: "storage/memtable/memtables.ts",
    find: "this.#late.retain(() => false);\n    this.deadRanges.clear();",
    replace: "this.#late.retain(() => false);",
    tests,
  },
  {
    name: "a dead range is recorded by a scan of the replaced tree",
    file: "storage/mvcc/dead_range_skipper.ts",
    find: " || this.#ranges.epoch !== this.#epoch",
    replace: "",
    tests,
  },
  {
    name: "a dead range includes writes behind its scan",
    file: "storage/mvcc/dead_range_skipper.ts",
    find: "for (const key of written) tier.exclude(key);",
    replace: "",
    tests,
  },
  {
    name: "a dead range includes writes that were flushed during its scan",
    file: "storage/memtable/memtables.ts",
    find: "if (laterCount > all.length) return undefined;",
    replace: "",
    tests,
  },
  {
    name: "a dead range includes uncommitted tombstones",
    file: "storage/memtable/memtables.ts",
    find: "this.#isMidEntry ? this.#committedCount : first.entryCount",
    replace: "first.entryCount",
    tests,
  },
  {
    name: "a dead range applies to older reads",
    file: "storage/mvcc/dead_range_skipper.ts",
    find: "range.version <= version && ",
    replace: "",
    tests,
  },
  {
    name: "a dead range applies before its values expire",
    file: "storage/mvcc/dead_range_skipper.ts",
    find: " && range.expiryVersion <= expiryVersion",
    replace: "",
    tests,
  },
  {
    name: "a dead range applies before its drop commits",
    file: "storage/mvcc/dead_range_skipper.ts",
    find: "Math.max(this.#scan.version, droppedVersion)",
    replace: "this.#scan.version",
    tests,
  },
  {
    name: "a dead range includes a key with a newer entry",
    file: "storage/mvcc/dead_range_skipper.ts",
    find: "if (key === this.#excludedKey) return undefined;",
    replace: "",
    tests,
  },
  {
    name: "a dead range includes a newer entry that a reverse scan seeks over",
    file: "storage/reads/visible_cursor.ts",
    find: "this.#seekVisibleEntry(key);",
    replace: "inner.seek(key, this.#readVersion);",
    tests,
  },
  {
    name: "a dead range keeps the older version in a merge",
    file: "storage/mvcc/dead_ranges.ts",
    find: "version = Math.max(version, other.version);",
    replace: "",
    tests,
  },
];
