import { ok } from "node:assert/strict";
import { numbersTo, withShare } from "../../support/share.ts";
import { simulateWorkload } from "./simulate_workload.ts";
import { workloadNames, workloads } from "./workloads.ts";

Deno.test(
  "each workload passes its checks alone, under short faults",
  withShare(workloadNames.length, async (share) => {
    for (const seed of share.of(numbersTo(workloadNames.length))) await simulateWorkload(seed);
  }),
);

// Guarantee: QUE-1, QUE-3, QUE-5
Deno.test(
  "workers of the real client keep their jobs while responses are lost",
  withShare(8, async (share) => {
    for (const seed of share.of(numbersTo(8))) {
      const { handledCount = 0 } = await simulateWorkload(seed, workloads["queue workers"]);
      ok(handledCount > 0);
    }
  }),
);
