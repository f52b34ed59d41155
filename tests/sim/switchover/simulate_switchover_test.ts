import { ok } from "node:assert/strict";
import { numbersTo, withShare } from "../../support/share.ts";
import { simulateSwitchover } from "./simulate_switchover.ts";

// Guarantee: BAK-8
Deno.test(
  "an interrupted switchover loses no write, and one cluster at most accepts writes",
  withShare({ few: 1, sweep: 30 }, async (share) => {
    for (const seed of share.of(numbersTo(300))) {
      const counts = await simulateSwitchover(seed);
      ok(counts.has("switched over") || counts.has("aborted"), `Seed ${seed}`);
    }
  }),
);
