import { deepEqual, equal } from "node:assert/strict";
import { fetchSegment } from "../../../storage/archive/fetched_segment.ts";
import {
  type MergeStep,
  runCountMax,
  SegmentMerge,
} from "../../../storage/archive/segment_merge.ts";
import type { SegmentWrite } from "../../../storage/archive/log_segment.ts";
import { drain, inOrder, newestOf, TestArchive, textOf, write } from "./archive_fixture.ts";
import * as fc from "../../support/fast_check.ts";

const writes = fc.array(
  fc.record({
    key: fc.constantFrom("ka", "kaa", "kb", "kc", "kd"),
    version: fc.integer({ min: 1, max: 20 }),
    isDelete: fc.boolean(),
  }),
  { maxLength: 40, size: "max" },
).map((list) =>
  inOrder(
    list.map(({ key, version, isDelete }) =>
      write(key, version, isDelete ? undefined : `${key}${version}`)
    ),
  )
);

Deno.test("SegmentMerge shows every write of overlapping pieces once, whatever else they have", async () => {
  const cuts = fc.array(fc.integer({ min: 1, max: 19 }), { maxLength: 5 });
  await fc.assert(
    fc.property(writes, cuts, fc.nat(3), async (all, cuts, overlap) => {
      const archive = new TestArchive();
      const { scratch, store, clock, disk } = archive;
      // The log has all writes in each piece: a cut must find its own.
      const steps: MergeStep[] = [];
      let after = 0;
      for (const to of [...new Set(cuts)].sort((left, right) => left - right).concat(20)) {
        const segment = await archive.log(Math.max(0, after - overlap), to, all);
        steps.push({ fetched: await fetchSegment(segment, { store, scratch }), after, to });
        after = to;
      }
      const open = (keeps: "newest" | "all") => SegmentMerge.open(steps, { scratch, clock, keeps });
      deepEqual(drain(await open("all")), all.map(textOf));
      deepEqual(drain(await open("newest")), newestOf(all, 0, 20).map(textOf));
      equal(disk.openFileCount, 0);
    }),
    { numRuns: 60 },
  );
});

Deno.test("SegmentMerge takes nothing but user keys of its versions from the tables of a tree", async () => {
  const archive = new TestArchive();
  const { scratch, store, clock } = archive;
  const segment = await archive.backup({ from: 0, to: 10 }, [
    { tree: 0, level: 0, writes: [write("c1", 3, "c"), write("ka", 10, "new"), write("ka", 11)] },
    { tree: 0, level: 0, writes: [write("ka", 8, "mid"), write("l1", 3, "l")] },
    {
      tree: 0,
      level: 2,
      writes: [write("e1", 3, "e"), write("ka", 2, "old"), write("kc", 1, "c")],
    },
    {
      tree: 1,
      level: 1,
      writes: [write("kb", 11, "late"), write("kb", 4, "b"), write("r1", 2, "r")],
    },
  ]);
  const step = { fetched: await fetchSegment(segment, { store, scratch }), after: 0, to: 10 };
  const open = (range?: { start: string; end: string }) =>
    SegmentMerge.open([step], { scratch, clock, keeps: "newest", range });
  deepEqual(drain(await open()), ["ka@10=new", "kb@4=b", "kc@1=c"]);
  deepEqual(drain(await open({ start: "kb", end: "kc" })), ["kb@4=b"]);
  deepEqual(drain(await open({ start: "e", end: "f" })), ["e1@3=e"]);
});

Deno.test("SegmentMerge does not bring back what was gone before a piece, though that has it", async () => {
  const archive = new TestArchive();
  const { scratch, store, clock } = archive;
  // VACUUM had dropped ka and its tombstone when the backup was taken.
  const full = await archive.backup({ from: 0, to: 4 }, [{
    level: 1,
    writes: [write("kb", 1, "b")],
  }]);
  const log = await archive.log(4, 8, [
    write("ka", 2, "a"),
    write("ka", 4, "a"),
    write("kc", 5, "c"),
  ]);
  const steps = [
    { fetched: await fetchSegment(full, { store, scratch }), after: 0, to: 4 },
    { fetched: await fetchSegment(log, { store, scratch }), after: 4, to: 8 },
  ];
  const merge = await SegmentMerge.open(steps, { scratch, clock, keeps: "newest" });
  deepEqual(drain(merge), ["kb@1=b", "kc@5=c"]);
});

Deno.test("SegmentMerge merges a long way in rounds, with few files open", async () => {
  const archive = new TestArchive();
  const { scratch, store, clock, disk } = archive;
  const steps: MergeStep[] = [];
  const all: SegmentWrite[] = [];
  const count = runCountMax * 2 + 9;
  for (let to = 1; to <= count; to++) {
    const own = [
      write("ka", to, `${to}`),
      write(`kb${to % 7}`, to, to % 3 === 0 ? undefined : "x"),
    ];
    const segment = await archive.log(to - 1, to, own);
    steps.push({ fetched: await fetchSegment(segment, { store, scratch }), after: to - 1, to });
    all.push(...own);
  }
  for (const keeps of ["all", "newest"] as const) {
    const merge = await SegmentMerge.open(steps, { scratch, clock, keeps });
    equal(disk.openFileCount, runCountMax);
    const wanted = keeps === "all" ? inOrder(all) : newestOf(all, 0, count);
    deepEqual(drain(merge), wanted.map(textOf));
    equal(disk.list(scratch.directory).length, count, "the rounds leave nothing");
  }
});
