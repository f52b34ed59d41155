import { ok } from "node:assert/strict";
import { isSweep, numbersTo } from "../../../support/share.ts";
import { isIdleSeed } from "../run_kind.ts";
import { simulateCluster } from "../simulate_cluster.ts";

// These are the seeds of `deno task sim`, unselected. One test for each lets a mutant name the first that catches it.
// The gate runs the first of them with its other simulations.
for (const seed of numbersTo(100).filter(isIdleSeed)) {
  Deno.test(`seed ${seed} of the simulator passes`, { ignore: !isSweep }, async () => {
    const { idleReadCount } = await simulateCluster(seed);
    ok(idleReadCount > 100, `Only ${idleReadCount} reads were checked`);
  });
}
