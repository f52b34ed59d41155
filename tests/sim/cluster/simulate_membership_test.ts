import { ok } from "node:assert/strict";
import { numbersTo, withShare } from "../../support/share.ts";
import { simulateMembership } from "./simulate_membership.ts";

// Guarantee: AVL-2
Deno.test(
  "no command of an operator costs the quorum during a tolerated failure",
  withShare(16, async (share) => {
    const outcomes: string[] = [];
    for (const seed of share.of(numbersTo(16))) {
      outcomes.push(...(await simulateMembership(seed)).keys());
    }
    if (share.isWhole) {
      ok(outcomes.includes("remove: done") && outcomes.includes("remove: unsafe"), `${outcomes}`);
    }
  }),
);
