/**
 * Keeps one test's forced garbage collection from affecting the next. Admission control pauses after it in real time,
 * during which a test in virtual time would see its requests time out.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { hasJustCollected } from "../../storage/env/mod.ts";

Deno.test.beforeEach(async () => {
  while (hasJustCollected()) await sleep(10);
});
