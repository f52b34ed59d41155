import { deepEqual, ok } from "node:assert/strict";
import { isSweep, numbersTo, withShare } from "../../support/share.ts";
import type { ClusterCounts } from "./cluster_judge.ts";
import { simulateWorkload } from "./simulate_workload.ts";
import { workloadNames, workloads } from "./workloads.ts";

const wantedCounts: readonly (keyof ClusterCounts)[] = [
  "httpAnswerCount",
  "appendCount",
  "watchedCount",
  "wholeReadCount",
  "contendedCount",
  "rangeCheckCount",
  "queueCount",
  "leaseCount",
  "lockCount",
  "etcdCount",
];

Deno.test(
  "each workload passes its checks alone, under short faults",
  // In the gate, the seeds of the cluster simulator run every workload.
  withShare({ few: 1, sweep: Infinity }, async (share) => {
    const checked = new Set<string>();
    for (const seed of share.of(numbersTo(workloadNames.length))) {
      for (const [name, count] of Object.entries(await simulateWorkload(seed))) {
        if (count > 0) checked.add(name);
      }
    }
    if (share.isWhole) deepEqual(wantedCounts.filter((name) => !checked.has(name)), []);
  }),
);

// Guarantee: QUE-1, QUE-3, QUE-5
Deno.test(
  "workers of the real client keep their jobs while responses are lost",
  withShare(12, async (share) => {
    for (const seed of share.of(numbersTo(isSweep ? 12 : 8))) {
      const { handledCount = 0 } = await simulateWorkload(seed, workloads["queue workers"]);
      ok(handledCount > 0);
    }
  }),
);
