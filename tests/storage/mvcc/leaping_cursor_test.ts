import { deepEqual, ok } from "node:assert/strict";
import type { Engine } from "../../../storage/engine.ts";
import { treeOptions } from "../../../storage/model/options.ts";
import { drop, entryOf, fill, keysUnder } from "../../support/storage/drop_fixture.ts";
import { memoryDisk, openEngine, tinyOptions } from "../../support/storage/engine_fixture.ts";

/** Returns the keys of a whole tree, and how many hundreds of others were passed. */
function walk(engine: Engine, reverse: boolean): { keys: string[]; pauseCount: number } {
  const version = engine.applied.lastVersion;
  const cursor = engine.cursor({
    start: "",
    end: undefined,
    version,
    reverse,
    pauseAfterCount: 100,
  });
  const keys: string[] = [];
  let pauseCount = 0;
  while (cursor.isValid || cursor.isPaused) {
    if (cursor.isPaused) {
      pauseCount++;
      cursor.resume();
    } else {
      keys.push(cursor.key);
      cursor.next();
    }
  }
  cursor.close();
  return { keys: reverse ? keys.reverse() : keys, pauseCount };
}

const options = treeOptions({ table: tinyOptions.table });

for (const place of ["a memtable", "a table"]) {
  Deno.test(`A cursor leaps over dropped keys and their entries in ${place}, both ways`, async () => {
    const engine = await openEngine({ disk: memoryDisk(), options });
    const keys = ["ka", ...keysUnder("kb/", 1_000), "kb0"];
    fill(engine, [...keys.map((key) => entryOf(key)), ...keys]);
    if (place === "a table") await engine.flush();
    drop(engine, "kb/");
    const left = [entryOf("ka"), entryOf("kb0"), "ka", "kb0"];
    for (const reverse of [false, true]) {
      deepEqual(walk(engine, reverse), { keys: left, pauseCount: 0 });
    }
    // The source is newer than the drop now.
    fill(engine, [keys[500]]);
    for (const reverse of [false, true]) ok(walk(engine, reverse).keys.includes(keys[500]));
    await engine.close();
  });
}

Deno.test("A cursor leaps in a memtable with later writes, and over none of them", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  const keys = keysUnder("kb/", 5_000);
  fill(engine, keys);
  drop(engine, "kb/");
  const later = ["ka", keys[60], keys[2_000], `${keys[4_000]}x`, "kc"];
  // The new keys split the leaves of the others.
  fill(engine, later.slice(1, 3));
  fill(engine, later.slice(3));
  fill(engine, ["ka"]);
  for (const reverse of [false, true]) {
    const found = walk(engine, reverse);
    deepEqual(found.keys, later);
    ok(found.pauseCount < 5, `${found.pauseCount}`);
  }
  await engine.close();
});

Deno.test("A cursor reads no block of a table that a drop hides as a whole", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  fill(engine, keysUnder("kb/", 100));
  await engine.flush();
  drop(engine, "kb/");
  deepEqual(walk(engine, false).keys, []);
  const { blockCacheHitCount, blockCacheMissCount } = engine.statistics();
  deepEqual([blockCacheHitCount, blockCacheMissCount], [0, 0]);
  await engine.close();
});
