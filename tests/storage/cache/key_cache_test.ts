import { deepEqual, equal, ok } from "node:assert/strict";
import { KeyCache } from "../../../storage/cache/key_cache.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { BlockBuilder } from "../../../storage/sstable/block_builder.ts";
import { Block, BlockCursor } from "../../../storage/sstable/block_reader.ts";
import { hashOfKey } from "../../../storage/sstable/bloom_filter.ts";
import { numbersTo } from "../../support/share.ts";

const usual = { keySizeBytes: 8, valueSizeBytes: 3, paddingBytes: 0, version: 7 };
const zeros = new Uint8Array(2 ** 18);

/** Returns the numbers next to each power of two. `below` makes up for the overhead of an encoding. */
function around(exponents: readonly number[], below = 2): number[] {
  return exponents.flatMap((bits) => numbersTo(below + 2).map((step) => 2 ** bits + 2 - step));
}

/** Builds a block that has two versions of the described key between other keys. */
function blockOf(prefix: string, shape: typeof usual): Block {
  const builder = new BlockBuilder({ restartInterval: 2, capacityBytes: 64 });
  const key = `${prefix}b`.padEnd(shape.keySizeBytes, "\xff");
  builder.add(`${prefix}a`, 1, EntryKind.value, zeros, 0, shape.paddingBytes);
  builder.add(key, shape.version, EntryKind.value, zeros, 0, shape.valueSizeBytes);
  builder.add(key, 1, EntryKind.value, zeros, 0, 1);
  builder.add(`${prefix}c`, shape.version, EntryKind.tombstone, zeros, 0, 0);
  return new Block(builder.finish().slice(), { path: "x", offset: 0 });
}

// Guarantee: CON-1
Deno.test("a key cache agrees with its blocks around the bound of every packed field", () => {
  const shapes = [
    ...around([4, 7, 8, 9]).map((keySizeBytes) => ({ keySizeBytes })),
    ...around([8, 15, 16, 17], 80).map((valueSizeBytes) => ({ valueSizeBytes })),
    ...around([8, 15, 16], 80).map((paddingBytes) => ({ paddingBytes })),
    ...around([16, 31, 32, 33, 52]).map((version) => ({ version })),
  ];
  const blocks = shapes.map((shape, at) => blockOf(`${at}/`, { ...usual, ...shape }));
  const cache = new KeyCache();
  for (const block of blocks) cache.add(block, Infinity);
  let hitCount = 0;
  for (const [at, block] of blocks.entries()) {
    const cursor = new BlockCursor();
    cursor.setBlock(block);
    cursor.seekToFirst();
    // The first key may have a newer entry in the previous block.
    equal(cache.find(cursor.key, hashOfKey(cursor.key)), undefined);
    for (let previous = ""; cursor.isValid; previous = cursor.key, cursor.next()) {
      const { key, version, kind, valueStart, valueEnd } = cursor;
      const found = cache.find(key, hashOfKey(key));
      if (key === previous || found === undefined) continue;
      hitCount++;
      deepEqual(
        { ...shapes[at], ...found, source: found.source === block.bytes },
        { ...shapes[at], version, kind, valueStart, valueEnd, source: true },
      );
      for (const colliding of [key.slice(0, -1), `${key.slice(0, -1)}!`, `${key}\0`]) {
        equal(cache.find(colliding, hashOfKey(key)), undefined);
      }
    }
  }
  ok(hitCount > blocks.length, `${hitCount} hits`);
});
