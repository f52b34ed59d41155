import { deepEqual, equal, match, notDeepEqual, ok, throws } from "node:assert/strict";
import { environmentOf, readRunSettings, type RunSettings } from "./run_settings.ts";
import { type CaseCounts, fewOf, numbersTo, Share } from "./share.ts";
import { readResults } from "./test_results.ts";

function draw(counts: number | CaseCounts, given: Partial<RunSettings> = {}): number[] {
  const settings = { tier: "default", seed: 1, caseNumber: 0, ...given } as const;
  return [...new Share(counts, { name: "a test", settings }).of(numbersTo(100))];
}

Deno.test("Share draws the count of its tier, and at least one case", () => {
  const tiers = ["default", "long", "sweep", "whole"] as const;
  deepEqual(tiers.map((tier) => new Set(draw({ few: 3, sweep: 40 }, { tier })).size), [
    3,
    3,
    40,
    100,
  ]);
  deepEqual(tiers.map((tier) => draw(3, { tier }).length), [3, 3, 6, 100]);
  deepEqual(tiers.map((tier) => draw(0, { tier }).length), [1, 1, 1, 100]);
  throws(() => fewOf(1, []), /empty/);
});

Deno.test("Share draws by the seed, or the one case that is named", () => {
  deepEqual(draw(5), draw(5));
  notDeepEqual(draw(5), draw(5, { seed: 2 }));
  deepEqual(draw(5, { caseNumber: 77 }), [77]);
  throws(() => draw(5, { caseNumber: 101 }), /100 cases/);
});

Deno.test("Share reaches every case with consecutive seeds, from any seed on", () => {
  for (const first of [0, 1, 987_654_321_012_345]) {
    equal(new Set(numbersTo(15).flatMap((step) => draw(7, { seed: first + step - 1 }))).size, 100);
  }
});

Deno.test("readRunSettings() has a fixed default, and rejects a malformed variable", () => {
  const read = (variables = {}) =>
    readRunSettings(new Map<string, string>(Object.entries(variables)));
  deepEqual(read(), { tier: "default", seed: 1, caseNumber: 0 });
  equal(read({ ANKYLO_TEST_SECONDS: "0.001" }).tier, "long");
  const settings = { tier: "default", seed: 0, caseNumber: 0 } as const;
  deepEqual(read({ ANKYLO_TEST_SECONDS: "1", ...environmentOf(settings) }), settings);
  throws(() => read({ ANKYLO_TEST_TIER: "al" }), RangeError);
  throws(() => read({ ANKYLO_TEST_SEED: "x" }), RangeError);
});

Deno.test("withShare() fails without a case, and reports skipped checks and how to repeat a failure", () => {
  const folder = Deno.makeTempDirSync();
  try {
    const lines = [
      `import { withShare } from "${import.meta.resolve("./share.ts")}";`,
      'Deno.test("idle", withShare(1, () => {}));',
      'Deno.test("part", withShare(1, (share) => void [...share.of([1, 2]), share.isWhole]));',
      'Deno.test("bad", withShare(2, (share) => share.of([1, 2]).forEach((n) => [0, 0, null][n].x)));',
      'Deno.test.ignore("left", () => {});',
    ];
    Deno.writeTextFileSync(`${folder}/a_test.ts`, lines.join("\n"));
    const { stdout } = new Deno.Command(Deno.execPath(), {
      args: ["test", "-A", "--no-check", "--no-config", "--junit-path=report.xml", "a_test.ts"],
      cwd: folder,
      env: { NO_COLOR: "1", ...environmentOf({ tier: "default", seed: 9, caseNumber: 0 }) },
    }).outputSync();
    const output = new TextDecoder().decode(stdout);
    ok(output.includes("The test ran no case"), output);
    match(output, /Again: deno task long .* --tier default --seed 9 --case 2 --filter=bad/);
    const results = readResults(Deno.readTextFileSync(`${folder}/report.xml`));
    deepEqual(Object.fromEntries(results.map(({ name, outcome }) => [name, outcome])), {
      "idle": "failed",
      "part": "passed",
      "part > checks that need more cases": "ignored",
      "bad": "failed",
      "left": "ignored",
    });
    deepEqual([results[1].name, results[1].path, results[1].line], ["part", "a_test.ts", 3]);
    equal(results.filter(({ isStep }) => isStep).length, 1);
  } finally {
    Deno.removeSync(folder, { recursive: true });
  }
});
