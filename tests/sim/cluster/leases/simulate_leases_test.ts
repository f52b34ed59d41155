import { deepEqual, ok } from "node:assert/strict";
import { isLongRun, numbersTo, withShare } from "../../../support/share.ts";
import { simulateLeases } from "./simulate_leases.ts";

async function check(seed: number, faultCount: number): Promise<void> {
  const { violations, leaseCount, renewalCount } = await simulateLeases(seed, faultCount);
  deepEqual(violations, [], `seed ${seed}`);
  ok(leaseCount > faultCount && renewalCount > faultCount, `${leaseCount}, ${renewalCount}`);
}

// Guarantee: LEA-1, LEA-2
Deno.test("leases hold under the faults of a fixed seed", () => check(2, 2));

Deno.test(
  "leases never end early, and end with all their keys, under random faults",
  { ignore: !isLongRun },
  withShare({ few: 1, sweep: 4 }, async (share) => {
    for (const seed of share.of(numbersTo(20))) await check(seed, 6);
  }),
);
