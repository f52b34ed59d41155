import { deepEqual, equal, ok } from "node:assert/strict";
import { EntryKind, versionMax } from "../../../storage/model/cursor.ts";
import type { Engine } from "../../../storage/engine.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import type { VisibleCursor, VisibleRange } from "../../../storage/reads/visible_cursor.ts";
import { drop, entryOf, fill, keysUnder } from "../../support/storage/drop_fixture.ts";
import { applyEntry } from "../../support/storage/engine_fixture.ts";
import { expiringAt, installKeys, openChurnEngine, remove, scan } from "./churn_fixture.ts";

const keys = keysUnder("kjob/", 600);
const middle = keys[300];
const bytes = Uint8Array.of(1);
const options = { memtableSizeBytesMax: 1_048_576, tableSizeBytesTarget: 16_384 };

/** The dead keys that a scan steps over before it looks for a cached range. */
const lookupCount = 8;

async function withDeletedKeys(): Promise<Engine & AsyncDisposable> {
  const engine = await openChurnEngine(options);
  fill(engine, keys);
  remove(engine, keys);
  return engine;
}

function startScan(engine: Engine, range: Partial<VisibleRange> = {}): VisibleCursor {
  const version = engine.applied.lastVersion;
  return engine.cursor({ start: "", end: undefined, version, pauseAfterCount: 400, ...range });
}

function finish(cursor: VisibleCursor): void {
  while (cursor.isPaused) cursor.resume();
  cursor.close();
}

const causes: Record<string, (engine: Engine, dying: string[]) => unknown> = {
  deleted: remove,
  expired: (engine, dying) => fill(engine, dying, expiringAt(engine.applied.lastVersion + 2)),
  dropped: (engine) => drop(engine, "kjob/"),
};

for (const [cause, kill] of Object.entries(causes)) {
  Deno.test(`scans skip ${cause} keys and index entries in both directions, but not in the past`, async () => {
    for (const reverse of [false, true]) {
      await using engine = await openChurnEngine(options);
      const dying = [...keys.slice(0, 100).map((key) => entryOf(key)), ...keys];
      const version = fill(engine, dying);
      for (const part of [0, 1]) {
        await engine.flush();
        kill(engine, dying.filter((_, at) => at % 2 === part));
      }
      fill(engine, [middle]);
      deepEqual(scan(engine, { reverse }).keys, [middle]);
      await engine.flush();
      for (const reverse of [false, true]) {
        const again = scan(engine, { reverse });
        deepEqual(again.keys, [middle]);
        // A drop lets the first scan leap, so that some of its runs are too short to cache.
        ok(again.stepCount <= (cause === "dropped" ? 100 : 2 * lookupCount), `${again.stepCount}`);
      }
      deepEqual(scan(engine, { version }).keys, dying);
    }
  });
}

Deno.test("a job table takes constant work to scan at current, lagging and fixed versions", async () => {
  await using engine = await withDeletedKeys();
  const fixed = engine.applied.lastVersion;
  for (const [round, job] of keysUnder("kjob/z", 100).entries()) {
    const current = fill(engine, [job]);
    for (const version of [current, current - 1, Math.max(fixed, current - 7), fixed]) {
      const end = version === fixed ? "kjob/z" : undefined;
      const { keys: live, stepCount } = scan(engine, { version, end });
      deepEqual(live, version === current ? [job] : []);
      if (round > 5) ok(stepCount <= 3 * lookupCount, `${stepCount} in round ${round}`);
    }
    remove(engine, [job]);
  }
});

Deno.test("scans of any number of past versions come to skip", async () => {
  await using engine = await withDeletedKeys();
  const versions = keysUnder("ka", 10).map(() => applyEntry(engine, [])).reverse();
  for (const version of versions) scan(engine, { version });
  for (const version of versions) ok(scan(engine, { version }).stepCount <= lookupCount);
});

Deno.test("sessions at random positions split a dead range only while they live", async () => {
  await using engine = await withDeletedKeys();
  const random = new SeededRandom(1);
  scan(engine);
  for (let round = 0; round < 100; round++) {
    const key = `${keys[random.below(keys.length)]}x`;
    fill(engine, [key], expiringAt(engine.applied.lastVersion + 2));
    const { keys: live, stepCount } = scan(engine, { reverse: round % 2 === 0 });
    deepEqual(live, [key]);
    ok(stepCount <= 4 * lookupCount, `${stepCount} in round ${round}`);
  }
});

Deno.test("an abandoned scan keeps its progress through a dead range", async () => {
  await using engine = await withDeletedKeys();
  startScan(engine, { pauseAfterCount: 550 }).close();
  ok(scan(engine).stepCount < 100);
});

Deno.test("a write behind a paused scan stays visible, however many flushes surround it", async () => {
  for (const order of ["w", "wf", "fw", "fwf", "fwff"]) {
    for (const isLate of [false, true]) {
      await using engine = await withDeletedKeys();
      const version = applyEntry(engine, []);
      const cursor = startScan(engine);
      for (const step of order) {
        if (step === "f") await engine.flush();
        else {
          engine.writeLate(
            middle,
            isLate ? version : engine.applied.lastVersion + 1,
            EntryKind.value,
            bytes,
            0,
            1,
          );
        }
        applyEntry(engine, []);
      }
      finish(cursor);
      const after = scan(engine);
      deepEqual(after.keys, [middle], order);
      if (order.length <= 2) ok(after.stepCount <= 2 * lookupCount, order);
    }
  }
});

Deno.test("a value that replaces a tombstone of the same version behind a scan stays visible", async () => {
  await using engine = await withDeletedKeys();
  const version = engine.applied.lastVersion + 1;
  engine.write(middle, version, EntryKind.tombstone, bytes, 0, 0);
  const cursor = startScan(engine, { version });
  fill(engine, [middle]);
  finish(cursor);
  deepEqual(scan(engine).keys, [middle]);
});

Deno.test("a scan of the past does not hide a key that was written again", async () => {
  for (const reverse of [false, true]) {
    for (const versionCount of [1, 30]) {
      await using engine = await withDeletedKeys();
      for (let count = 0; count < versionCount; count++) remove(engine, [middle]);
      const version = fill(engine, [middle]) - 1;
      deepEqual(scan(engine, { version, reverse }).keys, []);
      deepEqual(scan(engine).keys, [middle]);
    }
  }
});

Deno.test("a scan of the future does not hide values that have yet to expire", async () => {
  await using engine = await openChurnEngine(options);
  fill(engine, keys, expiringAt(10));
  deepEqual(scan(engine, { version: 10 }).keys, []);
  remove(engine, keys.slice(0, 20));
  deepEqual(scan(engine, { version: 9 }).keys, keys.slice(20));
});

Deno.test("a drop hides nothing while its entry is suspended, or after it is retracted", async () => {
  await using engine = await withDeletedKeys();
  const live = keys.slice(10, 15);
  const version = fill(engine, live) + 1;
  engine.heedDrops([{ prefix: "kjob/0001", version }]);
  deepEqual(scan(engine, { version }).keys, []);
  engine.suspend();
  deepEqual(scan(engine, { version: versionMax }).keys, live);
  engine.resume();
  engine.retract();
  applyEntry(engine, []);
  deepEqual(scan(engine).keys, live);
});

Deno.test("dead ranges do not cross the installation of a snapshot", async () => {
  await using engine = await withDeletedKeys();
  const cursor = startScan(engine);
  scan(engine);
  await installKeys(engine, [middle]);
  finish(cursor);
  remove(engine, keys.slice(0, 20));
  deepEqual(scan(engine).keys, [middle]);
  equal(scan(engine).stepCount, 20);
});
