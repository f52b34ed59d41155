/**
 * A stand-in for a simulator, which the tests of the mutant runner mutate. No suite loads it.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { numbersTo, withShare } from "../support/share.ts";

Deno.test(
  "seeds (1 to 9), of which the last two fail",
  withShare(1, (share) => {
    for (const seed of share.of(numbersTo(9))) ok(seed < 8);
  }),
);
