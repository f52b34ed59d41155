import { isSweep, testSeed } from "../../support/share.ts";
import { simulateWeek } from "./simulate_week.ts";

Deno.test(
  "the manual's programs run for seven days",
  { ignore: !isSweep },
  () => simulateWeek({ seed: testSeed, dayMs: 86_400_000 }),
);
