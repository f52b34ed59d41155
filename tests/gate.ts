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

/** The outcome of a step. */
interface Result {
  readonly name: string;
  readonly succeeded: boolean;
  readonly seconds: number;
}

const rooms = ["storage", "consensus", "sharding", "server", "client"];

/** The type checker uses one core, so the other checks run one after another beside it. */
const checkLanes: readonly (readonly Step[])[] = [
  [
    { name: "format", arguments: ["fmt", "--check"] },
    { name: "lint", arguments: ["lint"] },
    { name: "docs", arguments: ["check", ...locked, "--doc-only", "."] },
  ],
  [
    { name: "types", arguments: ["check", ...locked, "."] },
    { name: "dashboard types", arguments: ["task", "check:dashboard"] },
  ],
];

/** @param reports A folder for the JUnit reports of the tests. */
const testStepsOf = (reports: string): readonly Step[] => [
  {
    name: "examples",
    arguments: [
      "test",
      ...locked,
      "--doc",
      // The steps `types` and `docs` have checked the same code.
      "--no-check",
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
const decoder = new TextDecoder();

function print(line: string): void {
  const bytes = encoder.encode(`${line}\n`);
  for (let at = 0; at < bytes.length;) at += Deno.stdout.writeSync(bytes.subarray(at));
}

/** Runs steps in order. With `piped`, the output of each is shown at its end, so that lanes do not mix. */
async function runSteps(steps: readonly Step[], output: "inherit" | "piped"): Promise<Result[]> {
  const results: Result[] = [];
  for (const { name, arguments: args } of steps) {
    const heading = `\ngate: ${name}: deno ${args.join(" ")}`;
    if (output === "inherit") print(heading);
    const startMs = performance.now();
    const ended = await new Deno.Command(Deno.execPath(), {
      args: [...args],
      stdin: "null",
      stdout: output,
      stderr: output,
    }).output();
    if (output === "piped") {
      print(`${heading}\n${decoder.decode(ended.stdout)}${decoder.decode(ended.stderr)}`.trimEnd());
    }
    const seconds = Math.round((performance.now() - startMs) / 1_000);
    results.push({ name, succeeded: ended.success, seconds });
  }
  return results;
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
  const reports = Deno.makeTempDirSync({ prefix: "ankylo_reports_" });
  const results = (await Promise.all(checkLanes.map((lane) => runSteps(lane, "piped")))).flat();
  results.push(...await runSteps(testStepsOf(reports), "inherit"));
  print("");
  results.push({ name: "guarantees", succeeded: checkResults(reports), seconds: 0 });
  Deno.removeSync(reports, { recursive: true });
  for (const { name, succeeded, seconds } of results) {
    print(`gate: ${succeeded ? "ok" : "FAILED"} ${name} (${seconds} s)`);
  }
  Deno.exit(results.every(({ succeeded }) => succeeded) ? 0 : 1);
}
