import { deepEqual, equal, ok } from "node:assert/strict";
import type { Engine } from "../../../storage/mod.ts";
import { drop, fill, keysUnder } from "../../support/storage/drop_fixture.ts";
import {
  applyEntry,
  memoryDisk,
  openEngine,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";

const options = { ...tinyOptions, memtableSizeBytesMax: 900_000, level0FileCountCompact: 7 };
const keyOf = (number: number) => `k${10_000 + number}`;

function write(engine: Engine, [start, end, step]: number[], value: string | undefined): void {
  const length = Math.ceil((end - start) / step);
  applyEntry(engine, Array.from({ length }, (_, at) => ({ key: keyOf(start + at * step), value })));
}

Deno.test("Engine.sizeOf() counts tables and memtables, takes deletes back, and is exact for a few keys", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  const sizeOf = (start: number, end: number) =>
    engine.sizeOf({ start: keyOf(start), end: keyOf(end) });
  const near = (found: number, wanted: number) =>
    ok(Math.abs(found - wanted) <= wanted / 10, `${found}, want ${wanted}`);
  deepEqual(sizeOf(0, 9), { count: 0, sizeBytes: 0 });
  // The blocks of another space have other numbers of entries.
  applyEntry(engine, [..."abcdef"].map((key) => ({ key, value: "x".repeat(9_000) })));
  write(engine, [0, 4_000, 2], "value");
  await engine.flush();
  near(sizeOf(500, 3_500).count, 1_500);
  near(sizeOf(0, 4_000).sizeBytes, engine.tableSizeBytes - 6 * 9_000 - 6_000);
  write(engine, [1, 4_000, 2], "value");
  near(sizeOf(500, 3_500).count, 3_000);
  write(engine, [0, 4_000, 4], undefined);
  write(engine, [1, 4_000, 4], undefined);
  near(sizeOf(500, 3_500).count, 1_500);
  await engine.flush();
  near(sizeOf(500, 3_500).count, 1_500);
  write(engine, [2, 4_000, 4], "again");
  deepEqual(sizeOf(1_000, 1_200), { count: 100, sizeBytes: 1_100 });
  equal(sizeOf(1_002, 1_003).count, 1);
  await engine.close();
});

Deno.test("Engine.sizeOf() counts no dropped key in a table or memtable that has others", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  const countOf = (prefix: string) => engine.sizeOf({ start: prefix, end: `${prefix}~` }).count;
  const counts = () => ["ka/", "kb/", "kc/"].map((prefix) => Math.round(countOf(prefix) / 500));
  for (const prefix of ["ka/", "kb/", "kc/"]) fill(engine, keysUnder(prefix, 1_000));
  await engine.flush();
  fill(engine, keysUnder("kb/more/", 1_000));
  applyEntry(engine, keysUnder("kb/", 500).map((key) => ({ key, value: undefined })));
  deepEqual(counts(), [2, 3, 2]);
  drop(engine, "kb/");
  deepEqual([countOf("kb/"), counts()], [0, [2, 0, 2]]);
  fill(engine, keysUnder("kb/", 500));
  deepEqual(counts(), [2, 1, 2]);
  await engine.flush();
  deepEqual(counts(), [2, 1, 2]);
  await engine.close();
});

Deno.test("Engine.bytesOf() counts old versions and deleted values, and nothing of its neighbours", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  const bytesOf = (letter: string) => engine.bytesOf({ start: `k${letter}`, end: `k${letter}~` });
  for (const value of ["x".repeat(5_000), "y".repeat(5_000), undefined]) {
    applyEntry(engine, [{ key: "ka", value: "z".repeat(20_000) }, { key: "kc", value }]);
  }
  applyEntry(engine, [{ key: "kd", value: "small" }, { key: "ke", value: "z".repeat(20_000) }]);
  deepEqual([..."bcd"].map(bytesOf), [0, 10_006, 7]);
  await engine.flush();
  for (let look = 0; look < 2; look++) {
    const [a, b, c, d] = [..."abcd"].map(bytesOf);
    deepEqual([a, b, c].map((bytes) => Math.round(bytes / 1_000)), [60, 0, 10]);
    ok(b === 0 && d > 0 && d < 100, `${b} and ${d}`);
  }
  await engine.close();
});
