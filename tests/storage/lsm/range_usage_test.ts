import { deepEqual, equal, ok } from "node:assert/strict";
import { createHash } from "node:crypto";
import { Slices } from "../../../storage/env/mod.ts";
import type { Engine, Horizons } from "../../../storage/mod.ts";
import {
  applyEntry,
  memoryDisk,
  openEngine,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";

const options = { ...tinyOptions, memtableSizeBytesMax: 9_000_000, level0FileCountCompact: 7 };
const clock = { monotonicMs: () => 0, yield: () => Promise.resolve() };
let noiseCount = 0;

/** Returns bytes that do not compress. */
function noise(length: number): string {
  return createHash("shake128", { outputLength: length }).update(String(noiseCount++)).digest()
    .toString("latin1");
}

async function usageOf(engine: Engine, prefix: string, given: Partial<Horizons> = {}) {
  const { liveBytes, retainedBytes } = await engine.usageOf({
    ranges: [{ start: prefix, end: `${prefix}\xff` }],
    version: engine.applied.lastVersion,
    horizons: { ...engine.applied.horizons, ...given },
    preciseFromBytes: prefix === "kp" ? 0 : Infinity,
    slices: new Slices(clock),
  });
  return [liveBytes, retainedBytes];
}

Deno.test("Engine.usageOf() tells live from retained bytes, and counts neither dead ones nor neighbors", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  const put = (key: string, length?: number) =>
    applyEntry(engine, [{ key, value: length === undefined ? undefined : noise(length) }]);
  put("kb1", 1_000);
  const overwritten = put("kb1", 2_000);
  put("kb2", 4_000);
  const deleted = put("kb2");
  for (const key of ["ka", "kc"]) put(key, 30_000);
  put("kbb", 5);
  const rule = { prefix: "kb", retentionMicros: undefined, isRetired: false, version: deleted };
  const drops = [{ prefix: "kb", version: deleted }];
  const catalog = { indexes: [], partitionings: [], drops };
  const cases: [Partial<Horizons>, number[]][] = [
    [{}, [2, 5]],
    [{ userVersion: overwritten }, [2, 4]],
    [{ userVersion: deleted }, [2, 0]],
    [{ rules: [{ ...rule, versionCount: 2 }] }, [2, 5]],
    [{ rules: [{ ...rule, versionCount: 1 }] }, [2, 0]],
    [{ catalog }, [0, 7]],
    [{ catalog, rules: [{ ...rule, versionCount: 2 }] }, [0, 0]],
  ];
  for (const _place of ["memory", "table"]) {
    for (const [horizons, kilobytes] of cases) {
      const usage = await usageOf(engine, "kb", horizons);
      deepEqual(
        usage.map((bytes) => Math.round(bytes / 1_000)),
        kilobytes,
        JSON.stringify(horizons),
      );
    }
    const [small] = await usageOf(engine, "kbb");
    ok(small > 0 && small < 30, String(small));
    await engine.flush();
  }
  await engine.close();
});

Deno.test("Engine.usageOf() estimates a large range, and finds nothing in one that was emptied", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  for (const [prefix, tolerance] of [["kp", 0.05], ["kr", 0.25]] as const) {
    const write = async (step: number, isDelete = false) => {
      const keys = Array.from({ length: 2_000 / step }, (_, at) => prefix + (10_000 + at * step));
      applyEntry(engine, keys.map((key) => ({ key, value: isDelete ? undefined : noise(500) })));
      await engine.flush();
    };
    await write(1);
    await write(2);
    const [live, retained] = await usageOf(engine, prefix);
    ok(Math.abs(live / 1_020_000 - 1) < tolerance, String(live));
    ok(Math.abs(retained / 510_000 - 1) < 2 * tolerance, String(retained));
    await write(1, true);
    equal((await usageOf(engine, prefix))[0], 0);
    deepEqual(await usageOf(engine, prefix, { userVersion: engine.applied.lastVersion }), [0, 0]);
  }
  await engine.close();
});

Deno.test("Engine.usageOf() does not mistake a few live keys among dead ones for a full range", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  const keys = Array.from({ length: 4_000 }, (_, at) => `k${10_000 + at}`);
  applyEntry(engine, keys.map((key) => ({ key, value: noise(500) })));
  await engine.flush();
  const measure = async (start: string) => {
    const { liveBytes } = await engine.usageOf({
      ranges: [{ start, end: "l" }],
      version: engine.applied.lastVersion,
      horizons: { ...engine.applied.horizons, userVersion: engine.applied.lastVersion },
      preciseFromBytes: 600,
      slices: new Slices(clock),
    });
    return liveBytes;
  };
  ok(await measure("k") > 2_000_000);
  applyEntry(engine, keys.slice(8).map((key) => ({ key, value: undefined })));
  await engine.flush();
  // One sampled entry stands for two.
  for (const [at, key] of keys.slice(0, 8).entries()) ok(await measure(key) < 540 * (8 - at), key);
  await engine.close();
});
