import { deepEqual, equal, rejects } from "node:assert/strict";
import { Node } from "../../../server/node/lifecycle.ts";
import type { Command } from "../../../server/node/mod.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { putLiving } from "../../support/sharding/applied_store.ts";
import { identity, putText, transaction } from "../../support/sharding/entry_building.ts";
import {
  dataDirectory,
  hourMicros,
  TestNode,
  tinyOptions,
} from "../../support/sharding/test_node.ts";

Deno.test("Node.open() finds everything that was acknowledged, with tiny memtables", async () => {
  await using test = await TestNode.open(tinyOptions);
  const random = new SeededRandom(4);
  const model = new Map<string, string>();
  for (let round = 0; round < 6; round++) {
    const writes = Array.from({ length: 150 }, async (_, count) => {
      const key = `key ${random.below(80)}`;
      const isDelete = random.below(4) === 0;
      const text = isDelete ? undefined : `${round} ${count} ${"x".repeat(random.below(60))}`;
      const command: Command = text === undefined ? { kind: "delete", key } : putText(key, text);
      return { key, text, version: await test.commit(command) };
    });
    // Concurrent writes commit in any order: a delete that waits for the disk is overtaken.
    const commits = (await Promise.all(writes)).sort((left, right) => left.version - right.version);
    for (const { key, text } of commits) {
      if (text === undefined) model.delete(key);
      else model.set(key, text);
    }
    if (round === 2) await test.node.flush();
    await test.restart();
    const found = (await test.all(7)).map((
      { key, bytes },
    ) => [key, new TextDecoder().decode(bytes)]);
    deepEqual(found, [...model].sort(([left], [right]) => left < right ? -1 : 1));
  }
  const { tree } = test.node.statistics();
  equal(tree?.levels.some(({ tableCount }) => tableCount > 0), true);
});

// Guarantee: CON-6
Deno.test("Node.open() draws versions above all of before, though the clock fell back", async () => {
  await using test = await TestNode.open();
  const before = await test.commit(putText("a", "1"));
  test.clock.jumpMicros -= 3_600_000_000;
  await test.restart();
  const after = await test.commit(putText("a", "2"));
  // Above the whole window of 200 ms that the last entry reserved.
  equal(after > before + 200_000, true);
  // The time has to reach the versions before an entry reserves a whole window again.
  test.clock.pass(1_000_000);
  const flushed = await test.commit(putText("a", "3"));
  await test.node.flush();
  await test.restart();
  equal(await test.commit(putText("a", "4")) > flushed + 200_000, true);
});

Deno.test("Node.open() answers at the version of before, and keeps the watermark", async () => {
  await using test = await TestNode.open({ retentionMs: 0 });
  for (const text of ["1", "2", "3"]) await test.commit(putText("a", text));
  const before = test.node.statistics().progress;
  equal(before.watermark > 0 && before.watermark <= before.lastVersion, true);
  await test.restart();
  const after = test.node.statistics().progress;
  equal(after.lastVersion, before.lastVersion);
  equal(after.watermark >= before.watermark, true);
});

// Guarantee: DUR-8
Deno.test("Node.open() refuses a folder that another has open", async () => {
  await using test = await TestNode.open();
  const { disk, clock } = test;
  const again = Node.open({
    disk,
    clock,
    random: new SeededRandom(2),
    logger: silentLogger,
    dataDirectory,
    executor: new InlineCompactionExecutor({ disk, clock }),
    nodeName: "node1",
    onFatal: () => {},
  });
  await rejects(again, /another process has it open/);
  await test.commit(putText("a", "1"));
});

Deno.test("Node.open() gives everything back where it cannot open", async () => {
  const test = await TestNode.open();
  await test.commit(putText("a", "1"));
  await test.node.close();
  const groups = `${dataDirectory}/groups/0000000000000002`;
  const current = test.disk.open(`${groups}/CURRENT`, "modify");
  current.writeSync(new TextEncoder().encode("?"), 0);
  current.close();
  await rejects(test.restart(), { code: "corruption" });
  equal(test.disk.openFileCount, 0);
});

Deno.test("Node.open() serves what a lone node had before an entry that needs damaged data", async () => {
  const test = await TestNode.open({ ...tinyOptions, blockCacheBytes: 0 });
  for (const key of ["a", "b"]) await test.commit(putText(key, "1"));
  await test.node.flush();
  await test.commit({ kind: "delete", key: "a" });
  await test.node.close();
  const path = `${dataDirectory}/groups/0000000000000002/000001.sst`;
  const file = test.disk.open(path, "modify");
  const byte = new Uint8Array(1);
  file.readSync(byte, 20);
  const flip = () => file.writeSync(Uint8Array.of(byte[0] ^= 1), 20);
  flip();
  await test.restart();
  const soon = { deadlineMs: test.clock.monotonicMs() + 100 };
  await rejects(test.database.get("b", soon), { code: "storage_failed", message: /000001\.sst/ });
  await rejects(test.database.run(putText("c", "1"), soon), { code: "storage_failed" });
  // What one disk cannot read now it may read later.
  flip();
  file.close();
  equal(await test.text("a"), undefined);
  equal(await test.text("b"), "1");
  await test[Symbol.asyncDispose]();
});

Deno.test("Node.statistics() tells what holds the watermark and what was applied", async () => {
  await using test = await TestNode.open({ retentionMs: 0 });
  await test.commit(putText("a", "1"));
  const hold = test.database.hold({ kind: "stream", owner: "somebody" });
  const { version } = hold;
  for (const text of ["2", "3", "4"]) await test.commit(putText("a", text));
  await test.run({ ...putText("a", "5"), condition: { kind: "absent" } } as never);
  await test.run(transaction({ mutations: [{ op: "delete", key: "a" }] }));
  const { progress, commands, tree, log, group, memory, nodeName, time } = test.node.statistics();
  equal(progress.oldestHeldVersion, version);
  equal(progress.watermark <= version, true);
  deepEqual([time.watermarkHolderKind, time.holderCount], ["stream", 1]);
  equal(time.closedVersion >= progress.lastVersion, true);
  deepEqual(tree?.holders.map(({ kind, owner }) => [kind, owner]), [["stream", "somebody"]]);
  deepEqual([commands?.put, commands?.transaction, commands?.conflict], [5, 1, 1]);
  equal(progress.appliedIndex, group.lastIndex);
  equal(log.syncCount > 0 && memory.memtableBytes > 0, true);
  equal(nodeName, "node1");
  hold.release();
  for (const text of ["6", "7", "8"]) await test.commit(putText("a", text));
  const after = test.node.statistics();
  equal(after.progress.watermark > version, true);
  deepEqual([after.time.watermarkHolderKind, after.time.holderCount], ["retention", 0]);
});

Deno.test("Node.statistics() counts rules", async () => {
  await using test = await TestNode.open();
  const rule = { kind: "versions", versionCount: 2 } as const;
  await test.commit({ kind: "retention", prefix: "a", rule });
  await test.commit({ kind: "retention", prefix: "b", rule });
  await test.commit({ kind: "retention", prefix: "b", rule: undefined });
  equal(test.node.statistics().time.ruleCount, 1);
  equal(test.node.statistics().commands?.retention, 3);
});

// Guarantee: CON-7
Deno.test("Node.vacuum() gives back what nobody may read, and a snapshot survives it", async () => {
  await using test = await TestNode.open({ retentionMs: 0 });
  const key = (index: number) => `key ${String(index).padStart(3, "0")}`;
  const write = (text: string) =>
    Promise.all(
      Array.from(
        { length: 200 },
        (_, index) => test.commit(putText(key(index), `${text} ${"x".repeat(500)}`)),
      ),
    );
  await write("old");
  const snapshot = test.database.hold({ kind: "cursor", owner: "test" });
  for (const text of ["1", "2", "3"]) {
    await write(text);
    await test.node.flush();
  }
  await test.node.vacuum();
  const options = { ...test.soon, snapshot, limit: 1_000 };
  const held = await test.database.scan({}, options);
  deepEqual(
    new Set(held.entries.map(({ bytes }) => new TextDecoder().decode(bytes).slice(0, 3))),
    new Set(["old"]),
  );
  equal(held.entries.length, 200);
  snapshot.release();
  const before = treeSizeBytes(test);
  await test.node.vacuum();
  equal(treeSizeBytes(test) < before * 0.7, true, `${treeSizeBytes(test)} of ${before}`);
  const { entries } = await test.database.scan({}, { ...test.soon, limit: 1_000 });
  equal(entries.length, 200);
  const { totals } = await test.node.vacuumReport();
  deepEqual([totals.deadCount, totals.heldCount], [0, 0]);
  await test.restart();
  equal((await test.database.count({}, test.soon)).count, 200);
});

Deno.test("Node.vacuum() of a prefix leaves other keys as they are", async () => {
  await using test = await TestNode.open({ retentionMs: 0 });
  for (const text of ["1", "2", "3", "4"]) {
    for (const key of ["a/1", "a/2", "b/1", "b/2"]) {
      await test.commit(putText(key, `${text} ${"x".repeat(100)}`));
    }
  }
  await test.node.flush();
  await test.node.vacuum({ prefix: "a/" });
  const dead = async (prefix: string) =>
    (await test.node.vacuumReport({ prefix })).totals.deadCount;
  equal(await dead("a/"), 0);
  equal((await test.database.history("a/1", { ...test.soon, limit: 9 })).versions.length, 1);
  await test.node.vacuum();
  equal(await dead("b/"), 0);
});

Deno.test("Node.vacuum() keeps what a rule keeps, by time and by count", async () => {
  await using test = await TestNode.open({ retentionMs: 0 });
  const long = { kind: "duration", retentionMicros: 3_600_000_000 } as const;
  await test.commit({ kind: "retention", prefix: "a/", rule: long });
  const count = { kind: "versions", versionCount: 3 } as const;
  await test.commit({ kind: "retention", prefix: "b/", rule: count });
  const versions: number[] = [];
  for (const text of ["1", "2", "3", "4", "5"]) {
    for (const key of ["a/1", "b/1", "c/1"]) versions.push(await test.commit(putText(key, text)));
    await test.node.flush();
  }
  await test.commit(putText("other", ""));
  await test.node.vacuum();
  const history = async (key: string) =>
    (await test.database.history(key, { ...test.soon, limit: 9 })).versions.map(({ value }) =>
      new TextDecoder().decode(value?.bytes)
    ).join("");
  const check = async () => {
    deepEqual(
      [await history("a/1"), await history("b/1"), await history("c/1")],
      ["54321", "543", "5"],
    );
    const at = { ...test.soon, at: versions[7] };
    equal((await test.database.get("a/1", at)).value?.version, versions[6]);
    equal((await test.database.get("b/1", at)).value?.version, versions[7]);
    await rejects(test.database.get("c/1", at), { code: "version_vacuumed" });
    await rejects(test.database.get("b/1", { ...at, at: versions[4] }), {
      code: "version_vacuumed",
    });
    equal((await test.database.count({ start: "a/", end: "a0" }, at)).count, 1);
    await rejects(test.database.count({}, at), { code: "version_vacuumed" });
  };
  await check();
  await test.restart();
  await check();
});

// Guarantee: CON-8
Deno.test("Node.vacuum() leaves nothing of keys whose time has passed, nor of their index", async () => {
  await using test = await TestNode.open({ retentionMs: 0 });
  const count = 300;
  const keys = Array.from({ length: count }, (_, index) => `key ${index}`);
  await Promise.all(keys.map((key) => test.commit(putLiving(key, "x", hourMicros))));
  await test.node.flush();
  test.clock.pass(hourMicros + 1_000_000);
  await test.restart();
  // The horizon rises with the first entry that comes after the keys have expired.
  await test.commit(putText("other", ""));
  await test.run({ kind: "delete", key: "other" });
  await test.node.vacuum();
  const { totals } = await test.node.vacuumReport();
  deepEqual([totals.liveCount, totals.heldCount, totals.deadCount], [0, 0, 0]);
  deepEqual(await test.all(), []);
});

function treeSizeBytes(test: TestNode): number {
  const { levels = [] } = test.node.statistics().tree ?? {};
  return levels.reduce((total, { sizeBytes }) => total + sizeBytes, 0);
}

Deno.test("Node.flush() makes everything applied durable in the tree, so the log is cut", async () => {
  await using test = await TestNode.open();
  await test.commit(putText("a", "1"));
  await test.node.flush();
  const { progress } = test.node.statistics();
  equal(progress.durableIndex, progress.appliedIndex);
  await test.restart();
  equal(test.node.statistics().group.replayedCount, 0);
  equal(await test.text("a"), "1");
});

Deno.test("Node keeps its log within bounds while it writes on and on", async () => {
  await using test = await TestNode.open(tinyOptions);
  for (let round = 0; round < 100; round++) {
    const writes = Array.from({ length: 40 }, (_, index) => putText(`k${index}`, "x".repeat(100)));
    await Promise.all(writes.map((command) => test.commit(command)));
  }
  const { log } = test.node.statistics();
  equal(log.writtenBytes > 3 * 65_536, true);
  equal(log.sizeBytes <= 2 * 65_536, true);
});

Deno.test("Node goes on beside a damaged table that cannot be merged, also after a restart", async () => {
  await using test = await TestNode.open({
    ...tinyOptions,
    tree: { ...tinyOptions.tree, level0FileCountCompact: 6 },
  });
  const put = (index: number) => test.run(putText(`key ${index}`, "x".repeat(900)));
  let count = 0;
  while ((test.node.statistics().tree?.levels[0].tableCount ?? 0) < 2) await put(count++);
  const folder = `${dataDirectory}/groups/0000000000000002`;
  const tables = test.disk.list(folder).filter(({ name }) => name.endsWith(".sst"));
  const damaged = test.disk.open(`${folder}/${tables[0].name}`, "modify");
  damaged.writeSync(Uint8Array.of(0xff, 0xff, 0xff), 10);
  damaged.close();
  for (let round = 0; round < 2; round++) {
    for (const end = count + 200; count < end; count++) await put(count);
    equal((test.node.statistics().tree?.levels[0].tableCount ?? 0) > 12, true);
    await test.restart();
    const { value } = await test.node.database.get(`key ${count - 1}`, { deadlineMs: Infinity });
    equal(value?.bytes.length, 900);
  }
  await rejects(test.text("key 0"), { code: "storage_failed" });
});

Deno.test("Node answers damage to a remembered request as an error of that one request", async () => {
  await using test = await TestNode.open();
  const request = identity(1, 2);
  await test.run(putText("a", "1"), request);
  await test.node.flush();
  const folder = `${dataDirectory}/groups/0000000000000002`;
  const [table] = test.disk.list(folder).filter(({ name }) => name.endsWith(".sst"));
  const damaged = test.disk.open(`${folder}/${table.name}`, "modify");
  damaged.writeSync(Uint8Array.of(0xff, 0xff, 0xff), 10);
  damaged.close();
  await rejects(test.run(putText("a", "1"), request), { code: "storage_failed" });
  await test.commit(putText("b", "2"));
  await test.restart();
  equal(await test.text("b"), "2");
});

// Guarantee: CON-8
Deno.test("Node hides a value from every reader from its end on", async () => {
  await using test = await TestNode.open();
  const version = await test.commit(putLiving("a", "1", hourMicros));
  await test.commit(putText("b", "1"));
  const expiresAt = version + hourMicros;
  const reads = async () => {
    const { database, soon } = test;
    const [got] = await database.batch([{ op: "get", key: "a" }], soon);
    const read = await test.run(transaction({ reads: ["a"] }));
    return [
      (await database.get("a", soon)).value?.expiresAt,
      (await database.getMany(["a"], soon)).values[0]?.expiresAt,
      (await database.scan({}, { ...soon, limit: 9 })).entries.find(({ key }) => key === "a")
        ?.expiresAt,
      got.kind === "read" ? got.result.value?.expiresAt : NaN,
      read.outcome === "committed" ? read.reads[0]?.expiresAt : NaN,
      (await database.count({}, soon)).count === 2 ? expiresAt : undefined,
    ];
  };
  deepEqual(await reads(), Array(6).fill(expiresAt));
  await test.restart();
  deepEqual(await reads(), Array(6).fill(expiresAt));
  await test.passAnHour();
  deepEqual(await reads(), Array(6).fill(undefined));
  deepEqual(
    [await test.textAt("a", expiresAt - 1), await test.textAt("a", expiresAt)],
    ["1", undefined],
  );
  const absent = { ...putText("a", "2"), condition: { kind: "absent" } } as Command;
  equal((await test.run(absent)).outcome, "committed");
});

Deno.test("Node hides an expired value from a snapshot that is newer than its end", async () => {
  await using test = await TestNode.open();
  await test.commit(putLiving("a", "1", hourMicros));
  const before = test.database.hold({ kind: "cursor", owner: "test" });
  await test.passAnHour();
  const after = test.database.hold({ kind: "cursor", owner: "test" });
  equal((await test.database.get("a", { ...test.soon, snapshot: after })).value, undefined);
  equal((await test.database.count({}, { ...test.soon, snapshot: before })).count, 1);
  before.release();
  after.release();
});

// Guarantee: CON-8
Deno.test("Node lets a key expire whose node was closed at the time", async () => {
  await using test = await TestNode.open({ ...tinyOptions, retentionMs: 2 * hourMicros / 1_000 });
  await test.commit(putLiving("a", "1", hourMicros));
  await test.commit(putLiving("b", "1", 3 * hourMicros));
  await test.node.flush();
  test.clock.pass(hourMicros + 1_000_000);
  await test.restart();
  const history = () => test.database.history("a", { ...test.soon, limit: 9 });
  while ((await history()).versions[0].kind !== "expire") await test.clock.yield();
  deepEqual((await history()).versions.map(({ kind }) => kind), ["expire", "set"]);
  equal(await test.text("b"), "1");
  await test.restart();
  deepEqual((await history()).versions.map(({ kind }) => kind), ["expire", "set"]);
});
