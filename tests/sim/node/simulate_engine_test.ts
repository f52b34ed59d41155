import { isSweep, numbersTo, withShare } from "../../support/share.ts";
import { simulateEngine } from "./simulate_engine.ts";

Deno.test(
  "Engine agrees with a sorted map over writes, snapshots, flushes, compactions and crashes",
  withShare(16, async (share) => {
    for (const seed of share.of(numbersTo(isSweep ? 16 : 8))) await simulateEngine(seed);
  }),
);
