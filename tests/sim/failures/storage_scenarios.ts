/**
 * Scenarios of the components that own files: the storage engine, the Raft log and an archive in a directory.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { NodeLog } from "../../../consensus/log/node_log.ts";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import type { Engine } from "../../../storage/engine.ts";
import { latin1Bytes, silentLogger } from "../../../storage/env/mod.ts";
import { entryOf, smallLog, textsOf } from "../../consensus/log_fixture.ts";
import { applyEntry, EngineModel, openEngine } from "../../support/storage/engine_fixture.ts";
import { bring, expectTree, writesOf } from "../../support/storage/snapshot_fixture.ts";
import type { Scenario } from "./enumerator.ts";
import type { Machine } from "./machine.ts";

/** The durable index of each tree, by its directory. All trees apply the same entries. */
type TreeFacts = Record<string, number>;

/** Creates a tree, and flushes before and after a rollover of its manifest. */
export const flush: Scenario<TreeFacts> = {
  prepare: (machine) => createTrees(machine, { "/tree": [] }),
  async run(machine, facts) {
    const engine = await machine.step(() => openTree(machine, "/tree"));
    for (const index of [1, 2]) {
      await machine.step(async () => facts["/tree"] = await flushThrough(engine, index));
      if (index === 1) await machine.step(() => engine.rewriteManifest());
    }
    await engine.close();
  },
  checkDisk: checkTrees,
};

/** Recovers a tree, and compacts it in the background and by VACUUM. */
export const compaction: Scenario<TreeFacts> = {
  prepare: (machine) => createTrees(machine, { "/tree": [2, 4, 6] }),
  async run(machine, facts) {
    const engine = await machine.step(() => openTree(machine, "/tree"));
    await machine.step(async () => facts["/tree"] = await flushThrough(engine, 8));
    await machine.clock.sleep(50);
    await machine.step(() => engine.vacuum());
    machine.isExposed = false;
    expectEntries(engine);
    await engine.close();
  },
  checkDisk: checkTrees,
};

/** Replaces a tree with the snapshot of another, and writes to it. */
export const snapshot: Scenario<TreeFacts> = {
  prepare: (machine) => createTrees(machine, { "/sender": [2, 4, 6], "/receiver": [1] }),
  async run(machine, facts) {
    machine.isExposed = false;
    const sender = await openTree(machine, "/sender");
    const receiver = await openTree(machine, "/receiver");
    machine.isExposed = true;
    const source = await machine.step(() => sender.snapshot());
    await machine.step(async () => {
      if (receiver.applied.index >= source.index) return;
      const sink = receiver.receive(source.head);
      await bring(source, sink);
      await sink.install();
      facts["/receiver"] = source.index;
    });
    source.release();
    machine.isExposed = false;
    facts["/receiver"] = await flushThrough(receiver, 7);
    expectEntries(receiver);
    await Promise.all([sender.close(), receiver.close()]);
  },
  checkDisk: checkTrees,
};

/** The last index that the Raft log has acknowledged, and the last that it may drop. */
interface LogFacts {
  last: number;
  truncated: number;
}

const groupId = 2;

/** Appends over several segments, truncates, and recovers. */
export const raftLog: Scenario<LogFacts> = {
  async prepare(machine) {
    machine.disk.createDirectory("/log");
    await machine.disk.syncDirectory("/");
    const facts = { last: 0, truncated: 0 };
    const log = await openLog(machine, facts);
    const membership = { voters: [1], votersOutgoing: [], learners: [], witnesses: [] };
    await log.append([{ kind: "base", groupId, index: 0, term: 0, membership }]);
    await log.close();
    return facts;
  },
  async run(machine, facts) {
    for (const last of [7, 8]) {
      const log = await machine.step(() => openLog(machine, facts));
      while (facts.last < last) {
        const index = facts.last + 1;
        const hardState = { term: index, vote: 1, commit: 0 };
        await machine.step(async () => {
          await log.append([
            { kind: "hardState", groupId, hardState },
            entryOf(index, payloadOf(index)),
          ]);
          facts.last = index;
        });
        if (index === 5) log.truncate(groupId, facts.truncated = 4);
      }
      await machine.clock.sleep(100);
      await machine.step(() => log.close());
    }
  },
  async checkDisk(machine, facts) {
    const log = await openLog(machine, facts);
    const { base, hardState } = log.storedLog(groupId);
    const texts = textsOf(log);
    ok(
      base.index <= facts.truncated && base.index + texts.length >= facts.last,
      "Entries are lost",
    );
    ok((hardState?.term ?? 0) >= facts.last, "A vote is lost");
    deepEqual(
      texts,
      texts.map((_, at) => base.index + 1 + at).map((index) => `${index}:${payloadOf(index)}`),
    );
  },
};

const content = latin1Bytes("content".repeat(200));

/** Puts, copies, lists and deletes objects. The facts are the names that must exist. */
export const folderStore: Scenario<string[]> = {
  prepare: () => Promise.resolve([]),
  async run(machine, names) {
    const store = new FolderStore(machine.disk, "/backups/archive");
    for (const name of ["a/old/1", "a/log/2", "a/log/2"]) {
      await machine.step(() => store.put(name, content).then(() => names.push(name)));
    }
    await machine.step(() => store.copy("a/old/1", "b/1").then(() => names.push("b/1")));
    names.shift();
    await machine.step(() => store.delete("a/old/1"));
    await machine.step(() => store.put("a/old/3", content).then(() => names.push("a/old/3")));
    const listed = await machine.step(() => store.list(""));
    deepEqual(listed.map(({ name }) => name), ["a/log/2", "a/old/3", "b/1"]);
    deepEqual(await machine.step(() => store.get("b/1")), content);
  },
  async checkDisk({ disk }, names) {
    const store = new FolderStore(disk, "/backups/archive");
    const listed = (await store.list("")).map(({ name }) => name);
    for (const name of [...names, ...listed]) deepEqual(await store.get(name), content, name);
  },
};

function openTree({ disk, clock, onFatal }: Machine, directory: string): Promise<Engine> {
  return openEngine({ disk, clock, onFatal, directory });
}

/** Creates trees that have flushed at the given indexes. */
async function createTrees(
  machine: Machine,
  flushes: Readonly<Record<string, readonly number[]>>,
): Promise<TreeFacts> {
  const facts: TreeFacts = {};
  for (const [directory, indexes] of Object.entries(flushes)) {
    machine.disk.createDirectory(directory);
    await machine.disk.syncDirectory("/");
    facts[directory] = 0;
    for (const index of indexes) {
      const engine = await openTree(machine, directory);
      facts[directory] = await flushThrough(engine, index);
      await machine.clock.sleep(50);
      await engine.close();
    }
  }
  return facts;
}

/** Returns the durable index. */
async function flushThrough(engine: Engine, index: number): Promise<number> {
  while (engine.applied.index < index) {
    applyEntry(engine, writesOf(engine.applied.index + 1, "v"), engine.applied.lastVersion);
  }
  await engine.flush();
  equal(engine.durableIndex, engine.applied.index);
  return engine.durableIndex;
}

function expectEntries(engine: Engine): void {
  const model = new EngineModel();
  for (let index = 1; index <= engine.applied.index; index++) {
    model.write(index, writesOf(index, "v"));
  }
  expectTree(engine, model);
}

async function checkTrees(machine: Machine, facts: TreeFacts): Promise<void> {
  for (const [directory, durableIndex] of Object.entries(facts)) {
    const engine = await openTree(machine, directory);
    ok(engine.applied.index >= durableIndex, `${directory} has lost flushed entries`);
    expectEntries(engine);
    deepEqual((await engine.check()).problems, []);
  }
}

async function openLog(
  { disk, clock, onFatal }: Machine,
  { truncated }: LogFacts,
): Promise<NodeLog> {
  const log = await NodeLog.open({
    disk,
    clock,
    onFatal,
    directory: "/log",
    logger: silentLogger,
    options: smallLog,
  });
  log.adoptBase(groupId, { index: truncated, term: Math.min(truncated, 1) });
  return log;
}

function payloadOf(index: number): string {
  return `${index}`.repeat(250);
}
