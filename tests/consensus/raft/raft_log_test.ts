import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { encodeMembership } from "../../../consensus/raft/membership.ts";
import { entrySizeBytes, RaftLog } from "../../../consensus/raft/raft_log.ts";
import type { Entry } from "../../../consensus/raft/types.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { entryOf } from "./raft_cluster.ts";
import { membership, MemoryLog } from "./raft_fixture.ts";
import { expectedInvariant } from "../../support/invariants.ts";

function open(stored = new MemoryLog(membership([1, 2, 3])), cacheSizeBytes = 1_000_000) {
  return { stored, log: new RaftLog(stored, { cacheSizeBytes, durableTerm: 0 }) };
}

function changeOf(index: number, term: number, voters: number[]): Entry {
  const payload = encodeMembership(membership(voters));
  return { index, term, kind: "membership", payload };
}

Deno.test("RaftLog.append() takes no gap and no falling term", () => {
  const { log } = open();
  log.append(entryOf(1, 2));
  throws(() => log.append(entryOf(3, 2)), expectedInvariant());
  throws(() => log.append(entryOf(2, 1)), expectedInvariant());
});

Deno.test("RaftLog.acknowledge() counts the entries of a write that have not been replaced since", () => {
  const { log } = open();
  for (const index of [1, 2, 3]) log.append(entryOf(index, 1));
  equal(log.handOut(1).length, 3);
  equal(log.storedIndex, 0);
  log.cut(1);
  log.append(entryOf(2, 2));
  log.handOut(2);
  log.acknowledge({ term: 1, index: 3, indexTerm: 1 });
  equal(log.storedIndex, 1, "entries 2 and 3 were replaced on their way");
  log.acknowledge({ term: 2, index: 2, indexTerm: 2 });
  equal(log.storedIndex, 2);
  equal(log.durableTerm, 2);
});

Deno.test("RaftLog.acknowledge() does not take an entry that came back for its first coming", () => {
  const { log } = open();
  log.append(entryOf(1, 1));
  log.append(entryOf(2, 1));
  log.handOut(1);
  log.cut(1);
  log.append(entryOf(2, 2));
  log.handOut(2);
  // A leader of term 3 that was never told of term 2 brings the old one again.
  log.cut(1);
  log.append(entryOf(2, 1));
  log.handOut(3);
  log.acknowledge({ term: 1, index: 2, indexTerm: 1 });
  equal(log.storedIndex, 1);
  log.acknowledge({ term: 2, index: 2, indexTerm: 2 });
  equal(log.storedIndex, 1);
  log.acknowledge({ term: 3, index: 2, indexTerm: 1 });
  equal(log.storedIndex, 2);
});

Deno.test("RaftLog.cut() takes the memberships of replaced entries along", () => {
  const { log } = open();
  log.append(changeOf(1, 1, [1, 2, 3, 4]));
  log.append(changeOf(2, 1, [1]));
  deepEqual(log.membership.voters, [1]);
  deepEqual(log.membershipAt(1).voters, [1, 2, 3, 4]);
  log.cut(1);
  deepEqual(log.membership.voters, [1, 2, 3, 4]);
  log.cut(0);
  deepEqual(log.membership.voters, [1, 2, 3]);
  equal(log.membershipIndex, 0);
});

Deno.test("RaftLog.dropUnstored() keeps durable entries", () => {
  const { log } = open();
  log.append(entryOf(1, 1));
  log.handOut(1);
  log.acknowledge({ term: 1, index: 1, indexTerm: 1 });
  log.append(entryOf(2, 1));
  log.handOut(1);
  log.append(changeOf(3, 1, [1]));
  deepEqual(log.dropUnstored(), [{ index: 2, term: 1 }, { index: 3, term: 1 }]);
  equal(log.lastIndex, 1);
  deepEqual(log.membership.voters, [1, 2, 3]);
  ok(!log.hasUnhanded && !log.isStoring);
});

Deno.test("RaftLog.lastIndexOfTerm() finds the last entry of no newer term", () => {
  const stored = new MemoryLog();
  const terms = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
  stored.store({ hardState: undefined, entries: terms.map((term, at) => entryOf(at + 1, term)) });
  const { log } = open(stored);
  for (const [index, term, want] of [[10, 4, 5], [10, 6, 10], [4, 9, 4], [9, 3, 3], [7, 0, 0]]) {
    equal(log.lastIndexOfTerm(index, term), want, `${index}, ${term}`);
  }
  equal(log.termOf(log.lastIndexOfTerm(10, 0)), 0);
});

Deno.test("RaftLog.isUpToDate() prefers the newer term, then the longer log", () => {
  const { log } = open();
  log.append(entryOf(1, 1));
  log.append(entryOf(2, 3));
  ok(log.isUpToDate({ lastIndex: 1, lastTerm: 4 }));
  ok(log.isUpToDate({ lastIndex: 2, lastTerm: 3 }));
  ok(!log.isUpToDate({ lastIndex: 1, lastTerm: 3 }));
  ok(!log.isUpToDate({ lastIndex: 9, lastTerm: 2 }));
});

Deno.test("RaftLog.restart() holds nothing but the snapshot's place", () => {
  const { log } = open();
  log.append(entryOf(1, 1));
  log.handOut(1);
  log.restart({ index: 9, term: 4 }, membership([7]));
  log.acknowledge({ term: 1, index: 1, indexTerm: 1 });
  equal(log.lastIndex, 9);
  equal(log.storedIndex, 9);
  equal(log.lastTerm, 4);
  equal(log.termOf(9), 4);
  equal(log.termOf(8), undefined);
  deepEqual(log.membership.voters, [7]);
  equal(log.membershipIndex, 9);
});

// A log that is cut at both ends, in any order, is equal to a plain list.
Deno.test("RaftLog equals a list under appends, replacements, storing and truncation", () => {
  for (let seed = 0; seed < 300; seed++) {
    const random = new SeededRandom(seed);
    const { log, stored } = open(new MemoryLog(membership([1])), random.below(2) * 150);
    const list: Entry[] = [];
    const handed: { term: number; entries: Entry[]; index: number; indexTerm: number }[] = [];
    let term = 1;
    for (let step = 0; step < 120; step++) {
      const kind = random.below(6);
      if (kind < 3) {
        const entry = entryOf(list.length + 1, term);
        list.push(entry);
        log.append(entry);
      } else if (kind === 3) {
        term++;
        const index = Math.max(log.base.index, list.length - random.below(4));
        list.length = index;
        log.cut(index);
      } else if (kind === 4 && log.hasUnhanded) {
        const entries = log.handOut(term);
        handed.push({ term, entries, index: log.lastIndex, indexTerm: log.lastTerm });
      } else {
        const next = handed.shift();
        if (next !== undefined) {
          stored.store({ hardState: undefined, entries: next.entries });
          log.acknowledge(next);
        }
        const index = random.below(log.storedIndex + 1);
        if (random.below(3) === 0 && stored.termOf(index) === list[index - 1]?.term) {
          stored.truncate(index);
        }
      }
      equal(log.lastIndex, list.length, `seed ${seed}`);
      for (let index = log.base.index + 1; index <= list.length; index++) {
        equal(log.termOf(index), list[index - 1].term, `seed ${seed}, entry ${index}`);
      }
      let at = log.base.index;
      while (at < list.length) {
        const found = log.entries(at + 1, { to: list.length, sizeBytesMax: random.below(200) });
        deepEqual(found, list.slice(at, at + found.length), `seed ${seed}, from ${at + 1}`);
        at += found.length;
      }
    }
  }
});

Deno.test("RaftLog.entries() gives one at least, and about as much as is asked for", () => {
  const { log } = open();
  for (let index = 1; index <= 10; index++) log.append(entryOf(index, 1));
  const sizeBytes = entrySizeBytes(entryOf(1, 1));
  equal(log.entries(1, { to: 10, sizeBytesMax: 1 }).length, 1);
  equal(log.entries(1, { to: 10, sizeBytesMax: 3 * sizeBytes }).length, 3);
  equal(log.entries(4, { to: 5, sizeBytesMax: 1_000 }).length, 2);
  equal(log.entries(11, { to: 20, sizeBytesMax: 1_000 }).length, 0);
});

Deno.test("RaftLog.uncache() drops only durable entries up to its index, and they stay readable", () => {
  const { log, stored } = open(undefined, 100_000_000);
  const all = [1, 2, 3, 4].map((index) => ({
    ...entryOf(index, 1),
    payload: new Uint8Array(600_000),
  }));
  for (const entry of all.slice(0, 3)) log.append(entry);
  stored.store({ hardState: undefined, entries: log.handOut(1).map((entry) => ({ ...entry })) });
  log.acknowledge({ term: 1, index: 3, indexTerm: 1 });
  log.append(all[3]);
  const read = ({ index }: Entry) => log.entries(index, { to: index, sizeBytesMax: 1 })[0];
  const cached = () => all.filter((entry) => read(entry) === entry).map(({ index }) => index);
  log.uncache(1);
  deepEqual(cached(), [2, 3, 4]);
  log.uncache(4);
  deepEqual(cached(), [4]);
  deepEqual(all.map(read), all);
});
