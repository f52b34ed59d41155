import { ok } from "node:assert/strict";
import { isSweep } from "../../../support/share.ts";
import { simulateRootTokens } from "./simulate_root_tokens.ts";

// Guarantee: SEC-8
Deno.test("retired root tokens stay invalid under faults, and green implies no difference", async () => {
  const seen = new Set<string>();
  for (let seed = 2; seed <= (isSweep ? 40 : 3); seed++) {
    const counts = await simulateRootTokens(seed).catch((cause) => {
      throw new Error(`Seed ${seed} fails`, { cause });
    });
    for (const check of counts.keys()) seen.add(check);
  }
  for (const check of ["retired 401", "retired 503", "valid 200", "difference"]) {
    ok(seen.has(check), check);
  }
});
