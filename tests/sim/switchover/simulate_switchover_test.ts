import { ok } from "node:assert/strict";
import { numbersTo, withShare } from "../../support/share.ts";
import { simulateSwitchover } from "./simulate_switchover.ts";

// Guarantee: BAK-8, BAK-10, CON-11
Deno.test(
  "real clients get right results through switchovers, failovers and returning primaries",
  withShare({ few: 1, sweep: 2 }, async (share) => {
    for (const seed of share.of(numbersTo(300))) {
      const counts = await simulateSwitchover(seed);
      ok(["writes", "late retries", "restores"].every((name) => counts.get(name)), `Seed ${seed}`);
    }
  }),
);
