import { deepEqual } from "node:assert/strict";
import { mistakes } from "../models/shards/scenario.ts";
import { plantings } from "./mistake_bugs.ts";

Deno.test("every mistake of the model of shards is planted in the code", () => {
  deepEqual(Object.keys(plantings), Object.keys(mistakes));
});
