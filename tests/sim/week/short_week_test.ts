import { isSweep, testSeed } from "../../support/share.ts";
import { simulateWeek } from "./simulate_week.ts";

// Guarantee: REQ-3
Deno.test(
  "the manual's programs outlast a week's events",
  { ignore: !isSweep },
  () => simulateWeek({ seed: testSeed, dayMs: 0 }),
);
