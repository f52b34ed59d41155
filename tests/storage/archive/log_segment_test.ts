import { deepEqual, equal, notEqual, rejects } from "node:assert/strict";
import { fetchSegment } from "../../../storage/archive/fetched_segment.ts";
import { segmentName } from "../../../storage/archive/segment.ts";
import { SegmentMerge } from "../../../storage/archive/segment_merge.ts";
import { segmentSeed } from "../../../storage/archive/log_segment.ts";
import { drain, folder, inOrder, metadata, TestArchive, textOf, write } from "./archive_fixture.ts";

Deno.test("writeLogSegment() keeps every write once, in any order, and its note", async () => {
  const archive = new TestArchive();
  const { scratch, clock, store, disk } = archive;
  const writes = [write("kb", 3), write("ka", 2, "x"), write("kb", 5, "y"), write("ka", 2, "x")];
  const segment = await archive.log(1, 5, writes);
  deepEqual(disk.list(scratch.directory), [], "nothing is left in the scratch folder");
  const fetched = await fetchSegment(segment, { store, scratch });
  deepEqual(fetched.metadata, metadata);
  const merge = await SegmentMerge.open([{ fetched, after: 1, to: 5 }], {
    scratch,
    clock,
    keeps: "all",
  });
  deepEqual(drain(merge), ["ka@2=x", "kb@5=y", "kb@3=-"]);
});

Deno.test("writeLogSegment() sorts more writes than one step does", async () => {
  const archive = new TestArchive();
  const { scratch, clock, store } = archive;
  const writes = Array.from(
    { length: 5_000 },
    (_, index) => write(`k${index * 7_919 % 1_009}`, 1 + index % 37, "x"),
  );
  const fetched = await fetchSegment(await archive.log(0, 37, writes), { store, scratch });
  const step = { fetched, after: 0, to: 37 };
  const merge = await SegmentMerge.open([step], { scratch, clock, keeps: "all" });
  deepEqual(drain(merge), inOrder(writes).map(textOf));
});

Deno.test("writeLogSegment() writes a piece without a write", async () => {
  const archive = new TestArchive();
  const { scratch, store } = archive;
  const fetched = await fetchSegment(await archive.log(1, 5, []), { store, scratch });
  equal(fetched.metadata.clusterId, "ab");
});

Deno.test("a piece under the name of another is damaged, a copy that is kept is not", async () => {
  const archive = new TestArchive();
  const { scratch, store } = archive;
  const segment = await archive.log(1, 5, [write("ka", 2, "x")]);
  const bytes = await archive.get(segmentName(segment));
  const kept = { ...segment, folder: `${folder}kept/year-2026/` };
  equal(segmentSeed(kept), segmentSeed(segment));
  await store.put(segmentName(kept), bytes);
  await fetchSegment(kept, { store, scratch });
  for (const other of [{ ...segment, to: 6 }, { ...segment, folder: "past-00000002/" }]) {
    notEqual(segmentSeed(other), segmentSeed(segment));
    await store.put(segmentName(other), bytes);
    await rejects(fetchSegment(other, { store, scratch }), { code: "object_damaged" });
  }
});
