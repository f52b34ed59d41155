import { deepEqual, equal, rejects } from "node:assert/strict";
import type { CompactionJob } from "../../../storage/merge/compaction.ts";
import { WorkerCompactionExecutor } from "../../../storage/compaction/executor_worker.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { DenoDisk } from "../../../storage/env/mod.ts";
import type { TableMeta } from "../../../storage/sstable/table_footer.ts";
import { openEngine } from "../../support/storage/engine_fixture.ts";
import { ringOf } from "../../support/storage/key_fixture.ts";
import { expectTree, fill } from "../../support/storage/snapshot_fixture.ts";
import { readTable, writeTable } from "../sstable/table_fixture.ts";
import { jobOf } from "./job_fixture.ts";
import { expectedInvariant } from "../../support/invariants.ts";

const entries = Array.from({ length: 500 }, (_, index) => ({
  key: `k${String(index).padStart(6, "0")}`,
  version: 2 ** 50 + index,
  kind: EntryKind.value,
  value: `value \x00\xff ${index}`,
}));

/** Runs a test with a table in a real folder and an executor, which it closes. */
async function withJob(
  run: (setting: {
    executor: WorkerCompactionExecutor;
    job: (given?: Partial<CompactionJob>, run?: readonly TableMeta[]) => CompactionJob;
    disk: DenoDisk;
    directory: string;
  }) => Promise<void>,
  entry?: URL,
): Promise<void> {
  const directory = await Deno.makeTempDir({ prefix: "ankylo_compaction_" });
  const executor = new WorkerCompactionExecutor(entry);
  try {
    const disk = new DenoDisk();
    const meta = await writeTable(disk, entries, { directory, number: 1 });
    const job = (given: Partial<CompactionJob> = {}, run: readonly TableMeta[] = [meta]) =>
      jobOf([run], { directory, tableSizeBytesTarget: 4_096, ...given });
    await run({ executor, job, disk, directory });
    equal(disk.openFileCount, 0);
  } finally {
    executor.close();
    await Deno.remove(directory, { recursive: true });
  }
}

Deno.test("WorkerCompactionExecutor.run() merges files of a real folder in its thread", async () => {
  await withJob(async ({ executor, job, disk, directory }) => {
    const { outputs, droppedCount } = await executor.run(job());
    equal(droppedCount, 0);
    deepEqual(outputs.flatMap((meta) => readTable(disk, meta, directory)), entries);
    const again = await executor.run(job({ tableNumbers: { first: 200, count: 10 } }, outputs));
    deepEqual(again.outputs.flatMap((meta) => readTable(disk, meta, directory)), entries);
  });
});

Deno.test("WorkerCompactionExecutor.run() rejects with the code of the thread's error", async () => {
  await withJob(async ({ executor, job }) => {
    const [[meta]] = job().plan.inputs;
    const missing = job({}, [{ ...meta, number: 77 }]);
    await rejects(executor.run(missing), { name: "StorageError", code: "corruption" });
    const refused = job({ tableNumbers: { first: 100, count: 0 } });
    await rejects(executor.run(refused), expectedInvariant());
    equal((await executor.run(job())).outputs.length > 0, true);
  });
});

Deno.test("WorkerCompactionExecutor.close() rejects running and waiting jobs with closed", async () => {
  await withJob(async ({ executor, job }) => {
    const running = rejects(executor.run(job()), { code: "closed" });
    const waiting = rejects(executor.run(job()), { code: "closed" });
    // The first job is at the thread once promises that wait for nothing have settled.
    await Promise.resolve();
    await Promise.resolve();
    executor.close();
    await Promise.all([running, waiting]);
    await rejects(executor.run(job()), { code: "closed" });
  });
});

Deno.test("WorkerCompactionExecutor starts another thread where one has died", async () => {
  const source = `onmessage = (event) => {
    if (event.data.tableNumbers.count === 1) throw new Error("planned");
    postMessage({ ok: true, outcome: { outputs: [], droppedCount: 7, droppedBytes: 0, throttledMs: 0 } });
  };`;
  await withJob(async ({ executor, job }) => {
    for (let round = 0; round < 2; round++) {
      await rejects(executor.run(job({ tableNumbers: { first: 100, count: 1 } })), {
        name: "StorageError",
        code: "io",
        message: /the compaction thread died: .*planned/,
      });
      equal((await executor.run(job())).droppedCount, 7);
    }
  }, new URL(`data:application/javascript,${encodeURIComponent(source)}`));
});

Deno.test("WorkerCompactionExecutor.lift() reaches a merge that waits for its limit", async () => {
  await withJob(async ({ executor, job, disk, directory }) => {
    // At a byte a second it would take hours.
    const slow = job({ ioBytesPerSecond: 1 });
    const running = executor.run(slow);
    await Promise.resolve();
    await Promise.resolve();
    executor.lift(slow);
    const { outputs } = await running;
    deepEqual(outputs.flatMap((meta) => readTable(disk, meta, directory)), entries);
  });
});

Deno.test("WorkerCompactionExecutor lets an urgent merge through a throttled one", async () => {
  await withJob(async ({ executor, job }) => {
    const slow = executor.run(job({ ioBytesPerSecond: 1 }));
    const urgent = executor.run(job({ tableNumbers: { first: 200, count: 10 } }));
    equal((await slow).throttledMs < 60_000, true);
    equal((await urgent).throttledMs, 0);
  });
});

Deno.test("WorkerCompactionExecutor merges with the keys of the tree's disk", async () => {
  await withJob(async ({ executor, directory }) => {
    const disk = new DenoDisk(undefined, ringOf("a"));
    const engine = await openEngine({ disk, executor, directory: `${directory}/tree` });
    try {
      const model = await fill(engine, 10, { salt: "a" });
      await engine.vacuum();
      const { compactionCount, bytesByKeyId } = engine.statistics();
      deepEqual([compactionCount > 0, Object.keys(bytesByKeyId)], [true, ["a"]]);
      expectTree(engine, model);
    } finally {
      await engine.close();
    }
  });
});
