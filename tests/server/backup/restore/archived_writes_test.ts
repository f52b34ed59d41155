import { deepEqual } from "node:assert/strict";
import { findWrites, type WriteSearch } from "../../../../server/backup/restore/archived_writes.ts";
import { SeededRandom, SystemClock } from "../../../../storage/env/mod.ts";
import { segmentName } from "../../../../storage/archive/segment.ts";
import type { SegmentWrite } from "../../../../storage/mod.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { folder, HandArchive, write } from "../hand_archive.ts";

const start = 1_760_000_000_000_000;

function find(
  { store }: HandArchive,
  search: Partial<WriteSearch> = {},
  onProgress?: (done: object) => void,
) {
  const clock = new SystemClock();
  const reading = { store, folder, disk: new MemoryDisk(), clock, scratchDirectory: "/pieces" };
  return findWrites({ ...reading, onProgress }, { range: {}, after: 0, limit: 1_000, ...search });
}

Deno.test("findWrites() finds each write once, newest first, however pieces overlap", async () => {
  const random = new SeededRandom(5);
  const writes: SegmentWrite[] = [];
  for (let at = 1; at <= 400; at++) {
    const key = `k${random.below(9)}`;
    writes.push(write(key, start + at, random.below(3) === 0 ? undefined : `${at}`));
  }
  const archive = new HandArchive();
  for (let from = start; from < start + 400;) {
    const to = Math.min(from + 1 + random.below(20), start + 400);
    await archive.log(writes, Math.max(start, from - random.below(15)), to);
    from = to;
  }
  const expected = (kept: (write: SegmentWrite) => boolean) =>
    writes.filter(kept).map(({ version }) => version).reverse();
  const versions = async (search: Partial<WriteSearch>) =>
    (await find(archive, search)).writes.map(({ version }) => version);
  deepEqual(await versions({}), expected(() => true));
  deepEqual(await versions({ limit: 7 }), expected(() => true).slice(0, 7));
  deepEqual(await versions({ kind: "delete" }), expected(({ kind }) => kind === 0));
  const range = { start: "k3", end: "k3\0" };
  deepEqual(await versions({ range }), expected(({ key }) => key === "kk3"));
  deepEqual(
    await versions({ after: start + 390 }),
    expected(({ version }) => version > start + 390),
  );
});

Deno.test("findWrites() names versions of which there is no readable log", async () => {
  const writes = [1, 11, 21, 31].map((at) => write("a", start + at, `${at}`));
  const archive = new HandArchive();
  await archive.log(writes, start, start + 10);
  const damaged = await archive.log(writes, start + 10, start + 20);
  await archive.log(writes, start + 30, start + 40);
  await archive.store.put(segmentName(damaged), new Uint8Array(500));
  const { writes: found, gaps } = await find(archive);
  deepEqual(found.map(({ version }) => version - start), [31, 1]);
  deepEqual(gaps.map(({ from, to }) => [from - start, to - start]), [[20, 30], [10, 20]]);
});

Deno.test("findWrites() reports its progress in bytes", async () => {
  const archive = new HandArchive();
  for (let at = start; at < start + 20; at++) await archive.log([], at, at + 1);
  const sizes = (await archive.store.list(`${folder}log/`)).map(({ sizeBytes }) => sizeBytes);
  const sum = (some: number[]): number => some.reduce((total, size) => total + size);
  const reports: object[] = [];
  await find(archive, {}, (done) => reports.push(done));
  deepEqual(reports, [
    { readBytes: sum(sizes.slice(-16)), totalBytes: sum(sizes) },
    { readBytes: sum(sizes), totalBytes: sum(sizes) },
  ]);
});
