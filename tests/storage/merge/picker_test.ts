import { deepEqual, equal, ok } from "node:assert/strict";
import {
  compactionDebtBytes,
  type CompactionPlan,
  type CompactionState,
  levelFor,
  pickCompaction,
  planDown,
  planDownInPieces,
  planInPlace,
} from "../../../storage/merge/picker.ts";
import type { TableMeta } from "../../../storage/sstable/table_footer.ts";
import { levelCount, treeOptions } from "../../../storage/model/options.ts";
import * as fc from "../../support/fast_check.ts";
import { levelsAfter } from "../../support/storage/table_meta_fixture.ts";

const options = treeOptions({ level0FileCountCompact: 3, level1SizeBytesMax: 1_024 });

function table(
  number: number,
  range: string,
  given: Partial<TableMeta> = {},
): TableMeta {
  const [smallestKey, largestKey] = range.split("-");
  return {
    number,
    seed: number,
    sizeBytes: 100,
    smallestKey,
    largestKey,
    entryCount: 100,
    tombstoneCount: 0,
    shadowedCount: 0,
    shadowedBytes: 0,
    payloadBytes: 90,
    deaths: [],
    oldestVersion: 10,
    newestVersion: 20,
    ...given,
  };
}

function state(
  levels: readonly TableMeta[][],
  given: Partial<CompactionState> = {},
): CompactionState {
  const padded = Array.from({ length: levelCount }, (_, level) => levels[level] ?? []);
  return { levels: padded, options, pointers: [], ...given };
}

function numbersOf(plan: CompactionPlan | undefined): number[][] | undefined {
  return plan?.inputs.map((run) => run.map(({ number }) => number));
}

Deno.test("pickCompaction() does nothing while every level has room", () => {
  equal(pickCompaction(state([])), undefined);
  const levels = [
    [table(2, "ka-kz"), table(1, "ka-kz")],
    [table(3, "ka-kz", { sizeBytes: 1_023 })],
  ];
  equal(pickCompaction(state(levels)), undefined);
});

Deno.test("pickCompaction() takes of level 0 all that overlap, through others too, newest first", () => {
  const plan = pickCompaction(state([
    // 1 overlaps 3, 3 overlaps 2; 4 stands alone.
    [table(4, "kx-kz"), table(1, "ka-kd"), table(3, "kc-kh"), table(2, "kg-kk")],
    [table(5, "ka-kb"), table(6, "kj-km"), table(7, "kn-ko")],
    [table(8, "ka-kz")],
  ]));
  deepEqual(numbersOf(plan), [[3], [2], [1], [5, 6]]);
  deepEqual(plan?.deeperRanges, [{ smallestKey: "ka", largestKey: "kz" }]);
  equal(plan?.reason, "level0_count");
  equal(plan?.outputLevel, 1);
  equal(plan?.isTrivialMove, false);
});

Deno.test("pickCompaction() moves a file of level 0 that overlaps nothing without a merge", () => {
  const level0 = [table(3, "ke-kf"), table(2, "kc-kd"), table(1, "ka-kb")];
  const plan = pickCompaction(state([level0, [table(9, "kx-kz")]]));
  deepEqual(numbersOf(plan), [[1]]);
  equal(plan?.isTrivialMove, true);
});

Deno.test("pickCompaction() counts both ends of a range as overlap", () => {
  const level0 = [table(3, "kc-kd"), table(2, "kb-kc"), table(1, "ka-kb")];
  const plan = pickCompaction(state([level0, [table(8, "kd-kd")]]));
  deepEqual(numbersOf(plan), [[3], [2], [1], [8]]);
});

/** Returns levels 1 to 6 with one table each, numbered by level. Size 0 leaves a level empty. */
function stack(...kilobytes: number[]): TableMeta[][] {
  return kilobytes.map((size, at) =>
    size === 0 ? [] : [table(at + 1, "ka-kz", { sizeBytes: 1_000 * size })]
  );
}

Deno.test("levelFor() adds a level each time the tree triples", () => {
  const sizes = [1_023, 1_024, 3_071, 3_072, 9_216, 27_648, 2 ** 50];
  deepEqual(sizes.map((size) => levelFor(size, options)), [1, 3, 3, 4, 5, 6, 6]);
});

Deno.test("pickCompaction() moves tables into gaps before it merges any", () => {
  const level2 = [table(2, "ka-kb"), table(3, "kc-kd"), table(4, "kx-kz")];
  const level3 = [table(5, "kd-kk", { sizeBytes: 1_000 })];
  const plan = pickCompaction(state([[], [table(1, "ka-kz")], level2, level3]));
  deepEqual([numbersOf(plan), plan?.outputLevel, plan?.isTrivialMove], [[[2, 4]], 3, true]);
});

Deno.test("pickCompaction() merges level 1 with the runs of similar size below it", () => {
  const plan = pickCompaction(state([[], ...stack(1, 1, 1, 2, 30, 100)]));
  deepEqual(plan?.removed, [1, 2, 3, 4].map((level) => ({ level, number: level })));
  deepEqual([plan?.outputLevel, plan?.reason, plan?.deeperRanges.length], [4, "level_size", 2]);
  equal(pickCompaction(state([[], ...stack(0, 1, 1, 2, 30, 100)])), undefined);
});

Deno.test("pickCompaction() merges fewer levels at once on a nearly full disk", () => {
  const outputLevel = (freeSpaceBytes: number) =>
    pickCompaction(state([[], ...stack(1, 1, 1, 2, 30, 100)], { freeSpaceBytes }))?.outputLevel;
  deepEqual([11_000, 7_000, 0].map(outputLevel), [4, 3, 2]);
});

Deno.test("planDownInPieces() takes the tables below every input, not only below the first", () => {
  const first = table(1, "ka-kb");
  const from = state([[], [first], [table(2, "kb-kf")], [table(3, "ka-kc"), table(4, "ke-kg")]]);
  const plan = planDownInPieces(from, 1, { table: first, reason: "vacuum", sizeRatioMax: 9 });
  deepEqual(numbersOf(plan), [[1], [2], [3, 4]]);
});

Deno.test("pickCompaction() takes the tables of level 1 in turn", () => {
  const level1 = [table(11, "ka-kb"), table(12, "kc-kd")];
  const levels = [[], level1, ...stack(0, 1, 1.5).slice(1)];
  const next = (pointer: string) =>
    pickCompaction(state(levels, { pointers: ["", pointer] }))?.nextPointer;
  deepEqual(["", "kb", "kd"].map(next), ["kb", "kd", "kb"]);
});

Deno.test("pickCompaction() empties level 1 first, unless a larger level 0 throttles writers", () => {
  const pick = (length: number, sizeBytes: number) => {
    const level0 = Array.from({ length }, (_, at) => table(10 + at, "ka-kz", { sizeBytes }));
    return pickCompaction(state([level0, ...stack(1, 1, 1)]))?.level;
  };
  deepEqual([pick(11, 100), pick(12, 100), pick(24, 10)], [1, 0, 1]);
});

Deno.test("pickCompaction() merges everything when the upper levels outgrow the bottom", () => {
  equal(pickCompaction(state([[], ...stack(0, 0, 0, 10, 10, 20)])), undefined);
  const heavy = state([[], ...stack(0, 0, 1, 10, 10, 20)]);
  deepEqual(numbersOf(pickCompaction(heavy)), [[3], [4], [5], [6]]);
  equal(compactionDebtBytes(heavy.levels, options), 1_000);
});

Deno.test("pickCompaction() joins eight small neighbors", () => {
  const small = [..."abcdefgh"].map((key, at) => table(at, `k${key}-k${key}`, { sizeBytes: 200 }));
  equal(pickCompaction(state([[], [], [], small.slice(1)])), undefined);
  const plan = pickCompaction(state([[], [], [], small]));
  deepEqual([plan?.inputs, plan?.outputLevel, plan?.isTrivialMove], [[small], 3, false]);
});

Deno.test("pickCompaction() never makes the last level too full to be left alone", () => {
  const levels = Array.from({ length: levelCount }, (): TableMeta[] => []);
  levels[levelCount - 1] = [table(1, "ka-kz", { sizeBytes: 2 ** 50 })];
  equal(pickCompaction(state(levels)), undefined);
  equal(compactionDebtBytes(levels, options), 0);
});

Deno.test("compactionDebtBytes() counts a full level 0, and level 1 of a large tree", () => {
  const level0 = [1, 2, 3].map((number) => table(10 + number, "ka-kz"));
  equal(compactionDebtBytes(state([level0, ...stack(1)]).levels, options), 300);
  equal(compactionDebtBytes(state([level0, ...stack(1, 1, 1)]).levels, options), 1_300);
});

Deno.test("planDown() prefers split keys that no deeper table spans", () => {
  const small = treeOptions({ ...options, tableSizeBytesTarget: 512 });
  const upper = [table(1, "ka-kz")];
  const level3 = [..."bcdefghijklm"].map((letter, index) =>
    table(10 + index, `k${letter}-k${letter}`, { sizeBytes: 512 })
  );
  const splitKeys = (...level2: TableMeta[]) =>
    planDown(state([upper, [], level2, level3], { options: small }), 0, {
      upper,
      reason: "level0_count",
    }).splitKeys;
  deepEqual(splitKeys(), ["kd", "kf", "kh", "kj", "kl"]);
  deepEqual(splitKeys(table(2, "ka-kf"), table(3, "kg-kk")), ["kg", "kl"]);
  deepEqual(splitKeys(table(2, "ka-kz")), ["kj"]);
});

Deno.test("planDownInPieces() first cuts up a table that overlaps too much", () => {
  const small = treeOptions({ ...options, tableSizeBytesTarget: 512 });
  const tables = (count: number) =>
    [..."bcdefghijklmnopqrstuvwxy"].slice(0, count).map((letter, index) =>
      table(10 + index, `k${letter}-k${letter}`, { sizeBytes: 512 })
    );
  const wide = table(1, "ka-kz");
  const plan = (count: number) =>
    planDownInPieces(state([[], [wide], tables(count)], { options: small }), 1, {
      table: wide,
      reason: "vacuum",
    });
  equal(plan(20).outputLevel, 2);
  equal(plan(20).inputs.flat().length, 21);
  equal(plan(21).outputLevel, 1);
  deepEqual(plan(21).splitKeys, [..."dfhjlnprtv"].map((letter) => `k${letter}`));
  // One table of any size cannot be shared out.
  const huge = state([[], [wide], [table(9, "kc-kc", { sizeBytes: 99_999 })]], { options: small });
  equal(planDownInPieces(huge, 1, { table: wide, reason: "vacuum" }).outputLevel, 2);
});

Deno.test("planDownInPieces() splits a table whose overlap does not fit in the free space", () => {
  const sizeBytes = options.tableSizeBytesTarget;
  const wide = table(1, "ka-kz");
  const below = [..."bcdefghi"].map((key, at) => table(10 + at, `k${key}-k${key}`, { sizeBytes }));
  // Slices grow with the tree, but not beyond the free space.
  const elsewhere = table(99, "kzz-kzzz", { sizeBytes: 10_000 * sizeBytes });
  const plan = (freeSpaceBytes: number) =>
    planDownInPieces(state([[], [wide], below, [elsewhere]], { freeSpaceBytes }), 1, {
      table: wide,
      reason: "vacuum",
    });
  deepEqual(plan(16 * sizeBytes).inputs, [[wide], below]);
  deepEqual(plan(4 * sizeBytes).inputs, [[wide]]);
  deepEqual(plan(4 * sizeBytes).splitKeys, ["kd", "kf", "kh"]);
});

Deno.test("planInPlace() keeps the table's level and minds all that is deeper", () => {
  const one = table(1, "ka-kd");
  const from = state([[], [one], [table(8, "kd-ke")], [table(7, "ka-kb"), table(9, "kc-kz")]]);
  const plan = planInPlace(from, 1, { table: one, reason: "reclaim" });
  deepEqual([plan.outputLevel, plan.isTrivialMove, numbersOf(plan)], [1, false, [[1]]]);
  deepEqual(plan.deeperRanges.map(({ smallestKey }) => smallestKey), ["kd", "ka", "kc"]);
});

Deno.test("pickCompaction() leaves no older version of a key above or beside its inputs", async () => {
  const key = fc.integer({ min: 0, max: 30 });
  const range = fc.tuple(key, key).map(([a, b]) => {
    const text = (value: number) => `k${String(value).padStart(2, "0")}`;
    return `${text(Math.min(a, b))}-${text(Math.max(a, b))}`;
  });
  const level = fc.array(fc.tuple(range, fc.nat(100), fc.nat(3_000)), { maxLength: 8 });
  await fc.assert(
    fc.property(fc.array(level, { minLength: 1, maxLength: levelCount, size: "max" }), (drawn) => {
      let number = 1_000;
      const levels = drawn.map((tables, at) => {
        const metas = tables.map(([text, shadowedCount, sizeBytes]) =>
          table(number--, text, { shadowedCount, sizeBytes })
        );
        return at === 0 ? metas : disjoint(metas);
      });
      let from = state(levels);
      for (let plan = pickCompaction(from); plan !== undefined; plan = pickCompaction(from)) {
        const taken = new Set(plan.inputs.flat());
        ok(taken.size > 0);
        for (const input of taken) {
          const inLevel = from.levels.findIndex((tables) => tables.includes(input));
          for (const other of from.levels[inLevel]) {
            const isOlder = inLevel === 0 && other.number < input.number;
            if (isOlder && overlap(input, other)) ok(taken.has(other));
          }
          for (let below = inLevel + 1; below <= plan.outputLevel; below++) {
            for (const other of from.levels[below]) if (overlap(input, other)) ok(taken.has(other));
          }
        }
        const deeper = from.levels.slice(plan.outputLevel + 1).flat();
        for (
          const other of deeper.filter((meta) => [...taken].some((input) => overlap(input, meta)))
        ) {
          const { smallestKey, largestKey } = other;
          ok(
            plan.deeperRanges.some((found) =>
              found.smallestKey === smallestKey && found.largestKey === largestKey
            ),
          );
        }
        const lowest = plan.inputs.at(-1) ?? [];
        deepEqual(disjoint(lowest), [...lowest]);
        if (!plan.isTrivialMove) break;
        from = state(levelsAfter(from.levels, plan, lowest));
      }
    }),
    { numRuns: 500 },
  );
});

function overlap(left: TableMeta, right: TableMeta): boolean {
  return left.smallestKey <= right.largestKey && right.smallestKey <= left.largestKey;
}

/** Returns those tables, in key order, that overlap none before them. */
function disjoint(tables: readonly TableMeta[]): TableMeta[] {
  const kept: TableMeta[] = [];
  const inOrder = [...tables].sort((left, right) => left.smallestKey < right.smallestKey ? -1 : 1);
  for (const meta of inOrder) if (!kept.some((other) => overlap(other, meta))) kept.push(meta);
  return kept;
}
