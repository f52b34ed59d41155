import { deepEqual, equal } from "node:assert/strict";
import { driftOf } from "./soak_verdict.ts";

Deno.test("driftOf() ignores the warm-up, and fails steady growth and missing samples", () => {
  deepEqual(driftOf([1, 50, 90, 110, 0, 0, 100, 120]), { early: 100, late: 110, isLevel: true });
  equal(driftOf([100, 110, 120, 130]).isLevel, false);
  equal(driftOf([100, 100]).isLevel, false);
});
