import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { MergedStore } from "../../../sharding/router/merged_store.ts";
import { treeKeyOf, treeRange, userKeyOf } from "../../../sharding/shard/model/key_codec.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import type { StoreCursor } from "../../../sharding/shard/model/replica_store.ts";
import { sumBy } from "../../../storage/env/mod.ts";
import { EntryKind, ReadTask } from "../../../storage/mod.ts";
import { applyEntry, memoryDisk, openEngine } from "../../support/storage/engine_fixture.ts";
import { ModelStore } from "../../support/sharding/model_store.ts";
import * as fc from "../../support/fast_check.ts";

const bytes = Uint8Array.of(0, 1);

function keysOf(cursor: StoreCursor): string[] {
  const keys: string[] = [];
  while (cursor.isValid || cursor.isPaused) {
    if (cursor.isPaused) {
      cursor.resume();
    } else {
      keys.push(userKeyOf(cursor.key));
      cursor.next();
    }
  }
  cursor.close();
  return keys;
}

Deno.test("MergedStore reads several trees as if they were one, both ways", async () => {
  const anyKeys = fc.uniqueArray(fc.string({ minLength: 1, maxLength: 4 }), { maxLength: 40 });
  await fc.assert(
    fc.property(anyKeys, fc.boolean(), fc.integer({ min: 2, max: 5 }), (keys, reverse, count) => {
      const latin = keys.map((key) => key.replace(/[^a-zA-Z0-9/{}]/g, "x"));
      const unique = [...new Set(latin)];
      const map = new ShardMap(count, { kind: "tag" });
      const stores = Array.from({ length: count }, () => new ModelStore());
      for (const [at, key] of unique.entries()) {
        stores[map.shardOf(key)].write(treeKeyOf(key), at + 1, EntryKind.value, bytes, 0, 2);
      }
      const merged = new MergedStore(map, stores);
      const range = { ...treeRange({}), version: 100, reverse };
      const sorted = unique.toSorted((left, right) => (left < right ? -1 : 1) * (reverse ? -1 : 1));
      deepEqual(keysOf(merged.cursor(range)), sorted);
      for (const [at, key] of unique.entries()) {
        equal(merged.get(treeKeyOf(key), 100)?.version, at + 1);
        equal(merged.entry(treeKeyOf(key), 100)?.version, at + 1);
        equal([...merged.versions(treeKeyOf(key), 100)].length, 1);
      }
    }),
  );
});

Deno.test("MergedStore.cursor() goes on after a pause of any tree, in order", () => {
  const cursorOver = (steps: (string | undefined)[]): StoreCursor => {
    const cursor = {
      isValid: false,
      isPaused: false,
      key: "",
      version: 1,
      source: bytes,
      valueStart: 0,
      valueEnd: 2,
      next: () => {
        const step = steps.shift();
        cursor.isPaused = step === undefined && steps.length > 0;
        cursor.isValid = step !== undefined;
        cursor.key = step ?? "";
      },
      resume: () => cursor.next(),
      close: () => void closedCount++,
    };
    cursor.next();
    return cursor;
  };
  let closedCount = 0;
  const storeOf = (steps: (string | undefined)[]) =>
    Object.assign(new ModelStore(), { cursor: () => cursorOver(steps) });
  const map = new ShardMap(2, { kind: "whole" });
  const stores = [storeOf(["kb", undefined, "kc", "ke"]), storeOf([undefined, "ka", "kd"])];
  const merged = new MergedStore(map, stores);
  deepEqual(keysOf(merged.cursor({ start: "k", end: "l", version: 1 })), ["a", "b", "c", "d", "e"]);
  equal(closedCount, 2);
});

Deno.test("MergedStore.cursor() closes what is open if one tree cannot be read", () => {
  let closedCount = 0;
  const sound = Object.assign(new ModelStore(), {
    cursor: () => ({ close: () => void closedCount++ }) as unknown as StoreCursor,
  });
  const damaged = Object.assign(new ModelStore(), {
    cursor: () => {
      throw new Error("a block is not what was written");
    },
  });
  const merged = new MergedStore(new ShardMap(2, { kind: "tag" }), [sound, damaged]);
  throws(() => merged.cursor({ start: "k", end: "l", version: 1 }), /a block/);
  equal(closedCount, 1);
});

Deno.test("a cursor over many shards keeps the large blocks of only a few, and misses no value", async () => {
  const map = new ShardMap(32, { kind: "tag" });
  const keys = Array.from({ length: 160 }, (_, at) => `k${String(at).padStart(3, "0")}`);
  const textOf = (key: string): string => key.padEnd(keys.indexOf(key) % 3 === 0 ? 4 : 500_000);
  const deleted = keys.filter((_, at) => at % 7 === 0);
  await using stack = new AsyncDisposableStack();
  const cursors: StoreCursor[] = [];
  const engines = await Promise.all(Array.from({ length: map.count }, async (_, shard) => {
    const engine = await openEngine({ disk: memoryDisk() });
    stack.defer(() => engine.close());
    const writes = (some: string[], valueOf: (key: string) => string | undefined) =>
      some.filter((key) => map.shardOf(key) === shard)
        .map((key) => ({ key: treeKeyOf(key), value: valueOf(key) }));
    applyEntry(engine, writes(keys, textOf));
    await engine.flush();
    applyEntry(engine, writes(deleted, () => undefined));
    const open = engine.cursor.bind(engine);
    engine.cursor = (range) => {
      const cursor = open(range);
      cursors.push(cursor);
      return cursor;
    };
    return engine;
  }));
  const wanted = keys.filter((key) => !deleted.includes(key)).map(textOf);
  for (
    const [mode, reverse] of (["sync", "async"] as const).flatMap((mode) =>
      [[mode, false], [mode, true]] as const
    )
  ) {
    for (const engine of engines) engine.readPolicy.mode = mode;
    cursors.length = 0;
    using task = new ReadTask();
    const cursor = new MergedStore(map, engines).cursor({
      ...treeRange({}),
      version: 2,
      reverse,
      task,
    });
    const found: string[] = [];
    while (cursor.isValid || cursor.isPaused) {
      if (cursor.isPaused) {
        await task.pause();
        cursor.resume();
        continue;
      }
      const heldBytes = sumBy(cursors, ({ loadedBytes = 0 }) => loadedBytes);
      if (found.length < 4) ok(heldBytes < 11_000_000, `${heldBytes} bytes`);
      found.push(
        new TextDecoder().decode(cursor.source.subarray(cursor.valueStart, cursor.valueEnd)),
      );
      cursor.next();
    }
    cursor.close();
    deepEqual(found, reverse ? wanted.toReversed() : wanted);
  }
});
