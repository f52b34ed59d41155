import { deepEqual, equal, ok } from "node:assert/strict";
import { readKills } from "./kills.ts";
import { fits, MutantRunner, type PlantedBug, type PlantOptions } from "./mutant_runner.ts";
import { plantedBugs } from "./planted_bugs.ts";
import { isSweep } from "../support/share.ts";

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

Deno.test("a change that no test minds, or that does not fit or load, is not called caught", {
  ignore: !isSweep,
}, async () => {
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

Deno.test("every recorded kill belongs to one planted bug", () => {
  const bugs = Map.groupBy(plantedBugs, ({ name }) => name);
  deepEqual([...bugs].filter(([, { length }]) => length > 1).map(([name]) => name), []);
  deepEqual([...readKills().keys()].filter((name) => !bugs.has(name)), []);
});

Deno.test("a recorded kill is replayed, and a bounded search replaces a stale one", {
  ignore: !isSweep,
}, async () => {
  const file = "tests/mutation/seeds_fixture.ts";
  const bug = { name: "a bug", file, find: "seed < 8", replace: "seed < 3", tests: [file] };
  const test = "seeds (1 to 9), of which the last two fail";
  using runner = new MutantRunner();
  const plant = async (change: Partial<PlantedBug>, options: PlantOptions): Promise<string> => {
    const { outcome, kill, detail } = await runner.plant({ ...bug, ...change }, options);
    return `${outcome} ${kill?.caseNumber ?? "-"} ${detail}`;
  };
  equal(await plant({}, { recorded: { test, caseNumber: 5 } }), "caught 5 replayed");
  equal(await plant({}, { recorded: { test, caseNumber: 2 } }), "caught 3 searched");
  equal(await plant({ replace: "seed <= 7" }, {}), "broken 8 fails without the mutant");
  const endless = { replace: "(() => { for (;;); })()" };
  equal(await plant(endless, { timeoutMs: 100 }), "missed - no case failed within the time limit");
});
