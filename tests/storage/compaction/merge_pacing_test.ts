import { equal, ok } from "node:assert/strict";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { applyEntry, openEngine, settled } from "../../support/storage/engine_fixture.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

/** Loads a tree in bursts, and returns the number of size-triggered merges that had a limit. */
async function pacedCount(
  mode: "sync" | "async",
  writesDuringMerges: boolean,
  msPerBurst = 0,
): Promise<number> {
  let nowMs = 0;
  const clock = Object.assign(new SystemClock(), { monotonicMs: () => nowMs });
  const disk = new MemoryDisk();
  const executor = new InlineCompactionExecutor({ disk, clock });
  const engine = await openEngine({ disk, clock, executor });
  await using _ = { [Symbol.asyncDispose]: () => engine.close() };
  engine.readPolicy.mode = mode;
  let [count, mergeCount, keyCount] = [0, 0, 0];
  const write = () =>
    applyEntry(engine, [{ key: `u${keyCount++ * 7_919 % 10_000}`, value: "v".repeat(200) }]);
  const run = executor.run.bind(executor);
  executor.run = (job) => {
    if (job.plan.reason !== "reclaim" && ++mergeCount <= 30) {
      if (job.ioBytesPerSecond > 0) count++;
      if (writesDuringMerges) write();
    }
    return run(job);
  };
  while (mergeCount < 30) {
    nowMs += msPerBurst;
    for (let at = 0; at < 6; at++) write();
    await engine.flush();
    await settled();
  }
  return count;
}

Deno.test("After fast writes, a compaction backlog is paced only while reads are slow and writes are light", async () => {
  ok(await pacedCount("async", false) > 0);
  equal(await pacedCount("async", true), 0);
  equal(await pacedCount("sync", false), 0);
});

Deno.test("Compactions are paced while memtables fill slowly", async () => {
  ok(await pacedCount("sync", true, 1_000) > 0);
  // A burst has over 1 kB, so this is more than 10 MB per second.
  equal(await pacedCount("sync", true, 0.1), 0);
});
