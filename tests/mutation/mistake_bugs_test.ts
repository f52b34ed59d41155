import { deepEqual } from "node:assert/strict";
import { mistakes } from "../models/shards/scenario.ts";
import { testBugs } from "./mutant_runner.ts";
import { mistakeBugs, plantings } from "./mistake_bugs.ts";

Deno.test("every mistake of the model of shards is planted in the code", () => {
  deepEqual(Object.keys(plantings), Object.keys(mistakes));
});

testBugs("the model of shards", mistakeBugs, { ci: 2 });
