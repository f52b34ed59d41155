import { equal, ok } from "node:assert/strict";
import { EntryCacheBudget } from "../../../consensus/raft/entry_cache_budget.ts";
import { RaftLog } from "../../../consensus/raft/raft_log.ts";
import { entryOf } from "./raft_cluster.ts";
import { membership, MemoryLog } from "./raft_fixture.ts";

const payload = new Uint8Array(1_000);

function openGroup(cacheBudget: EntryCacheBudget) {
  const stored = new MemoryLog(membership([1, 2, 3]));
  stored.entries = () => [];
  const log = new RaftLog(stored, { cacheSizeBytes: 8e6, cacheBudget, durableTerm: 0 });
  const append = () => log.append({ ...entryOf(log.lastIndex + 1, 1), payload });
  const store = () => {
    append();
    log.handOut(1);
    log.acknowledge({ term: 1, index: log.lastIndex, indexTerm: 1 });
  };
  const has = (index: number) => log.entries(index, { to: index, sizeBytesMax: 1 }).length > 0;
  return { log, append, store, has };
}

Deno.test("EntryCacheBudget bounds 1,024 groups, and each keeps its newest entry", () => {
  const budget = new EntryCacheBudget(4e6);
  const groups = Array.from({ length: 1_024 }, () => openGroup(budget));
  for (let round = 0; round < 10; round++) {
    for (const { store } of groups) {
      store();
      ok(budget.usedBytes <= budget.capacityBytes);
    }
  }
  ok(groups.every(({ has }) => has(10) && !has(1)));
  for (const { log } of groups) log.leaveBudget();
  equal(budget.usedBytes, 0);
});

Deno.test("EntryCacheBudget evicts replicated entries and the largest cache, but nothing unstored", () => {
  const budget = new EntryCacheBudget(100_000);
  const [idle, small, unstored, busy] = [1, 2, 3, 4].map(() => openGroup(budget));
  idle.store();
  idle.log.uncache(1);
  small.store();
  for (let count = 0; count < 100; count++) unstored.append();
  for (let count = 0; count < 100; count++) busy.store();
  ok(!idle.has(1) && !busy.has(1));
  ok(small.has(1) && unstored.has(1) && busy.has(100));
});
