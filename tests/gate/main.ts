/**
 * The gate: `deno task ok [--record]`. It runs the same cases every time, whatever the environment selects.
 *
 * It stops at the first static check that fails. All steps with tests run, so that one run shows every failure.
 * `--record` saves the durations of the test files. `.ci/run` reads the lines that begin with `gate:`.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { unprovenGuarantees } from "../lint/guarantee_rules.ts";
import { readTree } from "../lint/tree.ts";
import { locked } from "../support/lockfile.ts";
import { defaultSeed, environmentOf, type RunSettings } from "../support/run_settings.ts";
import { recordDurations } from "./durations.ts";
import { runLongTests } from "./long.ts";
import { mapOnAllCores, print, runProcess, stopChildrenOnSignal } from "./processes.ts";
import { readRegressions } from "./regressions.ts";
import { suiteFiles } from "./suites.ts";
import { runTests, type TestRun } from "./test_run.ts";

/** The arguments of Deno for each static check. The slowest starts first, and the others run beside it. */
const staticChecks: Readonly<Record<string, readonly string[]>> = {
  "types": ["check", "--quiet", ...locked, "."],
  "format": ["fmt", "--check"],
  "lint": ["lint"],
  "dashboard types": ["task", "check:dashboard"],
  "types of examples": ["check", "--quiet", ...locked, "--doc-only", "."],
};

const source = ["mod.ts", "storage", "consensus", "sharding", "server", "client"];
const settings: RunSettings = { tier: "long", seed: defaultSeed, caseNumber: 0 };
const summary: string[] = [];

/** Runs a step, and adds it to the summary unless it was cancelled. @returns True if it succeeded. */
async function step(name: string, run: () => Promise<boolean | "cancelled">): Promise<boolean> {
  print(`\ngate: running ${name}`);
  const startMs = performance.now();
  const outcome = await run();
  if (outcome === "cancelled") return false;
  const seconds = Math.round((performance.now() - startMs) / 1_000);
  summary.push(`gate: ${outcome ? "ok" : "FAILED"} ${name} (${seconds} s)`);
  return outcome;
}

async function checkStatically(): Promise<boolean> {
  const failure = new AbortController();
  const { signal } = failure;
  await mapOnAllCores(Object.entries(staticChecks), async ([name, args]) => {
    if (signal.aborted) return;
    await step(name, async () => {
      const { succeeded, output } = await runProcess(["deno", ...args], { signal });
      if (signal.aborted) return "cancelled";
      print(output.trimEnd());
      if (!succeeded) failure.abort();
      return succeeded;
    });
  });
  return !signal.aborted;
}

async function runCommands(commands: readonly string[]): Promise<boolean> {
  const outcomes = await mapOnAllCores(commands, async (command) => {
    const env = environmentOf(settings);
    const { succeeded, output } = await runProcess(["sh", "-c", command], { env });
    print(output.trimEnd());
    if (!succeeded) print(`FAILED. Again: ${command}`);
    return succeeded;
  });
  return outcomes.every(Boolean);
}

/** Lists the ignored tests. @returns True if a test has passed for every guarantee. */
function checkGuarantees(runs: readonly TestRun[]): boolean {
  const { passed = [], ignored = [] } = Object.groupBy(
    runs.flatMap(({ results }) => results),
    ({ outcome }) => outcome,
  );
  for (const { name, isStep } of ignored) if (!isStep) print(`ignored: ${name}`);
  const unproven = unprovenGuarantees(readTree(new URL("../../", import.meta.url)), passed);
  for (const id of unproven) print(`unproven: no test that cites ${id} has passed`);
  return unproven.length === 0;
}

async function runAllTests({ record }: { readonly record?: boolean }): Promise<boolean> {
  const runs: TestRun[] = [];
  const examples = "deno test --lock=deno.lock --frozen --doc --no-check -A --no-prompt";
  const outcomes = [
    await step("default suite", async () => {
      // The test command of the README.
      const run = await runTests(["task", "test"], { settings: { ...settings, tier: "default" } });
      print(run.output.trimEnd());
      runs.push(run);
      return run.succeeded;
    }),
    await step("examples", () => runCommands([`${examples} ${source.join(" ")}`])),
    await step("regressions", () => runCommands(readRegressions())),
    await step("long suite", async () => {
      const batches = await runLongTests(suiteFiles().long, { settings });
      runs.push(...batches);
      return batches.every(({ succeeded }) => succeeded);
    }),
    await step("guarantees", () => Promise.resolve(checkGuarantees(runs))),
  ];
  for (const replay of runs.flatMap(({ replays }) => replays)) print(`FAILED. Again: ${replay}`);
  if (record) recordDurations(runs);
  return outcomes.every(Boolean);
}

const { values } = parseArgs({ options: { record: { type: "boolean" } } });
stopChildrenOnSignal();
Deno.env.delete("ANKYLO_FRONTS");
const succeeded = await checkStatically() && await runAllTests(values);
print(`\n${summary.join("\n")}`);
Deno.exit(succeeded ? 0 : 1);
