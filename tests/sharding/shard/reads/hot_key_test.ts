import { deepEqual, equal, ok } from "node:assert/strict";
import { mock } from "node:test";
import { probe } from "../../../../sharding/shard/commands/footprint.ts";
import type { KeyVersion } from "../../../../sharding/shard/api/database.ts";
import { encodeHead } from "../../../../sharding/shard/model/value.ts";
import { readHistory } from "../../../../sharding/shard/reads/history.ts";
import type { Engine } from "../../../../storage/engine.ts";
import { ByteWriter, finishSteps, latin1Decode, SystemClock } from "../../../../storage/env/mod.ts";
import { EntryColumns } from "../../../../storage/memtable/entry_columns.ts";
import { type Horizons, noHorizons, versionMax } from "../../../../storage/mod.ts";
import { treeOptions } from "../../../../storage/model/options.ts";
import { BlockCursor } from "../../../../storage/sstable/block_reader.ts";
import { countRule } from "../../../storage/mvcc/rule_fixture.ts";
import { applyEntry, memoryDisk, openEngine } from "../../../support/storage/engine_fixture.ts";

const clock = new SystemClock();

/** Opens a tree in which `a` has every second version. Some are tombstones, and some values expire at once. */
async function openHot(count: number): Promise<Engine> {
  const engine = await openEngine({ disk: memoryDisk(), options: treeOptions({}) });
  for (let number = 1; number <= count; number++) {
    applyEntry(engine, []);
    const out = new ByteWriter();
    encodeHead(out, { contentType: "a/b", expiry: number % 3 === 0 ? 2 * number + 1 : undefined });
    const value = number % 5 === 0 ? undefined : latin1Decode(out.view(), 0, out.length);
    applyEntry(engine, [{ key: "ka", value }]);
  }
  return engine;
}

async function history(
  store: Engine,
  page: { readonly limit: number; readonly before?: number },
  horizons: Horizons = noHorizons,
): Promise<readonly KeyVersion[]> {
  const source = { store, clock, horizons, version: store.applied.lastVersion };
  return (await readHistory("ka", { deadlineMs: Infinity, ...page }, source)).versions;
}

function versionsOf(entries: Iterable<{ readonly version: number } | undefined>): number[] {
  return Array.from(entries, (entry) => entry?.version ?? 0)
    .filter((version) => version > span.after && version <= span.through);
}

const span = { start: "ka", end: "kb", after: 2_000, through: 2_004 };
const reads: Readonly<Record<string, (store: Engine) => unknown>> = {
  "a page of history": async (store) =>
    equal((await history(store, { limit: 2, before: 2_001 })).length, 2),
  "the writes of a span": (store) =>
    deepEqual(versionsOf(store.rawEntries({ ...span, startVersion: versionMax })), [2_004, 2_002]),
  "the copy of a span": (store) => deepEqual(versionsOf(store.entries(span)), [2_002, 2_004]),
  "the recent entries": (store) =>
    deepEqual(versionsOf([...store.recentEntries(span)].flat()), [2_004, 2_002]),
  "the check of a range": (store) => {
    equal(finishSteps(store.hasWrites(span)), true);
    equal(finishSteps(store.hasWrites({ ...span, through: 2_001 })), false);
  },
  "the probe of a revert": (store) =>
    probe(
      { reads: [], writes: [], past: { key: "a", version: 2_002 } },
      { request: undefined, store, version: store.applied.lastVersion },
    ),
};

Deno.test("No read of a hot key walks the versions that it does not need", async () => {
  const engine = await openHot(2_000);
  await using _ = { [Symbol.asyncDispose]: () => engine.close() };
  for (const place of ["memtable", "table"]) {
    if (place === "table") await engine.flush();
    for (const [name, read] of Object.entries(reads)) {
      const moves = [
        mock.method(EntryColumns.prototype, "slabOf"),
        mock.method(BlockCursor.prototype, "next"),
      ];
      try {
        await read(engine);
        const count = moves[0].mock.callCount() + moves[1].mock.callCount();
        ok(count < 60, `${name} passed ${count} entries of a ${place}`);
      } finally {
        for (const move of moves) move.mock.restore();
      }
    }
  }
});

Deno.test("A page of history is the same part of the whole history, wherever it begins", async () => {
  const engine = await openHot(20);
  await using _ = { [Symbol.asyncDispose]: () => engine.close() };
  const counting = (count: number): Horizons => ({
    ...noHorizons,
    rules: [{ ...countRule("ka", 25, count), countedFrom: 0 }],
  });
  const all = [noHorizons, { ...noHorizons, userVersion: 13 }, counting(3), counting(15)];
  for (const horizons of all) {
    const whole = await history(engine, { limit: 100 }, horizons);
    for (let before = 0; before <= 42; before++) {
      const wanted = whole.filter(({ version }) => version < before).slice(0, 4);
      deepEqual(await history(engine, { limit: 4, before }, horizons), wanted);
    }
  }
});
