import { deepEqual } from "node:assert/strict";
import { backgroundJobs, type JobName } from "../../../server/node/mod.ts";
import { JobMonitor, type JobSample } from "../../../server/node/job_monitor.ts";
import { ManualClock } from "../../support/manual_clock.ts";

/** Returns a function that lets time pass with some samples, and returns the troubles. */
function monitored() {
  const clock = new ManualClock();
  const monitor = new JobMonitor(clock);
  monitor.start();
  let current: readonly JobSample[] = [];
  monitor.add(() => current);
  return (durationMs: number, ...samples: JobSample[]) => {
    current = samples;
    for (let passedMs = 0; passedMs < durationMs; passedMs += 5_000) clock.advance(5_000);
    return monitor.troubles.map(({ job, state, subject, otherCount }) =>
      [job, state, subject, otherCount].join(" ")
    );
  };
}

Deno.test("JobMonitor reports a failure that lasts 30 s, and starts over after a success", () => {
  const after = monitored();
  const failing: JobSample = ["flush", { failure: "EIO" }, "shard 1"];
  deepEqual(after(30_000, failing), []);
  deepEqual(after(5_000, ["flush", { position: 1 }, "shard 1"]), []);
  deepEqual(after(30_000, failing), []);
  deepEqual(after(5_000, ["flush", { failure: "ENOSPC" }, "shard 1"]), ["flush failing shard 1 0"]);
  deepEqual(after(5_000), []);
});

Deno.test("JobMonitor reports each job as stalled after its own time, unless it makes progress", () => {
  for (const [name, { stallMs }] of Object.entries(backgroundJobs)) {
    const after = monitored();
    const at = (position: number): JobSample => [name as JobName, { position }, "x"];
    deepEqual(after(stallMs ?? 3_600_000, at(1)), [], name);
    if (stallMs === undefined) continue;
    deepEqual(after(stallMs, at(2)), [], name);
    deepEqual(after(5_000, at(2)), [`${name} stalled x 0`]);
    deepEqual(after(5_000, at(3)), [], name);
  }
});

Deno.test("JobMonitor reports a job once for all shards, with the one that failed first", () => {
  const after = monitored();
  const failing = (id: number): JobSample => ["flush", { failure: "EIO" }, `shard ${id}`];
  after(5_000, failing(2));
  deepEqual(after(35_000, failing(1), failing(2), failing(3)), ["flush failing shard 2 2"]);
});
