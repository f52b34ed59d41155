/**
 * The whole gate: `deno task ok`.
 *
 * Runs every step, even after a failure, so that one run shows everything that is wrong. It ends with a
 * line for each step. `.ci/run` reads the lines that begin with `gate:`.
 *
 * @module
 */
import { unprovenGuarantees } from "./lint/guarantee_rules.ts";
import { readTree } from "./lint/tree.ts";
import { locked } from "./support/lockfile.ts";
import { readResults } from "./support/test_results.ts";

/** A step of the gate. */
interface Step {
  readonly name: string;
  /** Arguments of deno. */
  readonly arguments: readonly string[];
}

const rooms = ["storage", "consensus", "sharding", "server", "client"];

/** @param reports A folder for the JUnit reports of the tests. */
const stepsOf = (reports: string): readonly Step[] => [
  { name: "format", arguments: ["fmt", "--check"] },
  { name: "lint", arguments: ["lint"] },
  { name: "types", arguments: ["check", ...locked, "."] },
  { name: "dashboard types", arguments: ["task", "check:dashboard"] },
  { name: "docs", arguments: ["check", ...locked, "--doc-only", "."] },
  {
    name: "examples",
    arguments: [
      "test",
      ...locked,
      "--doc",
      "-A",
      "--no-prompt",
      "--permit-no-files",
      "mod.ts",
      ...rooms,
    ],
  },
  { name: "long tests", arguments: ["task", "long", "--tier", "ci", "--reports", reports] },
  // The test command of the README.
  { name: "tests", arguments: ["task", "test", `--junit-path=${reports}/default.xml`] },
];

const encoder = new TextEncoder();

function print(line: string): void {
  Deno.stdout.writeSync(encoder.encode(`${line}\n`));
}

/** Runs one step and shows its output. @returns True if it succeeded. */
async function run(step: Step): Promise<boolean> {
  print(`\ngate: ${step.name}: deno ${step.arguments.join(" ")}`);
  const command = new Deno.Command(Deno.execPath(), { args: [...step.arguments], stdin: "null" });
  const { success } = await command.spawn().status;
  return success;
}

/** Lists the tests that both suites ignored. @returns True if a test has passed for every guarantee. */
function checkResults(reports: string): boolean {
  const results = [...Deno.readDirSync(reports)]
    .flatMap(({ name }) => readResults(Deno.readTextFileSync(`${reports}/${name}`)));
  for (const [name, runs] of Map.groupBy(results, ({ name }) => name)) {
    if (runs.every(({ outcome }) => outcome === "ignored")) print(`never ran: ${name}`);
  }
  const passed = results.filter(({ outcome }) => outcome === "passed");
  const unproven = unprovenGuarantees(readTree(new URL("../", import.meta.url)), passed);
  for (const id of unproven) print(`unproven: no test that cites ${id} has passed`);
  return unproven.length === 0;
}

if (import.meta.main) {
  const results: { name: string; succeeded: boolean; seconds: number }[] = [];
  const reports = Deno.makeTempDirSync({ prefix: "ankylo_reports_" });
  for (const step of stepsOf(reports)) {
    const startMs = performance.now();
    const succeeded = await run(step);
    results.push({
      name: step.name,
      succeeded,
      seconds: Math.round((performance.now() - startMs) / 1_000),
    });
  }
  print("");
  results.push({ name: "guarantees", succeeded: checkResults(reports), seconds: 0 });
  Deno.removeSync(reports, { recursive: true });
  for (const { name, succeeded, seconds } of results) {
    print(`gate: ${succeeded ? "ok" : "FAILED"} ${name} (${seconds} s)`);
  }
  Deno.exit(results.every(({ succeeded }) => succeeded) ? 0 : 1);
}
