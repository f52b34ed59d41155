import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { CompactionJob } from "../../../storage/merge/compaction.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/model/errors.ts";
import {
  applyEntry,
  EngineModel,
  expectSame,
  memoryDisk,
  openEngine,
  settled,
} from "../../support/storage/engine_fixture.ts";

/** Notes the jobs, and fails them while `failure` is set. */
function watchedExecutor(disk: ReturnType<typeof memoryDisk>) {
  const inner = new InlineCompactionExecutor({ disk, clock: new SystemClock() });
  const jobs: CompactionJob[] = [];
  const control: { failure: StorageError | undefined } = { failure: undefined };
  const executor = {
    run(job: CompactionJob) {
      jobs.push(job);
      if (control.failure === undefined) return inner.run(job);
      disk.open(`${job.directory}/${String(job.tableNumbers.first).padStart(6, "0")}.sst`, "create")
        .close();
      return Promise.reject(control.failure);
    },
    lift: (job: CompactionJob) => inner.lift(job),
    close: () => inner.close(),
  };
  return { executor, jobs, control };
}

Deno.test("Merger drops by the horizons of the last flush, not of the last commit", async () => {
  const disk = memoryDisk();
  const { executor, jobs } = watchedExecutor(disk);
  const engine = await openEngine({ disk, executor });
  for (let entry = 1; entry <= 4; entry++) {
    applyEntry(engine, [{ key: "ka", value: `${entry}` }], entry * 10);
    await engine.flush();
    // Known, and not durable: a crash would take it back.
    applyEntry(engine, [], entry * 10 + 5);
    await settled();
  }
  ok(jobs.length > 0);
  const durable = jobs.every((job) => job.horizons.userVersion % 10 === 0);
  ok(durable, JSON.stringify(jobs.map((job) => job.horizons)));
  await engine.close();
});

Deno.test("Merger removes the files of a failed merge, uses no number twice, and loses nothing", async () => {
  const disk = memoryDisk();
  const { executor, jobs, control } = watchedExecutor(disk);
  const engine = await openEngine({ disk, executor });
  const model = new EngineModel();
  control.failure = new StorageError("corruption", "planned");
  for (let entry = 1; entry <= 3; entry++) {
    const writes = [{ key: "ka", value: `${entry}` }, { key: `k${entry}`, value: "x" }];
    model.write(applyEntry(engine, writes), writes);
    await engine.flush();
    await settled();
  }
  equal(jobs.length, 1, "a halted lane does not try again");
  equal(disk.exists(`node/tree/${String(jobs[0].tableNumbers.first).padStart(6, "0")}.sst`), false);
  equal(engine.failure?.code, "corruption");
  expectSame(engine, model, 3);
  await engine.close();
  control.failure = undefined;
  const again = await openEngine({ disk, executor });
  await settled();
  ok(jobs.length > 1);
  ok(jobs[1].tableNumbers.first > jobs[0].tableNumbers.first);
  expectSame(again, model, 3);
  equal(again.failure, undefined);
  await again.close();
  equal(disk.openFileCount, 0);
});

Deno.test("Merger counts merges, and bytes and entries of those", async () => {
  const disk = memoryDisk();
  const engine = await openEngine({ disk });
  for (let entry = 1; entry <= 6; entry++) {
    applyEntry(engine, [{ key: "ka", value: "x".repeat(50) }], entry);
    await engine.flush();
    await settled();
  }
  const statistics = engine.statistics();
  ok(statistics.compactionCount > 0 && statistics.droppedCount > 0);
  ok(statistics.droppedBytes >= statistics.droppedCount * 50);
  ok(statistics.compactionReadBytes > statistics.compactionWrittenBytes);
  equal(statistics.flushCount, 6);
  const entryCount = statistics.levels.reduce((total, level) => total + level.entryCount, 0);
  equal(entryCount, 6 - statistics.droppedCount);
  await engine.close();
  await rejects(engine.flush(), { code: "closed" });
  deepEqual(disk.openFileCount, 0);
});
