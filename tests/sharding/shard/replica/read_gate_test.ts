import { deepEqual, equal, rejects } from "node:assert/strict";
import { ConsensusError } from "../../../../consensus/mod.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import type { ClosedMark, IndexQuestion } from "../../../../sharding/shard/replica/leader_reads.ts";
import { ReadGate } from "../../../../sharding/shard/replica/read_gate.ts";
import { retry } from "../../../../sharding/shard/rpc/retry.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

/** A gate over a group, a replica and a leader that a test sets. */
class Fixture {
  readonly clock = new ManualClock();
  /** Answers as the leader. */
  answer: (version: number) => ClosedMark | Promise<ClosedMark> = () => ({ mark: 120, index: 12 });
  confirm: () => Promise<void> = () => Promise.resolve();
  /** The versions that the leader was asked for. */
  readonly asked: number[] = [];
  readonly questions: IndexQuestion[] = [];
  /** Keys with writes on their way to this leader, and those that reads have waited for. */
  readonly written = new Set<string>();
  readonly cleared: (readonly string[] | undefined)[] = [];
  /** Keys that transactions hold here to write them, since version 150. */
  readonly locked = new Set<string>();
  /** What the leader has closed when it returns the version of a snapshot, which is 125. */
  snapshotMark: ClosedMark | undefined;
  confirmCount = 0;
  readonly replica = {
    closedVersion: 100,
    /** The version of the last entry, if a transaction holds the closed one back. */
    lastVersion: 0,
    get newestVersion() {
      return Math.max(this.closedVersion, this.lastVersion);
    },
    locks: {
      isWritten: (key: string) => this.locked.has(key),
      writtenAbove: (key: string) => this.locked.has(key) ? 150 : Infinity,
    },
    appliedIndex: 10,
    versionLimit: Infinity,
    learnClosedVersion: (mark: number, index: number) => {
      equal(index <= this.replica.appliedIndex, true);
      this.replica.closedVersion = Math.max(this.replica.closedVersion, mark);
    },
  };
  readonly group = {
    isLeader: false,
    hasLease: false,
    ledAtMs: -Infinity,
    holdsLease: () => this.group.hasLease,
    confirmRead: () => {
      this.confirmCount++;
      return this.confirm();
    },
    whenApplied: (index: number) =>
      new Promise<void>((resolve) => this.#waiting.push({ index, resolve })),
  };
  readonly #waiting: { index: number; resolve: () => void }[] = [];
  /** Versions that the oracle was asked for, if there are other shards. */
  drawnCount = 0;
  readonly isOneOfMany: boolean;
  readonly gate: ReadGate;

  constructor({ isOneOfMany = false, isBatched = false } = {}) {
    this.isOneOfMany = isOneOfMany;
    const oracle = { known: 130, draw: () => Promise.resolve(140 + this.drawnCount++) };
    this.gate = new ReadGate({
      oracle: isOneOfMany ? oracle : undefined,
      batching: !isBatched ? undefined : {
        add: () => ({
          count: 1,
          response: Promise.resolve({ sentAtMs: 0, marks: [{ mark: 120, index: 12 }] }),
        }),
        addSnapshot: () => ({
          place: 0,
          response: Promise.resolve({ sentAtMs: 0, version: 125, marks: [this.snapshotMark] }),
        }),
        closeNow: () => {},
      },
      clock: this.clock,
      replica: this.replica,
      group: this.group,
      replay: { isDone: true, knows: () => true },
      leader: {
        readIndex: async (question) => {
          this.asked.push(question.version);
          this.questions.push(question);
          return await this.answer(question.version);
        },
        isClear: (key) => !this.isOneOfMany || (key !== undefined && !this.written.has(key)),
        clear: (keys) => {
          this.cleared.push(keys);
          this.written.clear();
          return Promise.resolve();
        },
      },
      calls: {
        retry: (attempt, { effect, deadlineMs }) =>
          retry(attempt, { effect, deadlineMs, clock: this.clock, isClosing: () => false }),
      },
    });
  }

  get soon() {
    return { deadlineMs: this.clock.monotonicMs() + 1_000 };
  }

  /** Applies up to an entry. */
  apply(index: number): void {
    this.replica.appliedIndex = index;
    for (const waiter of this.#waiting) if (waiter.index <= index) waiter.resolve();
  }
}

async function settle(): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await Promise.resolve();
}

const notLeader = () => new ConsensusError("not_leader", "Cannot read: another leads");

Deno.test("ReadGate lets a read through at once on a leader with a lease", () => {
  const fixture = new Fixture();
  fixture.group.isLeader = true;
  fixture.group.hasLease = true;
  equal(fixture.gate.version(fixture.soon), 100);
  deepEqual(fixture.gate.counts, { localCount: 1, confirmedCount: 0, askedCount: 0 });
});

Deno.test("ReadGate.versionNow() is for a leader with a lease only, and asks nobody", () => {
  const fixture = new Fixture();
  equal(fixture.gate.versionNow("a"), undefined);
  fixture.group.isLeader = true;
  equal(fixture.gate.versionNow("a"), undefined);
  fixture.group.hasLease = true;
  equal(fixture.gate.versionNow("a"), 100);
  deepEqual([fixture.asked, fixture.confirmCount], [[], 0]);
  deepEqual(fixture.gate.counts, { localCount: 1, confirmedCount: 0, askedCount: 0 });
});

// A leader that was cut off does not know that another one leads.
// Guarantee: CON-1
Deno.test("a stale leader without a lease lets no read through until a quorum has confirmed it", async () => {
  const fixture = new Fixture();
  fixture.group.isLeader = true;
  const refused = Promise.withResolvers<void>();
  fixture.confirm = () => refused.promise;
  const read = Promise.resolve(fixture.gate.version(fixture.soon));
  await settle();
  equal(fixture.confirmCount, 1);
  fixture.group.isLeader = false;
  fixture.replica.appliedIndex = 12;
  refused.reject(notLeader());
  await settle();
  fixture.clock.advance(20);
  await settle();
  // It has asked the new leader instead, and looks at what that one had closed.
  equal(await read, 120);
  deepEqual(fixture.asked, [0]);
});

// What was answered before the read came says nothing about it.
Deno.test("a read never uses a question that left before it came", async () => {
  const fixture = new Fixture();
  fixture.replica.appliedIndex = 20;
  const first = Promise.withResolvers<ClosedMark>();
  fixture.answer = () => fixture.asked.length === 1 ? first.promise : { mark: 150, index: 15 };
  const early = Promise.resolve(fixture.gate.version(fixture.soon));
  await settle();
  equal(fixture.asked.length, 1);
  const late = Promise.resolve(fixture.gate.version(fixture.soon));
  await settle();
  equal(fixture.asked.length, 2);
  equal(await late, 150);
  first.resolve({ mark: 120, index: 12 });
  equal(await early, 150);
});

Deno.test("ReadGate asks the leader once for all reads of a turn, behind the last", async () => {
  const fixture = new Fixture();
  fixture.replica.appliedIndex = 12;
  const reads = [1, 2, 3].map(() => Promise.resolve(fixture.gate.version(fixture.soon)));
  equal(fixture.asked.length, 0);
  deepEqual(await Promise.all(reads), [120, 120, 120]);
  equal(fixture.asked.length, 1);
  equal(fixture.gate.counts.askedCount, 3);
});

// Guarantee: CON-1
Deno.test("ReadGate waits on a follower until what the leader had is applied here", async () => {
  const fixture = new Fixture();
  let version: number | undefined;
  const read = Promise.resolve(fixture.gate.version(fixture.soon)).then((at) => version = at);
  await settle();
  equal(version, undefined);
  fixture.apply(11);
  await settle();
  equal(version, undefined);
  fixture.apply(12);
  await read;
  equal(version, 120);
});

Deno.test("ReadGate reads a key at the newest version, though a transaction has locked it since", async () => {
  const fixture = new Fixture({ isOneOfMany: true });
  const read = Promise.resolve(fixture.gate.version(fixture.soon, "a"));
  await settle();
  // The leader has answered. The next entry, applied in the same turn, locks the key.
  fixture.replica.lastVersion = 150;
  fixture.locked.add("a");
  fixture.apply(12);
  equal(await read, 150);
  equal(fixture.gate.version({ ...fixture.soon, freshness: { kind: "eventual" } }, "a"), 120);
});

Deno.test("ReadGate lets an eventual read through at what is closed here, behind its session too", async () => {
  const fixture = new Fixture();
  fixture.replica.appliedIndex = 12;
  equal(fixture.gate.version({ ...fixture.soon, freshness: { kind: "eventual" } }), 100);
  const behind = { kind: "eventual", sessionVersion: 100 } as const;
  equal(fixture.gate.version({ ...fixture.soon, freshness: behind }), 100);
  const ahead = { kind: "eventual", sessionVersion: 101 } as const;
  equal(await fixture.gate.version({ ...fixture.soon, freshness: ahead }), 120);
});

// Guarantee: CON-5
Deno.test("ReadGate has the leader's log reach a session that lies ahead of what is closed there", async () => {
  const fixture = new Fixture();
  fixture.replica.appliedIndex = 12;
  fixture.answer = (version) => ({ mark: Math.max(120, version), index: 12 });
  const freshness = { kind: "linearizable", sessionVersion: 130 } as const;
  equal(await fixture.gate.version({ ...fixture.soon, freshness }), 130);
  deepEqual(fixture.asked, [0, 130]);
});

// Guarantee: CON-4
Deno.test("ReadGate serves a bounded read here until its bound has passed since the last question", async () => {
  const fixture = new Fixture();
  fixture.replica.appliedIndex = 12;
  const freshness = { kind: "bounded", maxStalenessMicros: 50_000 } as const;
  const read = () => fixture.gate.version({ ...fixture.soon, freshness });
  equal(await read(), 120);
  equal(fixture.asked.length, 1);
  fixture.clock.advance(50);
  equal(read(), 120);
  fixture.clock.advance(1);
  fixture.answer = () => ({ mark: 140, index: 12 });
  equal(await read(), 140);
  equal(fixture.asked.length, 2);
});

Deno.test("ReadGate serves a bounded read on a leader that has lost the others, within the bound", async () => {
  const fixture = new Fixture();
  const { group, clock, gate } = fixture;
  Object.assign(group, { isLeader: true, hasLease: true, ledAtMs: clock.monotonicMs() });
  const read = () =>
    gate.version({
      ...fixture.soon,
      freshness: { kind: "bounded", maxStalenessMicros: 600_000_000 },
    });
  // Nobody has read here before: that it led is enough.
  Object.assign(group, { isLeader: false, hasLease: false });
  fixture.answer = () => Promise.reject(new ShardError("storage_failed", "Cannot ask"));
  clock.advance(599_000);
  equal(read(), 100);
  clock.advance(1_001);
  await rejects(Promise.resolve(read()), { code: "storage_failed" });
  gate.stop();
});

Deno.test("ReadGate asks in the background while bounded reads arrive more seldom than their bound", async () => {
  const fixture = new Fixture();
  const { clock, gate } = fixture;
  fixture.replica.appliedIndex = 12;
  const freshness = { kind: "bounded", maxStalenessMicros: 500_000 } as const;
  const read = () => gate.version({ ...fixture.soon, freshness });
  equal(await read(), 120);
  for (let step = 0; step < 40; step++) {
    clock.advance(50);
    await settle();
  }
  const { localCount } = gate.counts;
  equal(read(), 120);
  equal(gate.counts.localCount, localCount + 1);
  gate.stop();
  equal(clock.timerCount, 0);
});

Deno.test("ReadGate counts nothing that was known of the tree before a raft snapshot", async () => {
  const fixture = new Fixture();
  fixture.replica.appliedIndex = 12;
  const freshness = { kind: "bounded", maxStalenessMicros: 5_000_000 } as const;
  const read = () => fixture.gate.version({ ...fixture.soon, freshness });
  await read();
  fixture.clock.advance(1);
  fixture.group.ledAtMs = fixture.clock.monotonicMs();
  fixture.gate.restored();
  await read();
  equal(fixture.asked.length, 2);
  fixture.gate.stop();
});

// Guarantee: CON-4
Deno.test("ReadGate serves no bounded read by what wall clocks say of a version", async () => {
  const fixture = new Fixture();
  fixture.replica.appliedIndex = 12;
  // By a clock that is behind, what is closed here is of the future.
  fixture.replica.closedVersion = fixture.clock.wallMicros() + 1_000_000;
  fixture.answer = () => ({ mark: fixture.replica.closedVersion + 20, index: 12 });
  const freshness = { kind: "bounded", maxStalenessMicros: 1 } as const;
  await fixture.gate.version({ ...fixture.soon, freshness });
  equal(fixture.asked.length, 1);
});

Deno.test("ReadGate counts a bounded read's age from when the question left, not from its answer", async () => {
  const fixture = new Fixture();
  fixture.replica.appliedIndex = 12;
  const answer = Promise.withResolvers<ClosedMark>();
  fixture.answer = () => answer.promise;
  const freshness = { kind: "bounded", maxStalenessMicros: 50_000 } as const;
  const first = Promise.resolve(fixture.gate.version({ ...fixture.soon, freshness }));
  await settle();
  fixture.clock.advance(60);
  answer.resolve({ mark: 120, index: 12 });
  await first;
  fixture.answer = () => ({ mark: 130, index: 12 });
  equal(await fixture.gate.version({ ...fixture.soon, freshness }), 130);
});

Deno.test("ReadGate asks again for a read whose deadline is later than that of the question", async () => {
  const fixture = new Fixture();
  fixture.replica.appliedIndex = 12;
  const first = Promise.withResolvers<ClosedMark>();
  fixture.answer = () => fixture.asked.length === 1 ? first.promise : { mark: 120, index: 12 };
  const nowMs = fixture.clock.monotonicMs();
  const short = Promise.resolve(fixture.gate.version({ deadlineMs: nowMs + 10 }));
  const long = Promise.resolve(fixture.gate.version({ deadlineMs: nowMs + 1_000 }));
  await settle();
  fixture.clock.advance(20);
  first.reject(new ShardError("no_leader", "Cannot answer: no leader was found"));
  await rejects(short, { code: "no_leader" });
  fixture.clock.advance(5);
  equal(await long, 120);
});

Deno.test("ReadGate passes on what no other leader would mend", async () => {
  const fixture = new Fixture();
  fixture.answer = () => Promise.reject(new ShardError("storage_failed", "Cannot read"));
  await rejects(Promise.resolve(fixture.gate.version(fixture.soon)), { code: "storage_failed" });
});

Deno.test("ReadGate.reach() asks until the version is closed here", async () => {
  const fixture = new Fixture();
  fixture.replica.appliedIndex = 12;
  fixture.answer = (version) => ({
    mark: Math.min(version, fixture.replica.closedVersion + 30),
    index: 12,
  });
  await fixture.gate.reach(150, fixture.soon);
  equal(fixture.replica.closedVersion, 150);
  equal(fixture.asked.length, 2);
});

Deno.test("ReadGate asks nobody again at its deadline", async () => {
  const fixture = new Fixture();
  const { deadlineMs } = fixture.soon;
  fixture.answer = () => {
    fixture.clock.advance(Math.max(0, deadlineMs - fixture.clock.monotonicMs()));
    throw new ShardError("no_leader", "Cannot answer");
  };
  await rejects(Promise.resolve(fixture.gate.version({ deadlineMs })), { code: "no_leader" });
  equal(fixture.asked.length, 1);
});

Deno.test("Among several shards, ReadGate waits on a leader for writes of the key that are on their way", async () => {
  const fixture = new Fixture({ isOneOfMany: true });
  Object.assign(fixture.group, { isLeader: true, hasLease: true });
  equal(fixture.gate.version(fixture.soon, "a"), 100);
  equal(fixture.gate.versionNow("a"), 100);
  fixture.written.add("a");
  equal(fixture.gate.versionNow("a"), undefined);
  equal(fixture.gate.versionNow("b"), 100);
  equal(await fixture.gate.version(fixture.soon, "a"), 100);
  deepEqual(fixture.cleared, [["a"]]);
  equal(await fixture.gate.version(fixture.soon), 100);
  deepEqual(fixture.cleared, [["a"], undefined]);
});

Deno.test("Among several shards, ReadGate tells the leader which keys are read, unless all may be", async () => {
  const fixture = new Fixture({ isOneOfMany: true });
  fixture.replica.appliedIndex = 12;
  const { gate, soon } = fixture;
  await Promise.all([gate.version(soon, "a"), gate.version(soon, "b")]);
  await Promise.all([gate.version(soon, "a"), gate.version(soon)]);
  deepEqual(fixture.questions.map(({ keys }) => keys), [["a", "b"], undefined]);
});

Deno.test("Among several shards, ReadGate.reach() asks the oracle whether a version is still to come", async () => {
  const fixture = new Fixture({ isOneOfMany: true });
  fixture.replica.appliedIndex = 12;
  fixture.answer = (version) => ({ mark: version, index: 12 });
  await fixture.gate.reach(130, fixture.soon);
  equal(fixture.drawnCount, 0);
  await fixture.gate.reach(139, fixture.soon);
  equal(fixture.drawnCount, 1);
  await rejects(fixture.gate.reach(200, fixture.soon), { code: "version_to_come" });
  deepEqual(fixture.asked, [130, 139]);
});

Deno.test("Among several shards, ReadGate reads a key below the commit of a transaction that has locked it meanwhile", async () => {
  const fixture = new Fixture({ isOneOfMany: true });
  const { gate, soon } = fixture;
  const versions = Promise.all([gate.version(soon, "a"), gate.version(soon, "b")]);
  await settle();
  fixture.locked.add("a");
  fixture.replica.lastVersion = 160;
  fixture.apply(14);
  deepEqual(await versions, [150, 160]);
});

Deno.test("Among several shards, ReadGate has no read wait for another key that is locked here", async () => {
  const fixture = new Fixture({ isOneOfMany: true });
  fixture.replica.appliedIndex = 12;
  fixture.locked.add("a");
  await Promise.all([..."abac"].map((key) => fixture.gate.version(fixture.soon, key)));
  deepEqual(fixture.questions.map(({ keys }) => keys), [["a", "a"], ["b", "c"]]);
});

Deno.test("Among several shards, ReadGate tells `contended` only to reads of the key that is held", async () => {
  const fixture = new Fixture({ isOneOfMany: true });
  const { gate, soon, questions } = fixture;
  fixture.replica.appliedIndex = 12;
  fixture.answer = () => {
    if (questions.at(-1)?.keys?.includes("a")) throw new ShardError("contended", "Cannot run");
    return { mark: 120, index: 12 };
  };
  const reads = await Promise.allSettled([gate.version(soon, "a"), gate.version(soon, "b")]);
  deepEqual(reads.map(({ status }) => status), ["rejected", "fulfilled"]);
});

Deno.test("ReadGate uses a batched mark once its entry is applied, and otherwise asks again", async () => {
  for (const isApplied of [true, false]) {
    const test = new Fixture({ isOneOfMany: true, isBatched: true });
    let waitCount = 0;
    test.answer = () => ({ mark: 110, index: 10 });
    test.group.whenApplied = (index) => {
      equal(++waitCount, 1);
      if (isApplied) test.replica.appliedIndex = index;
      return Promise.resolve();
    };
    equal(await test.gate.version({ deadlineMs: Infinity }, "a"), isApplied ? 120 : 110);
  }
});

Deno.test("ReadGate.snapshot() returns only a version that is closed here", async () => {
  // A lock keeps the mark below the version, and a leader that would have to wait sends none.
  for (const mark of [125, 120, undefined]) {
    for (const index of [10, 12]) {
      const fixture = new Fixture({ isOneOfMany: true, isBatched: true });
      fixture.snapshotMark = mark === undefined ? undefined : { mark, index };
      fixture.answer = (version) => ({ mark: version, index });
      const reading = fixture.gate.snapshot(fixture.soon).then((
        version,
      ) => [version, fixture.replica.closedVersion]);
      await settle();
      fixture.apply(index);
      deepEqual(await reading, [125, 125], `mark ${mark} at index ${index}`);
      deepEqual(fixture.asked, mark === 125 ? [] : [125]);
    }
  }
});
