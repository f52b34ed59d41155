import { ok } from "node:assert/strict";
import { numbersTo, withShare } from "../../support/share.ts";
import { simulateLinkClaims } from "./simulate_link_claims.ts";

// Guarantee: REP-5
Deno.test(
  "claims: what links say about backlogs and first copies is true under faults",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(100))) {
      const { counts } = await simulateLinkClaims(seed);
      ok(counts.has("checked: drained") && counts.has("checked: ready"), `Seed ${seed}`);
    }
  }),
);
