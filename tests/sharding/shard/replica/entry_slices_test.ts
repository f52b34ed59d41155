import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { createHash } from "node:crypto";
import type { ApplySlices, CommittedEntry } from "../../../../consensus/mod.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import type { Mutation } from "../../../../sharding/shard/commands/mutation.ts";
import type { AppliedResult } from "../../../../sharding/shard/model/command_result.ts";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { simulation } from "../../../../storage/env/buggify.ts";
import { DiskError, latin1Bytes, SystemClock } from "../../../../storage/env/mod.ts";
import {
  type Engine,
  MemoryBudget,
  treeOptions,
  VersionClock,
  versionMax,
} from "../../../../storage/mod.ts";
import {
  batchOf,
  buildEntry,
  createIndex,
  identity,
  putJson,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import {
  directory,
  memoryDisk,
  openEngine,
  settled,
} from "../../../support/storage/engine_fixture.ts";
import type { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { largeEntries } from "./large_entries.ts";

type Drafts = Parameters<typeof buildEntry>[1];

const mebibyte = 1_048_576;
const valueBytes = 40_000;
const memtableBytes = 4 * valueBytes;
const keys = Array.from({ length: 5 }, (_, at) => `a/${at}`);

/** A follower over a real tree. */
class Follower {
  readonly replica: Replica;
  readonly engine: Engine;
  readonly disk: MemoryDisk;
  /** The most memory that the memtables had between two slices. */
  peakBytes = 0;

  private constructor(engine: Engine, disk: MemoryDisk, isShared: boolean) {
    this.engine = engine;
    this.disk = disk;
    const versions = Object.assign(new VersionClock(new SystemClock()), { isShared });
    this.replica = new Replica({ engine, versions, retentionMs: 0 });
  }

  static async open({
    disk = memoryDisk(),
    memory = new MemoryBudget(64 * mebibyte),
    memtableSizeBytesMax = memtableBytes,
    isShared = false,
    level0FileCount = 4,
  } = {}): Promise<Follower> {
    const options = treeOptions({
      memtableSizeBytesMax,
      level0FileCountCompact: level0FileCount,
      level0FileCountSlow: level0FileCount,
      level0FileCountStop: 1_000,
    });
    return new Follower(await openEngine({ disk, memory, options }), disk, isShared);
  }

  slicesOf(entry: CommittedEntry, wantsResults = true): ApplySlices<AppliedResult[]> {
    return this.replica.applyInSlices(entry, { isSliceOver: () => true, wantsResults });
  }

  /** Applies entries as a group does, but gives flushes a turn only when it is told to wait. */
  async apply(...entries: CommittedEntry[]): Promise<AppliedResult[]> {
    const results: AppliedResult[] = [];
    for (const entry of entries) {
      for (const slices = this.slicesOf(entry);;) {
        const step = slices.next();
        this.peakBytes = Math.max(this.peakBytes, this.engine.memtableSizeBytes);
        if (step.done) {
          results.push(...step.value);
          break;
        }
        await step.value;
      }
    }
    return results;
  }

  /** A digest of all that readers can see: every version of every tree key. */
  get digest(): string {
    const hash = createHash("sha256");
    for (const entry of this.engine.entries({ after: 0, through: versionMax })) {
      if (entry) hash.update(`${entry.key} ${entry.version} ${entry.kind}`).update(entry.value);
    }
    for (const key of keys) hash.update(`${this.engine.get(`k${key}`, versionMax)?.version}`);
    return hash.digest("hex");
  }

  /** The number of table files that the manifest does not name. */
  get unlistedCount(): number {
    const { tables, release } = this.engine.snapshot();
    release();
    return this.disk.list(directory).filter(({ name }) => name.endsWith(".sst")).length -
      tables.length;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.engine.close();
  }
}

function logOf(...entries: Drafts[]): CommittedEntry[] {
  return entries.map((drafts, at) => ({
    index: at + 1,
    term: 1,
    payload: buildEntry(
      { base: 10_000 * (at + 1) },
      drafts.map((draft) => ({ valueSizeBytesMax: 2 * mebibyte, ...draft })),
    ),
  }));
}

function puts(sizeBytes = valueBytes): Drafts {
  return keys.map((key) => ({ command: putJson(key, { n: 0, text: "x".repeat(sizeBytes) }) }));
}

function mutate(...mutations: Mutation[]): Command {
  return transaction({ mutations });
}

function touch(key: string): Mutation {
  return { op: "touch", key, ttlMicros: 1e9 };
}

/** Returns small commands that go round the keys, each with an idempotency record. */
function rounds(count: number, commandOf: (key: string, at: number) => Command): Drafts {
  return Array.from({ length: count }, (_, at) => ({
    command: commandOf(keys[at % keys.length], at),
    request: identity(at, 0),
  }));
}

const appended = { bytes: latin1Bytes(" "), contentType: "application/json" };
const touches = rounds(100, (key) => mutate(touch(key)));
const amplifying: Readonly<Record<string, Drafts>> = {
  touches,
  appends: rounds(100, (key) => mutate({ op: "append", key, value: appended })),
  patches: rounds(
    100,
    (key, at) => mutate({ op: "merge", key, patch: latin1Bytes(`{"n":${at}}`) }),
  ),
  reverts: rounds(100, (key) => ({ kind: "revert", key, toVersion: 10_010 })),
  "recorded reads": rounds(100, (key) => ({
    ...transaction({ mutations: [{ op: "add", key: "count", operand: 1 }], reads: [key] }),
  })),
  "one batch command": [{
    command: batchOf(touches.map(({ command }) => command as Command)),
    request: identity(1, 0),
  }],
};

for (const [name, drafts] of Object.entries(amplifying)) {
  Deno.test(`An entry of ${name} that writes 25 memtables keeps two in memory, with the same results`, async () => {
    // The repetition finds the idempotency records of the first half in staged tables.
    const log = logOf([{ command: createIndex("a/", "n") }, ...puts()], [...drafts, ...drafts]);
    await using whole = await Follower.open({ memtableSizeBytesMax: 64 * mebibyte });
    const expected = log.flatMap((entry) => whole.replica.apply(entry));
    ok(whole.engine.memtableSizeBytes > 25 * memtableBytes);

    await using sliced = await Follower.open();
    deepEqual(await sliced.apply(...log), expected);
    ok(sliced.peakBytes < 2 * memtableBytes + valueBytes, `${sliced.peakBytes} bytes`);
    equal(sliced.digest, whole.digest);
    await sliced.engine.flush();
    await sliced.engine.close();
    await using reopened = await Follower.open({ disk: sliced.disk });
    deepEqual([reopened.replica.appliedIndex, reopened.digest], [2, whole.digest]);
  });
}

// Guarantee: CON-2
for (const ending of ["crash", "rollback", "rollback during a spill"]) {
  Deno.test(`After a ${ending} at any slice, nothing of a spilled entry is left, and it is applied again`, async () => {
    const log = logOf(puts(), [{ command: putJson("unflushed", 1) }], touches.slice(0, 22));
    await using whole = await Follower.open();
    for (const entry of log.slice(0, 2)) whole.replica.apply(entry);
    const before = whole.digest;
    whole.replica.apply(log[2]);
    const after = whole.digest;
    let stagedCountMax = 0;
    for (let sliceCount = 1, isDone = false; !isDone; sliceCount++) {
      await using follower = await Follower.open();
      await follower.apply(...log.slice(0, 2));
      const slices = follower.slicesOf(log[2]);
      let wait: Promise<void> | undefined;
      for (let count = 0; count < sliceCount && !isDone; count++) {
        await wait;
        const step = slices.next();
        [isDone, wait] = step.done ? [true, undefined] : [false, step.value];
      }
      if (ending !== "rollback during a spill") await wait;
      if (!isDone) equal(follower.digest, before);
      stagedCountMax = Math.max(stagedCountMax, follower.unlistedCount);
      if (ending === "crash") await follower.engine.close();
      else if (!isDone) slices.return([]);
      await wait;
      await using next = ending === "crash"
        ? await Follower.open({ disk: follower.disk })
        : undefined;
      const survivor = next ?? follower;
      await survivor.apply(...log.slice(survivor.replica.appliedIndex));
      equal(survivor.digest, after);
      await survivor.engine.flush();
      if (sliceCount % 8 !== 0) continue;
      await settled();
      equal(survivor.unlistedCount, 0);
    }
    ok(stagedCountMax >= 3);
  });
}

Deno.test("A rollback at any moment of a first spill keeps each earlier write once", async () => {
  const log = logOf(puts(), [{ command: putJson("unflushed", 1) }], touches.slice(0, 10));
  for (let turnCount = 0, isSpilled = false; !isSpilled; turnCount++) {
    await using follower = await Follower.open();
    await follower.apply(log[0]);
    await follower.engine.flush();
    await follower.apply(log[1]);
    const before = follower.digest;
    const slices = follower.slicesOf(log[2]);
    let wait: unknown;
    while (wait === undefined) wait = slices.next().value;
    const spilling = Promise.resolve(wait).then(() => isSpilled = true);
    for (let turn = 0; turn < turnCount; turn++) await new Promise((done) => setImmediate(done));
    slices.return([]);
    const wasSpilled: boolean = isSpilled;
    await spilling;
    isSpilled = wasSpilled;
    await follower.engine.flush();
    equal(follower.digest, before);
    const span = { start: "ku", end: "kv", after: 0, through: versionMax };
    equal([...follower.engine.recentEntries(span)].flat().length, 1);
  }
});

Deno.test("Locks, late writes, claims and range deletes have the same effects if they spill", async () => {
  for (const isShared of [false, true]) {
    await using whole = await Follower.open({ isShared });
    const expected = largeEntries.flatMap((entry) => whole.replica.apply(entry));
    // Compactions would remove the old versions of locks.
    await using sliced = await Follower.open({ isShared, level0FileCount: 1_000 });
    let stepCount = 0;
    simulation.takesRareWay = (point) => point === "entry_spilled" && ++stepCount % 23 === 0;
    using _ = { [Symbol.dispose]: () => delete simulation.takesRareWay };
    deepEqual(await sliced.apply(...largeEntries), expected);
    equal(sliced.digest, whole.digest);
  }
});

Deno.test("Consecutive entries wait for flushes, although they were admitted long ago", async () => {
  await using follower = await Follower.open();
  await follower.apply(...logOf(puts(), ...touches.map((draft) => [draft])));
  ok(follower.engine.writtenBytes > 25 * memtableBytes);
  ok(follower.peakBytes < 4 * memtableBytes, `${follower.peakBytes} bytes`);
});

Deno.test("A spilled entry keeps neither its changes nor results that nobody waits for", async () => {
  await using follower = await Follower.open();
  const log = logOf(puts(100), puts(), touches);
  const told: [number, boolean | undefined][] = [];
  follower.replica.observe({
    wantsChanges: true,
    applied: ({ changes, lacksChanges }) => void told.push([changes.length, lacksChanges]),
    restored: () => {},
    damaged: () => {},
  });
  await follower.apply(log[0]);
  follower.replica.apply(log[1]);
  const slices = follower.slicesOf(log[2], false);
  let step = slices.next();
  for (; !step.done; step = slices.next()) await step.value;
  deepEqual([step.value, told], [[], [[5, false], [5, false], [0, true]]]);
});

Deno.test("The entries of many shards share the memory budget, and their large commands take turns", async () => {
  const memory = new MemoryBudget(2 * mebibyte);
  await using stack = new AsyncDisposableStack();
  const followers: Follower[] = [];
  for (let count = 0; count < 64; count++) {
    followers.push(stack.use(await Follower.open({ memory, memtableSizeBytesMax: 32 * mebibyte })));
  }
  const busy = followers.slice(0, 8);
  const log = logOf(puts(mebibyte / 2), [{ command: mutate(...keys.map(touch)) }]);
  for (const follower of busy) await follower.apply(log[0]);
  for (const { engine } of busy) await engine.flush();
  // A transaction holds all values that it has read until it ends.
  const readCounts = busy.map(() => 0);
  let [heldCountMax, usedBytesMax] = [0, 0];
  await Promise.all(busy.map(async (follower, at) => {
    const get = follower.engine.get.bind(follower.engine);
    follower.engine.get = (key, version) => {
      readCounts[at]++;
      heldCountMax = Math.max(heldCountMax, readCounts.reduce((sum, count) => sum + count));
      return get(key, version);
    };
    for (const wait of follower.slicesOf(log[1])) {
      usedBytesMax = Math.max(usedBytesMax, memory.usedBytes);
      await wait;
    }
    readCounts[at] = 0;
  }));
  ok(heldCountMax <= keys.length + 2 * (busy.length - 1), `${heldCountMax} values`);
  ok(usedBytesMax < 4 * memory.capacityBytes, `${usedBytesMax} bytes`);
});

Deno.test("On a full disk an entry stays in memory up to a bound, and beyond it is rolled back", async () => {
  await using follower = await Follower.open({ memory: new MemoryBudget(mebibyte) });
  const log = logOf(
    puts(mebibyte),
    touches.slice(0, 10),
    rounds(200, (key) => mutate(touch(key))).map(({ command }) => ({ command })),
  );
  await follower.apply(log[0]);
  await follower.engine.flush();
  const open = follower.disk.open.bind(follower.disk);
  follower.disk.open = (path, mode) => {
    if (mode === "create") throw new DiskError("disk_full", "The disk is full");
    return open(path, mode);
  };
  await follower.apply(log[1]);
  const before = follower.digest;
  await rejects(follower.apply(log[2]), { code: "disk_full" });
  ok(follower.peakBytes < 140 * mebibyte, `${follower.peakBytes} bytes`);
  deepEqual([follower.replica.appliedIndex, follower.digest], [2, before]);
});

Deno.test("A damaged staged table rolls its entry back, and flushes go on", async () => {
  const text = "x".repeat(valueBytes);
  const log = logOf(Array.from({ length: 30 }, (_, at) => ({ command: putJson(`b/${at}`, text) })));
  await using whole = await Follower.open();
  whole.replica.apply(log[0]);

  await using follower = await Follower.open();
  const slices = follower.slicesOf(log[0]);
  while (follower.unlistedCount === 0) await slices.next().value;
  const [{ name }] = follower.disk.list(directory).filter(({ name }) => name.endsWith(".sst"));
  const file = follower.disk.open(`${directory}/${name}`, "modify");
  file.writeSync(new Uint8Array(8).fill(7), 40);
  file.close();
  await rejects(async () => {
    for (const wait of slices) await wait;
  }, { code: "io" });
  deepEqual([follower.replica.appliedIndex, follower.engine.damage], [0, undefined]);

  while (follower.engine.failure !== undefined) await new SystemClock().sleep(10);
  await follower.apply(log[0]);
  await follower.engine.flush();
  deepEqual((await follower.engine.check()).problems, []);
  equal(follower.digest, whole.digest);
});
