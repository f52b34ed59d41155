import { deepEqual, equal } from "node:assert/strict";
import { BlockLoads } from "../../../storage/cache/block_loads.ts";
import { ReadAheadBuffer } from "../../../storage/cache/read_ahead_buffer.ts";
import type { DiskFile } from "../../../storage/env/mod.ts";
import { ReadAhead } from "../../../storage/reads/read_ahead.ts";
import { ReadTask } from "../../../storage/reads/read_task.ts";
import type { SstableReader } from "../../../storage/reads/sstable_reader.ts";

const sizeBytes = 300_000;
const handleOf = (block: number) => ({ offset: block * sizeBytes, sizeBytes });
/** Each block is filled with its number. */
const file = {
  readSync: (target, position) => target.fill(position / sizeBytes).length,
  read: (target, _position) => Promise.resolve(target.length),
} as DiskFile;

Deno.test("ReadAheadBuffer reuses its memory for blocks above its initial size", () => {
  for (const isReused of [true, false]) {
    const buffer = new ReadAheadBuffer(1_024, { isReused });
    const [first, second] = [1, 2].map((block) => buffer.read(file, handleOf(block), Infinity));
    deepEqual(second, new Uint8Array(sizeBytes).fill(2));
    equal(first.buffer === second.buffer, isReused);
  }
});

Deno.test("A scan pins two large blocks of a table", async () => {
  const blocks = [0, 1, 2, 3, 4];
  const loads = new BlockLoads(file);
  const index = { blockCount: blocks.length, handleOf, find: () => blocks.length };
  const meta = { smallestKey: "a", largestKey: "z" };
  const table = { ...index, index, meta, loads, hasMetadata: true, isResident: () => false };
  using readAhead = new ReadAhead();
  for (const block of blocks) {
    readAhead.add(table as unknown as SstableReader, block);
    await readAhead.load(`k${block}`);
  }
  deepEqual(blocks.filter((block) => loads.get(block) !== undefined), [3, 4]);
});

Deno.test("The scans of one task pin large blocks only within the shared memory", async () => {
  const policy = {};
  const index = { blockCount: 1, handleOf, find: () => 1 };
  using task = new ReadTask();
  using stack = new DisposableStack();
  const scans = Array.from({ length: 200 }, () => {
    const loads = new BlockLoads(file);
    const table = { ...index, index, loads, policy, hasMetadata: true, isResident: () => false };
    const readAhead = stack.use(new ReadAhead({}, task));
    return () => {
      readAhead.add(table as unknown as SstableReader, 0);
      task.waitFor(readAhead.load());
      return loads.get(0) !== undefined;
    };
  });
  const deferred = scans.filter((scan) => !scan());
  equal(scans.length - deferred.length, Math.floor(2 ** 24 / sizeBytes));
  await task.pause();
  equal(deferred.filter((scan) => scan()).length, 1);
  await task.pause();
});
