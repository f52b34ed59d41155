import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { LocalDatabase } from "../../../../sharding/shard/database_local.ts";
import { simulation } from "../../../../storage/env/buggify.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { identity, putText } from "../../../support/sharding/entry_building.ts";
import { TestNode } from "../../../support/sharding/test_node.ts";
import { passesThrough, stackNow } from "../../../support/storage/table_reads.ts";
import { evaluateReadsInSteps } from "../../../../sharding/shard/commands/transaction.ts";

const keys = Array.from({ length: 12 }, (_, at) => `key${at}`);
/** Background scans may pin the blocks at either end of the user keys. */
const middle = keys[4];
const textOf = (value?: { bytes: Uint8Array }) => new TextDecoder().decode(value?.bytes).trim();

const passesRequest = passesThrough(
  "sharding/shard/database_local.ts",
  "sharding/shard/reads/key.ts",
  "sharding/shard/reads/values.ts",
);

/** Distinguishes the read of a request from the node's background work. */
function isInRequest(): boolean {
  const stack = stackNow();
  return passesRequest(stack) || stack.includes(evaluateReadsInSteps.name);
}

/** Opens a node without a block cache whose disk counts as slow. Each key has its own block. */
async function coldNode(shardCount = 1, resultSizeBytesMax = Infinity) {
  const disk = new MemoryDisk();
  const reads = { blockingCount: 0, onAsync: (): Promise<void> | void => {} };
  const open = disk.open.bind(disk);
  disk.open = (path, mode) => {
    const file = open(path, mode);
    if (!path.endsWith(".sst")) return file;
    const readSync = file.readSync.bind(file);
    file.readSync = (target, position) => {
      if (isInRequest()) reads.blockingCount++;
      return readSync(target, position);
    };
    file.read = async (target, position) => {
      await (isInRequest() && reads.onAsync());
      return readSync(target, position);
    };
    return file;
  };
  const tree = { isAutovacuumOn: false };
  const options = { blockCacheBytes: 0, retentionMs: 0, resultSizeBytesMax, tree };
  const test = await TestNode.openOn(disk, { options, layout: { shardCount } });
  for (const key of keys) await test.commit(putText(key, key.padEnd(9_000)));
  await test.node.flush();
  simulation.takesRareWay = (point) => point === "read_slow";
  let resume = () => {};
  return {
    test,
    reads,
    /** Delays the next asynchronous read of a request until `resume`. Resolves when it has started. */
    stall: () =>
      new Promise<void>((started) => {
        reads.onAsync = () =>
          new Promise((resolve) => {
            reads.onAsync = () => {};
            resume = resolve;
            started();
          });
      }),
    resume: () => resume(),
    async [Symbol.asyncDispose]() {
      delete simulation.takesRareWay;
      resume();
      await test[Symbol.asyncDispose]();
    },
  };
}

Deno.test("Point reads never block on a slow disk", async () => {
  for (const shardCount of [1, 3]) {
    await using cold = await coldNode(shardCount);
    const { test, test: { database, soon }, reads } = cold;
    const request = identity(1, 1);
    await test.run(putText("once", "1"), request);
    await test.node.flush();
    reads.blockingCount = 0;
    const now = database.getNow(middle);
    ok(now === undefined || textOf(now.value) === middle);
    equal(textOf((await database.get(middle, soon)).value), middle);
    deepEqual((await database.getMany(keys, soon)).values.map(textOf), keys);
    const batch = await database.batch(keys.map((key) => ({ op: "get", key })), soon);
    deepEqual(batch.map((one) => one.kind === "read" && textOf(one.result.value)), keys);
    const result = await test.run({ kind: "transaction", checks: [], mutations: [], reads: keys });
    deepEqual(result.outcome === "committed" && result.reads.map(textOf), keys);
    const checks = keys.map((key) => ({ key, version: null }));
    equal(
      (await test.run({ kind: "transaction", checks, mutations: [], reads: [] })).outcome,
      "check_failed",
    );
    ok(database instanceof LocalDatabase);
    ok(await database.remembers("once", { ...soon, id: request.id }));
    equal(reads.blockingCount, 0);
    // Once the debt is repaid, reads are synchronous again.
    delete simulation.takesRareWay;
    for (let round = 0; reads.blockingCount === 0; round++) {
      ok(round < 10);
      test.clock.pass(30_000_000);
      await database.getMany(keys, test.soon);
    }
  }
});

Deno.test("A point read chooses its version again after waiting for the disk", async () => {
  for (const isMany of [false, true]) {
    await using cold = await coldNode();
    const { test, test: { database, soon } } = cold;
    const stalled = cold.stall();
    const reading = isMany
      ? database.getMany([middle], soon).then(({ values }) => values[0])
      : database.get(middle, soon).then(({ value }) => value);
    await stalled;
    // Without retention, these writes move the watermark beyond the first version.
    for (const text of ["1", "2", "3"]) await test.commit(putText(middle, text));
    cold.resume();
    equal(textOf(await reading), "3");
  }
});

Deno.test("A point read fails if its snapshot is released while it waits for the disk", async () => {
  await using cold = await coldNode();
  const { database, soon } = cold.test;
  const snapshot = database.hold({ kind: "read", owner: "test" });
  const stalled = cold.stall();
  const reading = database.get(middle, { ...soon, snapshot });
  await stalled;
  ok(database.releaseHolder(snapshot.id));
  cold.resume();
  await rejects(reading, { code: "version_vacuumed" });
});

Deno.test("A point read keeps its deadline on a disk that hangs, and delays no other", async () => {
  await using cold = await coldNode();
  const { database, clock, soon } = cold.test;
  const stalled = cold.stall();
  const patient = database.get(middle, soon);
  await stalled;
  const shortly = () => ({ deadlineMs: clock.monotonicMs() + 5 });
  await rejects(database.get(middle, shortly()), { code: "deadline_exceeded" });
  await rejects(database.getMany(keys, shortly()), { code: "deadline_exceeded" });
  equal(textOf((await database.get(keys[7], soon)).value), keys[7]);
  cold.resume();
  equal(textOf((await patient).value), middle);
});

Deno.test("Point reads wait without blocking while others pin all that they may", async () => {
  await using cold = await coldNode(1, 1);
  const { database, clock, soon } = cold.test;
  await cold.test.commit(putText("fresh", "in memory"));
  const stalled = cold.stall();
  const pinning = database.get(middle, soon);
  await stalled;
  const waiting = database.get(keys[7], soon);
  const shortly = { deadlineMs: clock.monotonicMs() + 20 };
  await rejects(database.get(keys[8], shortly), { code: "deadline_exceeded" });
  equal(textOf((await database.get("fresh", soon)).value), "in memory");
  cold.resume();
  deepEqual([textOf((await pinning).value), textOf((await waiting).value)], [middle, keys[7]]);
  equal(cold.reads.blockingCount, 0);
});
