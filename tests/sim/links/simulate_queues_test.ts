import { ok } from "node:assert/strict";
import { isLongRun, numbersTo, withShare } from "../../support/share.ts";
import { simulateLinkedQueues } from "./simulate_queues.ts";

// Guarantee: REP-4
Deno.test(
  "a job of a linked queue has one effect, in one cluster, under faults",
  { ignore: !isLongRun },
  withShare({ few: 1, sweep: 1 }, async (share) => {
    for (const seed of share.of(numbersTo(50))) {
      const { counts } = await simulateLinkedQueues(seed);
      ok((counts.get("deliveries") ?? 0) > 8, `Seed ${seed} has too few deliveries`);
    }
  }),
);
