import { deepEqual, equal } from "node:assert/strict";
import { BlockLoads } from "../../../storage/cache/block_loads.ts";
import { ReadAheadBuffer } from "../../../storage/cache/read_ahead_buffer.ts";
import type { DiskFile } from "../../../storage/env/mod.ts";
import { ReadAhead } from "../../../storage/reads/read_ahead.ts";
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
