import { deepEqual, equal, throws } from "node:assert/strict";
import { appliedNothing } from "../../../storage/mvcc/applied_state.ts";
import type { AppliedState } from "../../../storage/mvcc/applied_state.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { MemoryBudget } from "../../../storage/memtable/memory_budget.ts";
import { Memtables } from "../../../storage/memtable/memtables.ts";
import { countRule } from "../mvcc/rule_fixture.ts";
import { expectedInvariant } from "../../support/invariants.ts";

function memtablesOf(options: { sizeBytesMax?: number; budget?: MemoryBudget } = {}) {
  const budget = options.budget ?? new MemoryBudget(1_000_000);
  let freezeCount = 0;
  const memtables = new Memtables({
    readBytesMax: Infinity,
    applied: appliedNothing,
    sizeBytesMax: options.sizeBytesMax ?? 100_000,
    budget,
  });
  memtables.onFreeze = () => freezeCount++;
  return { memtables, budget, freezeCount: () => freezeCount };
}

function write(memtables: Memtables, version: number, sizeBytes = 10): void {
  memtables.write("k", version, EntryKind.value, new Uint8Array(sizeBytes), 0, sizeBytes);
}

function state(index: number, lastVersion = index): AppliedState {
  return { ...appliedNothing, index, lastVersion };
}

Deno.test("Memtables freezes a full memtable at the end of its entry, newest first", () => {
  const { memtables, budget, freezeCount } = memtablesOf({ sizeBytesMax: 1_000 });
  write(memtables, 1, 2_000);
  equal(freezeCount(), 0);
  memtables.commit(state(1));
  equal(freezeCount(), 1);
  write(memtables, 2, 2_000);
  memtables.commit(state(2));
  deepEqual(memtables.frozen.map(({ applied }) => applied.index), [2, 1]);
  equal(memtables.active.entryCount, 0);
  equal(budget.frozenBytes, memtables.frozenBytes);
  memtables.dropOldest();
  deepEqual(memtables.frozen.map(({ applied }) => applied.index), [2]);
  memtables.close();
  equal(budget.usedBytes, 0);
});

Deno.test("Memtables.fullFraction lowers the size at which a memtable is full", () => {
  const { memtables, freezeCount } = memtablesOf({ sizeBytesMax: 10_000 });
  memtables.fullFraction = 0.7;
  write(memtables, 1, 3_500);
  memtables.commit(state(1));
  deepEqual([freezeCount(), memtables.fillFraction > 0.5], [0, true]);
  write(memtables, 2, 3_500);
  memtables.commit(state(2));
  equal(freezeCount(), 1);
});

Deno.test("Memtables freezes when the budget of all trees asks for it", () => {
  const { memtables, freezeCount } = memtablesOf({ budget: new MemoryBudget(4_000) });
  write(memtables, 1, 3_600);
  memtables.commit(state(1));
  equal(freezeCount(), 1);
});

Deno.test("Memtables knows the newest version before its entry ends", () => {
  const { memtables } = memtablesOf();
  write(memtables, 5);
  equal(memtables.newestVersion, 5);
  memtables.commit(state(1, 9));
  equal(memtables.newestVersion, 9);
});

Deno.test("Memtables refuses to freeze inside an entry, and versions that fall", () => {
  const { memtables } = memtablesOf();
  write(memtables, 5);
  throws(() => memtables.freeze(), expectedInvariant());
  throws(() => memtables.commit(state(1, 4)), expectedInvariant());
  memtables.commit(state(1, 5));
  throws(() => write(memtables, 5), expectedInvariant());
  throws(() => memtables.commit(state(1, 6)), expectedInvariant());
});

Deno.test("Memtables.commit() completes the rules that count, and knows the largest horizon", () => {
  const { memtables } = memtablesOf();
  memtables.commit({ ...state(1), horizons: { ...appliedNothing.horizons, userVersion: 1 } });
  equal(memtables.largestHorizon, 1);
  const horizons = { ...memtables.applied.horizons, rules: [countRule("ka", 5, 2)] };
  memtables.commit({ ...state(9), horizons });
  equal(memtables.largestHorizon, 5);
  memtables.freeze();
  for (const { horizons: { rules } } of [memtables.applied, memtables.frozen[0].applied]) {
    deepEqual(rules, [{ ...countRule("ka", 5, 2), countedFrom: 1 }]);
  }
});

Deno.test("Memtables.replace() forgets everything and gives the memory back", () => {
  const { memtables, budget, freezeCount } = memtablesOf({ sizeBytesMax: 1_000 });
  write(memtables, 1, 2_000);
  memtables.commit(state(1));
  write(memtables, 2);
  throws(() => memtables.replace(state(9, 90)), expectedInvariant());
  memtables.commit(state(2));
  const { active } = memtables;
  memtables.replace(state(9, 90));
  deepEqual([memtables.frozen.length, memtables.active.entryCount, budget.usedBytes], [0, 0, 0]);
  deepEqual([memtables.applied.index, memtables.newestVersion], [9, 90]);
  equal(active.entryCount, 1, "a cursor goes on with what it has");
  throws(() => write(memtables, 90), expectedInvariant());
  write(memtables, 91);
  memtables.commit(state(10, 91));
  // Further back is well too: that is another history.
  memtables.replace(state(3, 3));
  write(memtables, 4);
  memtables.commit(state(4));
  equal(freezeCount(), 1);
});
