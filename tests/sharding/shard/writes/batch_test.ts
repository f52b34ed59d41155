import { deepEqual, equal, ok } from "node:assert/strict";
import type {
  BatchOperation,
  BatchOperationResult,
  Command,
  WriteOptions,
} from "../../../../sharding/shard/api/database.ts";
import { runBatch } from "../../../../sharding/shard/writes/batch.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { identity, putText, transaction } from "../../../support/sharding/entry_building.ts";
import { keysIn, placedCluster } from "../../router/placed_cluster.ts";
import { TestCluster } from "../../../support/sharding/test_cluster.ts";
import { hourMicros, TestNode } from "../../../support/sharding/test_node.ts";

const value = { bytes: Uint8Array.of(1), contentType: "a/b" };
const options = { deadlineMs: Infinity };

/** A target that writes down what it is asked for. */
function recorder(answer: (count: number) => Error | undefined = () => undefined, sizeBytes = 0) {
  const proposed: { command: Command; options: WriteOptions }[] = [];
  const got: string[] = [];
  let heldCount = 0;
  return {
    proposed,
    got,
    get heldCount() {
      return heldCount;
    },
    target: {
      // Time stands still, so that no time slice ends.
      clock: Object.assign(new SystemClock(), { monotonicMs: () => 0 }),
      get(key: string) {
        got.push(key);
        const bytes = new Uint8Array(sizeBytes);
        const found = { bytes, contentType: "a/b", version: 1, expiresAt: undefined };
        return Promise.resolve({ value: found, version: 1 });
      },
      hold() {
        heldCount++;
        const release = () => void heldCount--;
        return Promise.resolve({ id: "1", version: 1, isEnded: false, release });
      },
      async propose(command: Command, writeOptions: WriteOptions) {
        proposed.push({ command, options: writeOptions });
        const error = answer(proposed.length - 1);
        await Promise.resolve();
        if (error !== undefined) throw error;
        return { outcome: "committed" as const, version: 2, deletedCount: 0, reads: [undefined] };
      },
    },
  };
}

Deno.test("runBatch() reads at once what it does not write before, and releases its hold", async () => {
  const { target, got, proposed, ...rest } = recorder();
  await runBatch(
    [
      { op: "get", key: "a" },
      { op: "set", key: "a", value },
      { op: "get", key: "b" },
      { op: "get", key: "a" },
    ],
    options,
    target,
  );
  deepEqual(got, ["a", "b"]);
  deepEqual(proposed.map(({ command }) => command.kind), ["put", "transaction"]);
  equal(rest.heldCount, 0);
});

Deno.test("runBatch() proposes in order without waiting, within a bound", async () => {
  const { target, proposed } = recorder();
  const operations: BatchOperation[] = Array.from(
    { length: 1_500 },
    (_, index) => ({ op: "set", key: String(index), value }),
  );
  const running = runBatch(operations, options, target);
  await Promise.resolve();
  equal(proposed.length, 1_024);
  equal((await running).length, 1_500);
  deepEqual(
    proposed.map(({ command }) => command.kind === "put" && command.key),
    operations.map(({ key }) => key),
  );
});

Deno.test("runBatch() hands over no more bytes at once than leave the log room", async () => {
  const { target, proposed } = recorder();
  const large = { bytes: new Uint8Array(5_000_000), contentType: "a/b" };
  const operations: BatchOperation[] = Array.from(
    { length: 10 },
    (_, index) => ({ op: "set", key: String(index), value: large }),
  );
  const running = runBatch(operations, options, target);
  await Promise.resolve();
  equal(proposed.length, 3);
  equal((await running).length, 10);
  equal(proposed.length, 10);
});

Deno.test("runBatch() lets one failure touch no other operation", async () => {
  const failure = new ShardError("overloaded", "Cannot");
  const { target } = recorder((count) => count === 1 ? failure : undefined);
  const operations = ["a", "b", "c"].map((key) => ({ op: "delete" as const, key }));
  const results = await runBatch(operations, options, target);
  deepEqual(results.map(({ kind }) => kind), ["write", "failed", "write"]);
  deepEqual(results[1], { kind: "failed", error: failure });
});

Deno.test("runBatch() bounds what its gets may read", async () => {
  const { target } = recorder(undefined, 40_000_000);
  const operations = ["a", "b", "c"].map((key) => ({ op: "get" as const, key }));
  const results = await runBatch(operations, options, target);
  deepEqual(results.map(({ kind }) => kind), ["read", "read", "failed"]);
});

Deno.test("runBatch() with an identity decides the first alone and names each its own", async () => {
  const { target, proposed, got } = recorder();
  const operations = ["a", "b", "c"].map((key) => ({ op: "get" as const, key }));
  const request = identity(0xff, 1);
  const running = runBatch(operations, { ...options, request }, target);
  equal(proposed.length, 1);
  await running;
  deepEqual(got, []);
  const ids = proposed.map(({ options }) => options.request?.id.toHex());
  const same = "ff".repeat(15);
  deepEqual(ids, [`${same}ff`, `${same}fe`, `${same}fd`]);
  for (const { options } of proposed) deepEqual(options.request?.fingerprint, request.fingerprint);
  equal(request.id.toHex(), "ff".repeat(16));
});

Deno.test("runBatch() with an identity runs nothing more where the first has failed", async () => {
  const { target, proposed } = recorder(() => new ShardError("overloaded", "Cannot"));
  const operations = ["a", "b"].map((key) => ({ op: "delete" as const, key }));
  const results = await runBatch(operations, { ...options, request: identity(1, 1) }, target);
  deepEqual(results.map(({ kind }) => kind), ["failed", "failed"]);
  equal(proposed.length, 1);
});

Deno.test("runBatch() with an identity runs the others where a full disk has refused the first", async () => {
  const { target, proposed } = recorder(() => new ShardError("disk_full", "Cannot"));
  const operations = ["a", "b"].map((key) => ({ op: "delete" as const, key }));
  await runBatch(operations, { ...options, request: identity(1, 1) }, target);
  equal(proposed.length, 2);
});

function shown(results: readonly BatchOperationResult[]): string[] {
  return results.map((result) => {
    if (result.kind === "failed") return "failed";
    if (result.kind === "write") return result.result.outcome;
    const { value } = result.result;
    return value === undefined ? "nothing" : new TextDecoder().decode(value.bytes);
  });
}

const text = (value: string) => ({
  bytes: new TextEncoder().encode(value),
  contentType: "text/plain",
});

Deno.test("LocalDatabase.batch() keeps the order of operations on one key", async () => {
  await using test = await TestNode.open();
  await test.commit(putText("a", "0"));
  const results = await test.database.batch([
    { op: "get", key: "a" },
    { op: "set", key: "a", value: text("1") },
    { op: "get", key: "a" },
    { op: "set", key: "a", value: text("x"), condition: { kind: "absent" } },
    { op: "get", key: "a" },
    { op: "delete", key: "a" },
    { op: "get", key: "a" },
    { op: "set", key: "a", value: text("2"), condition: { kind: "absent" } },
    { op: "get", key: "b" },
    { op: "get", key: "a" },
  ], test.soon);
  deepEqual(shown(results), [
    "0",
    "committed",
    "1",
    "condition_failed",
    "1",
    "committed",
    "nothing",
    "committed",
    "nothing",
    "2",
  ]);
});

Deno.test("LocalDatabase.batch() reads all keys that it does not write at one version", async () => {
  await using test = await TestNode.open();
  await test.commit(putText("a", "1"));
  const operations = Array.from({ length: 1_000 }, () => ({ op: "get" as const, key: "a" }));
  const batch = test.database.batch(operations, test.soon);
  const writes = Promise.all(Array.from({ length: 20 }, () => test.commit(putText("a", "2"))));
  const versions = new Set(
    (await batch).map((result) => result.kind === "read" && result.result.version),
  );
  equal(versions.size, 1);
  await writes;
});

Deno.test("LocalDatabase.batch() runs thousands of operations, each on its own", async () => {
  await using test = await TestNode.open();
  const count = 3_000;
  const results = await test.database.batch(
    Array.from({ length: count }, (_, index) => ({
      op: "set" as const,
      key: `k${index % 100}`,
      value: text(String(index)),
    })),
    test.soon,
  );
  const versions = results.map((result) =>
    result.kind === "write" && result.result.outcome === "committed" ? result.result.version : 0
  );
  deepEqual([...versions].sort((left, right) => left - right), versions);
  equal(await test.text("k7"), String(count - 93));
});

Deno.test("LocalDatabase.batch() fails operation by operation at the deadline", async () => {
  await using test = await TestNode.open();
  const past = { deadlineMs: test.clock.monotonicMs() - 1 };
  const results = await test.database.batch([
    { op: "get", key: "a" },
    { op: "set", key: "a", value: text("1") },
  ], past);
  deepEqual(shown(results), ["failed", "failed"]);
});

Deno.test("LocalDatabase.batch() answers a retry as the first attempt, gets included", async () => {
  await using test = await TestNode.open();
  const operations = [
    { op: "get" as const, key: "a" },
    { op: "set" as const, key: "a", value: text("1"), condition: { kind: "absent" as const } },
    { op: "get" as const, key: "a" },
    { op: "set" as const, key: "b", value: text("2") },
  ];
  const options = { ...test.soon, request: identity(1, 1) };
  const first = await test.database.batch(operations, options);
  deepEqual(shown(first), ["nothing", "committed", "1", "committed"]);
  await test.commit(putText("a", "changed"));
  await test.restart();
  deepEqual(await test.database.batch(operations, options), first);
  equal(await test.text("a"), "changed");
});

Deno.test("LocalDatabase.batch() runs nothing where the first operation is a mismatch", async () => {
  await using test = await TestNode.open();
  const write = (value: string, fingerprint: number) =>
    test.database.batch(
      ["a", "b", "c"].map((key) => ({ op: "set" as const, key, value: text(value) })),
      { ...test.soon, request: identity(5, fingerprint) },
    );
  deepEqual(shown(await write("1", 1)), ["committed", "committed", "committed"]);
  deepEqual(shown(await write("2", 2)), [
    "request_mismatch",
    "request_mismatch",
    "request_mismatch",
  ]);
  equal(await test.text("b"), "1");
  deepEqual(await test.database.batch([], { ...test.soon, request: identity(6, 1) }), []);
});

Deno.test("LocalDatabase.batch() gives equal operations of one request identities of their own", async () => {
  await using test = await TestNode.open();
  const set = { op: "set" as const, key: "a", value: text("1") };
  const options = { ...test.soon, request: identity(1, 1) };
  const results = await test.database.batch([set, set, set], options);
  const versions = results.map((result) => result.kind === "write" && result.result);
  equal(new Set(versions.map((result) => JSON.stringify(result))).size, 3);
});

Deno.test("LocalDatabase carries times to live through transactions and batches", async () => {
  await using test = await TestNode.open();
  const value = (text: string, ttlMicros?: number) => ({
    bytes: new TextEncoder().encode(text),
    contentType: "text/plain",
    ttlMicros,
  });
  const version = await test.commit(transaction({
    mutations: [
      { op: "set", key: "t1", value: value("x", hourMicros) },
      { op: "append", key: "t1", value: value("y") },
      { op: "add", key: "t2", operand: 1, ttlMicros: 2 * hourMicros },
    ],
  }));
  const operations: BatchOperation[] = [
    { op: "set", key: "b1", value: value("1", hourMicros) },
    { op: "set", key: "b2", value: value("2") },
  ];
  const [first] = await test.database.batch(operations, test.soon);
  const ends = async () =>
    Object.fromEntries((await test.all()).map(({ key, expiresAt }) => [key, expiresAt]));
  const batched = first.kind === "write" && first.result.outcome === "committed"
    ? first.result.version
    : NaN;
  const want = {
    b1: batched + hourMicros,
    b2: undefined,
    t1: version + hourMicros,
    t2: version + 2 * hourMicros,
  };
  deepEqual(await ends(), want);
  await test.restart();
  deepEqual(await ends(), want);
  equal(await test.text("t1"), "xy");
  await test.passAnHour();
  deepEqual(Object.keys(await ends()), ["b2", "t2"]);
});

Deno.test("LocalDatabase.batch() answers a retried add with the number of the first attempt", async () => {
  await using test = await TestNode.open();
  const add = { op: "add", key: "n", operand: 2 } as const;
  const options = { ...test.soon, request: identity(1, 1) };
  const numbers = async () =>
    (await test.database.batch([add, add], options)).map((result) =>
      result.kind === "write" && result.result.outcome === "committed" && result.result.numbers
    );
  deepEqual(await numbers(), [[2], [4]]);
  await test.restart();
  deepEqual(await numbers(), [[2], [4]]);
  equal(await test.text("n"), "4");
});

Deno.test("LocalDatabase.batch() reads what it has where it may, without a leader", async () => {
  await using cluster = await TestCluster.open();
  const leader = await cluster.leader();
  const [follower, other] = await cluster.followers();
  const version = await cluster.put(leader, "a", "1");
  const { database } = cluster.node(follower);
  await database.reach(version, cluster.soon);
  await cluster.stop(leader);
  await cluster.stop(other);
  const freshness = { kind: "eventual" } as const;
  const get = { op: "get", key: "a" } as const;
  deepEqual(shown(await database.batch([get], { ...cluster.soon, freshness })), ["1"]);
});

Deno.test("runBatch() has few touches wait at a time, since each writes a whole value", async () => {
  const { target } = recorder();
  let [waitingCount, waitingCountMax] = [0, 0];
  const propose = (command: Command, given: WriteOptions) => {
    waitingCountMax = Math.max(waitingCountMax, ++waitingCount);
    return target.propose(command, given).finally(() => waitingCount--);
  };
  await runBatch(Array(200).fill({ op: "touch", key: "a", ttlMicros: 1 }), options, {
    ...target,
    propose,
  });
  equal(waitingCountMax, 64);
});

Deno.test("runBatch() proposes no more gets once they have read too much, and goes on to write", async () => {
  const { target, proposed } = recorder();
  const found = { ...value, bytes: new Uint8Array(1_048_576), version: 1, expiresAt: undefined };
  const propose = async (command: Command, given: WriteOptions) => ({
    ...await target.propose(command, given),
    reads: [found],
  });
  const set = { op: "set", key: "a", value } as const;
  const operations = [set, ...Array(1_000).fill({ op: "get", key: "a" }), set];
  const results = await runBatch(operations, options, { ...target, propose });
  // The 65 that pass the bound, and 64 at most that were on their way.
  ok(proposed.length <= 2 + 65 + 64, String(proposed.length));
  deepEqual([results[65].kind, results[1_001].kind], ["read", "write"]);
  const last = results[1_000];
  equal(last.kind === "failed" && (last.error as ShardError).code, "overloaded");
});

Deno.test("LocalDatabase.batch() runs the others though the shard of the first has no leader", async () => {
  await using cluster = await placedCluster();
  const keys = [keysIn(cluster, 1)[0], keysIn(cluster, 0)[0]];
  cluster.kill("c");
  await cluster.run(4_000);
  const { node: { database }, clock, scheduler } = cluster.member();
  const operations = keys.map((key) => ({ op: "set" as const, key, value }));
  const send = () => {
    const options = { deadlineMs: clock.monotonicMs() + 900, request: identity(1, 1) };
    return scheduler.until(database.batch(operations, options));
  };
  const results = await send();
  deepEqual(shown(results), ["failed", "committed"]);
  deepEqual((await send())[1], results[1]);
});

Deno.test("runBatch() has few expensive patches in the log at a time", async () => {
  const patchOf = (op: "merge" | "patch", json: unknown) => (key: string): BatchOperation => ({
    op,
    key,
    patch: new TextEncoder().encode(JSON.stringify(json)),
  });
  const merge = patchOf("merge", { a: 1 });
  const increment = (key: string): BatchOperation => ({
    op: "field_add",
    key,
    field: ["a"],
    digits: "1",
  });
  const copies = patchOf("patch", Array(20).fill({ op: "copy", from: "", path: "/-" }));
  const keys = Array.from({ length: 100 }, (_, index) => String(index));
  const large = { ...value, bytes: new Uint8Array(1_000_000) };
  const cases: [storedBytes: number, BatchOperation[], expected: number][] = [
    [1_000, keys.map(merge), 64],
    [1_000, keys.map(patchOf("patch", "malformed")), 64],
    [1_000_000, keys.map(merge), 4],
    [1_000_000, keys.map(increment), 4],
    [10, keys.map(copies), 2],
    [10, [{ op: "set", key: "k", value: large }, ...keys.map(() => merge("k"))], 4],
  ];
  for (const [storedBytes, operations, expected] of cases) {
    for (const request of [undefined, identity(1, 1)]) {
      const { target } = recorder(undefined, storedBytes);
      let [count, countMax] = [0, 0];
      const propose = async (command: Command, writeOptions: WriteOptions) => {
        if (command.kind === "put") return await target.propose(command, writeOptions);
        countMax = Math.max(countMax, ++count);
        await target.clock.yield();
        count--;
        return await target.propose(command, writeOptions);
      };
      const results = await runBatch(operations, { ...options, request }, { ...target, propose });
      ok(results.every(({ kind }) => kind === "write"));
      equal(countMax, expected);
    }
  }
});

Deno.test("runBatch() proposes patches whose documents it cannot read", async () => {
  const get = () => Promise.reject(new ShardError("no_leader", "Cannot"));
  const operations = Array(9).fill({ op: "field_add", key: "k", field: ["a"], digits: "1" });
  const results = await runBatch(operations, options, { ...recorder().target, get });
  deepEqual(results.map(({ kind }) => kind), Array(9).fill("write"));
});

const manyGets = Array.from({ length: 70 }, (_, at) => ({ op: "get", key: `k${at}` } as const));

Deno.test("runBatch() returns all gets within a budget, or stops early and returns none", async () => {
  for (
    const [budgetBytes, resultCount, readCount] of [[7_000, 70, 70], [6_999, 0, 70], [500, 0, 6]]
  ) {
    const made = recorder(undefined, 100);
    const results = await runBatch(manyGets, { ...options, budgetBytes }, made.target);
    deepEqual([results.length, made.heldCount], [resultCount, 0]);
    deepEqual(made.got, manyGets.slice(0, readCount).map(({ key }) => key));
  }
});

Deno.test("runBatch() reads within a budget while another batch waits for its shard", async () => {
  const target = { ...recorder().target, steps: {} };
  const budgeted = { ...options, budgetBytes: 100 };
  const { promise, resolve } = Promise.withResolvers<void>();
  const get = (key: string): ReturnType<typeof target.get> => promise.then(() => target.get(key));
  const stalled = runBatch(manyGets, budgeted, { ...target, get });
  equal((await runBatch(manyGets, budgeted, target)).length, 70);
  resolve();
  equal((await stalled).length, 70);
  await target.clock.yield();
});

Deno.test("runBatch() keeps the released code for gets beyond 64 MiB", async () => {
  const last = (await runBatch(manyGets, options, recorder(undefined, 1_048_576).target))[69];
  equal(last.kind === "failed" && (last.error as ShardError).code, "request_too_large");
});

for (const budgetBytes of [undefined, 7_000, 500]) {
  Deno.test(`runBatch() takes cached values without a get, with a budget of ${budgetBytes}`, async () => {
    const made = recorder(undefined, 100);
    const value = {
      bytes: new Uint8Array(100),
      contentType: "a/b",
      version: 7,
      expiresAt: undefined,
    };
    const getCached = (key: string) => key === "k69" ? undefined : { value, version: 7 };
    const target = { ...made.target, getCached };
    const results = await runBatch(manyGets, { ...options, budgetBytes }, target);
    const versions = results.map((one) => one.kind === "read" && one.result.version);
    deepEqual(versions, budgetBytes === 500 ? [] : [...Array(69).fill(7), 1]);
    deepEqual([made.got, made.heldCount], [budgetBytes === 500 ? [] : ["k69"], 0]);
  });
}
