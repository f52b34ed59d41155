import { equal, ok, strictEqual, throws } from "node:assert/strict";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { BlockCache } from "../../../storage/cache/block_cache.ts";
import { KeyCache } from "../../../storage/cache/key_cache.ts";
import { BlockBuilder } from "../../../storage/sstable/block_builder.ts";
import { Block } from "../../../storage/sstable/block_reader.ts";
import * as fc from "../../support/fast_check.ts";
import { expectedInvariant } from "../../support/invariants.ts";

function block(valueSizeBytes: number): Block {
  const builder = new BlockBuilder({ restartInterval: 16, capacityBytes: 64 });
  builder.add("k", 1, EntryKind.value, new Uint8Array(valueSizeBytes), 0, valueSizeBytes);
  return new Block(builder.finish().slice(), { path: "x", offset: 0 });
}

const unit = block(0).chargeBytes;

Deno.test("BlockCache.get() returns the block of a table, and counts hits and misses", () => {
  const cache = new BlockCache(10 * unit);
  const [left, right] = [cache.register(2), cache.register(2)];
  const [first, second] = [block(0), block(0)];
  cache.set(left, 1, first);
  cache.set(right, 1, second);
  strictEqual(cache.get(left, 1), first);
  strictEqual(cache.get(right, 1), second);
  equal(cache.get(left, 0), undefined);
  equal(cache.hitCount, 2);
  equal(cache.missCount, 1);
  equal(cache.sizeBytes, 2 * unit);
});

Deno.test("BlockCache.set() evicts the oldest unused block", () => {
  const cache = new BlockCache(3 * unit);
  const table = cache.register(5);
  for (let index = 0; index < 3; index++) cache.set(table, index, block(0));
  cache.get(table, 0);
  cache.set(table, 3, block(0));
  ok(cache.get(table, 0) !== undefined);
  equal(cache.get(table, 1), undefined);
  ok(cache.get(table, 2) !== undefined);
  ok(cache.get(table, 3) !== undefined);
});

Deno.test("BlockCache.set() ignores a block above the capacity and keeps the others", () => {
  const cache = new BlockCache(2 * unit);
  const table = cache.register(2);
  cache.set(table, 0, block(0));
  cache.set(table, 1, block(4 * unit));
  ok(cache.get(table, 0) !== undefined);
  equal(cache.get(table, 1), undefined);
});

Deno.test("BlockCache.set() replaces a block and its charge", () => {
  const cache = new BlockCache(10 * unit);
  const table = cache.register(1);
  cache.set(table, 0, block(0));
  const second = block(0);
  cache.set(table, 0, second);
  strictEqual(cache.get(table, 0), second);
  equal(cache.sizeBytes, unit);
});

Deno.test("BlockCache.drop() removes the blocks of one table only", () => {
  const cache = new BlockCache(10 * unit);
  const [left, right] = [cache.register(3), cache.register(3)];
  for (let index = 0; index < 3; index++) {
    cache.set(left, index, block(0));
    cache.set(right, index, block(0));
  }
  cache.drop(left);
  equal(cache.sizeBytes, 3 * unit);
  equal(cache.get(left, 0), undefined);
  ok(cache.get(right, 2) !== undefined);
  cache.drop(right);
  equal(cache.sizeBytes, 0);
});

Deno.test("BlockCache does not keep rebuilding key caches that do not fit beside its hot blocks", () => {
  const builder = new BlockBuilder({ restartInterval: 16, capacityBytes: 64 });
  for (const key of "abcdefgh") builder.add(key, 1, EntryKind.value, new Uint8Array(64), 0, 64);
  const hot = new Block(builder.finish().slice(), { path: "x", offset: 0 });
  const cache = new BlockCache(100 * hot.chargeBytes);
  const table = cache.register(101);
  for (let index = 100; index >= 0; index--) cache.set(table, index, hot);
  const { prototype, prototype: { add } } = KeyCache;
  using stack = new DisposableStack();
  stack.defer(() => void (prototype.add = add));
  let addedCount = 0;
  prototype.add = function (this: KeyCache, ...given: Parameters<typeof add>) {
    addedCount++;
    add.apply(this, given);
  };
  for (let count = 0; count < 100_000; count++) {
    if (cache.get(table, count % 95, true) === undefined) cache.set(table, count % 95, hot);
  }
  ok(addedCount > 0 && addedCount < 600, `${addedCount} blocks were added`);
});

Deno.test("BlockCache of capacity 0 keeps nothing", () => {
  const cache = new BlockCache(0);
  const table = cache.register(1);
  cache.set(table, 0, block(0));
  equal(cache.get(table, 0), undefined);
  throws(() => new BlockCache(-1), expectedInvariant());
});

Deno.test("BlockCache stays within its capacity and never returns a wrong block", async () => {
  const action = fc.record({
    table: fc.nat(2),
    index: fc.nat(9),
    what: fc.constantFrom("get", "get", "set", "set", "drop"),
    size: fc.nat(2_000),
  });
  await fc.assert(
    fc.property(fc.array(action, { maxLength: 200 }), (actions) => {
      const cache = new BlockCache(8 * unit);
      const tables = [0, 1, 2].map(() => cache.register(10));
      const model = new Map<string, Block>();
      for (const { table, index, what, size } of actions) {
        const place = `${table}/${index}`;
        if (what === "get") {
          const found = cache.get(tables[table], index);
          if (found !== undefined) strictEqual(found, model.get(place));
        } else if (what === "set") {
          const fresh = block(size);
          model.set(place, fresh);
          cache.set(tables[table], index, fresh);
          if (fresh.chargeBytes <= cache.capacityBytes) {
            strictEqual(tables[table].slots.get(index)?.block, fresh);
          } else model.delete(place);
        } else {
          cache.drop(tables[table]);
          for (let at = 0; at < 10; at++) model.delete(`${table}/${at}`);
        }
        const held = tables.flatMap(({ slots }) => [...slots.values()]);
        equal(cache.sizeBytes, held.reduce((sum, slot) => sum + slot.chargeBytes, 0));
        ok(cache.sizeBytes <= cache.capacityBytes);
      }
    }),
  );
});

Deno.test("BlockCache.admits() takes a block once full only if it was missed shortly before", () => {
  const cache = new BlockCache(16 * unit);
  const table = cache.register(100);
  const read = (index: number): boolean => {
    if (cache.get(table, index) !== undefined) return true;
    if (cache.admits(table, index)) cache.set(table, index, block(0));
    return false;
  };
  // Until the first block has to leave, each one is taken.
  for (let index = 0; index < 17; index++) equal(read(index), false);
  equal(cache.sizeBytes, 16 * unit);
  const kept = [...table.slots.keys()];
  for (let index = 20; index < 60; index++) equal(read(index), false);
  equal(kept.findIndex((index) => !table.slots.has(index)), -1);
  // Of 16 blocks, four misses later it still counts, five misses later it does not.
  for (const index of [70, 71, 72, 73, 70]) equal(read(index), false);
  equal(read(70), true);
  for (const index of [80, 81, 82, 83, 84, 80]) equal(read(index), false);
  equal(read(80), false);
});

Deno.test("BlockCache.admits() agrees with a list of all misses", async () => {
  const action = fc.oneof(
    { weight: 20, arbitrary: fc.record({ what: fc.constant("read"), index: fc.nat(19) }) },
    { weight: 4, arbitrary: fc.record({ what: fc.constant("scan"), index: fc.nat(19) }) },
    { weight: 1, arbitrary: fc.record({ what: fc.constant("drop"), index: fc.nat(19) }) },
  );
  await fc.assert(
    fc.property(fc.array(action, { maxLength: 300 }), fc.nat(12), (actions, roomCount) => {
      const cache = new BlockCache(roomCount * unit);
      const tables = [cache.register(10), cache.register(10)];
      const heldCount = () => tables.flatMap(({ slots }) => [...slots.values()]).length;
      const misses: string[] = [];
      let isFull = roomCount === 0;
      for (const { what, index } of actions) {
        const table = tables[index % 2];
        const place = index >> 1;
        if (what === "drop") {
          if (table.slots.size > 0) isFull = false;
          cache.drop(table);
          continue;
        }
        if (cache.get(table, place) !== undefined) continue;
        if (what === "read") {
          misses.push(`${index}`);
          // A place that was never missed counts as missed before the first miss.
          const last = misses.slice(0, -1).lastIndexOf(`${index}`) + 1;
          const isWanted = !isFull || misses.length - last <= Math.ceil(heldCount() / 4);
          equal(cache.admits(table, place), isWanted);
          if (!isWanted) continue;
        } else misses.push("scan");
        if (roomCount === 0) continue;
        if (heldCount() === roomCount) isFull = true;
        cache.set(table, place, block(0));
      }
      equal(cache.missCount, misses.length);
    }),
    { numRuns: 500 },
  );
});
