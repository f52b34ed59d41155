import { deepEqual, ok } from "node:assert/strict";
import { fits, MutantRunner, type PlantedBug } from "./mutant_runner.ts";
import { plantedBugs } from "./planted_bugs.ts";

Deno.test("every planted bug fits the tree", () => {
  deepEqual(plantedBugs.filter((bug) => !fits(".", bug)).map(({ name }) => name), []);
  ok(plantedBugs.length >= 130, `${plantedBugs.length} bugs`);
});

const harmless: PlantedBug = {
  name: "a change that breaks nothing",
  file: "storage/env/invariant.ts",
  find: "Assertions that stay on in production.",
  replace: "Assertions that stay on.",
  tests: ["tests/storage/env/invariant_test.ts"],
};

Deno.test("a change that no test minds, or that does not fit or load, is not called caught", async () => {
  const bugs = [
    harmless,
    { ...harmless, find: "nowhere in the file" },
    { ...harmless, find: "export class", replace: "export klass" },
    { ...harmless, find: "if (!condition)", replace: "if (condition)" },
  ];
  using runner = new MutantRunner();
  const outcomes = [];
  for (const bug of bugs) outcomes.push((await runner.plant(bug)).outcome);
  deepEqual(outcomes, ["missed", "does_not_fit", "broken", "caught"]);
});
