/**
 * The mutants of the gate. The sweep runs all others.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { isLongRun } from "../support/share.ts";
import { boundaryBugs } from "./boundary_bugs.ts";
import { combinedBugs } from "./combined_bugs.ts";
import { MutantRunner, resultRow } from "./mutant_runner.ts";
import { staleReadBugs } from "./stale_read_bugs.ts";

const bugs = [...boundaryBugs, ...combinedBugs, ...staleReadBugs]
  .filter(({ name }) => !name.startsWith("simulated"));

Deno.test("the gate's own cases catch its mutants", { ignore: !isLongRun }, async (context) => {
  using runner = new MutantRunner("long");
  for (const bug of bugs) {
    await context.step(bug.name, async () => {
      const result = await runner.plant(bug);
      equal(result.outcome, "caught", resultRow(result));
    });
  }
});
