import { deepEqual, equal } from "node:assert/strict";
import {
  type ThreadSample,
  threadSampler,
  WorkerDemand,
} from "../../../server/threads/worker_demand.ts";

const thread = (ratio: number, connectionCount = 16, requestCount = 5_000, durationMs = 500) => (
  { durationMs, occupiedMs: ratio * durationMs, connectionCount, requestCount }
);
const idle = thread(0, 0, 0);
const times = (count: number, ...samples: ThreadSample[]) =>
  Array.from({ length: count }, () => samples);
const started = times(4, thread(1));

const cases: Record<string, [periods: ThreadSample[][], isWanted: boolean]> = {
  "two seconds of saturation start the workers": [started, true],
  "a shorter burst does not": [times(3, thread(1)), false],
  "nor do separate bursts": [[...times(3, thread(1)), [idle], ...times(3, thread(1))], false],
  "nor does one long pause": [[[thread(1, 16, 5_000, 60_000)]], false],
  "a thread with time to spare needs none": [times(20, thread(0.75)), false],
  "one caller never starts them": [times(20, thread(1, 1)), false],
  "nor does background work beside a few probes": [times(20, thread(1, 8, 8)), false],
  "they stay while they carry the load": [
    [...started, ...times(20, thread(0.3, 0, 0), thread(0.2), thread(0.2))],
    true,
  ],
  "they stay through a short lull": [[...started, ...times(5, idle, idle)], true],
  "they stop after three calm seconds": [[...started, ...times(6, idle, thread(0.5))], false],
  "they stop when one busy caller is left": [
    [...started, ...times(6, thread(0.4, 0, 0), thread(0.6, 1))],
    false,
  ],
  "they start again": [[...started, ...times(6, idle), ...started], true],
};

for (const [name, [periods, isWanted]] of Object.entries(cases)) {
  Deno.test(`WorkerDemand: ${name}`, () => {
    const demand = new WorkerDemand();
    for (const [main, ...workers] of periods) demand.update(main, workers);
    equal(demand.isWanted, isWanted);
  });
}

Deno.test("threadSampler() counts running and waiting since the previous sample", () => {
  const now = { ms: 1_000, thread: 3, wait: 1 };
  const traffic = { requestCount: 7, connectionCount: 2 };
  const sample = threadSampler(
    { takeTraffic: () => traffic },
    { cpuTimes: () => now },
    { monotonicMs: () => now.ms },
  );
  Object.assign(now, { ms: 1_500, thread: 3.25, wait: 1.125 });
  deepEqual(sample(), { ...traffic, durationMs: 500, occupiedMs: 375 });
});
