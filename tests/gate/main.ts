/**
 * The gate: `deno task ok [--record]`. It runs the same cases every time, whatever the environment selects.
 *
 * It stops at the first static check that fails. All steps with tests run, so that one run shows every failure.
 * The simulations run beside all other steps, on the CPU time that those leave.
 *
 * `--record` saves the durations of the test files. `.ci/run` reads the lines that begin with `gate:`, and passes
 * `--wait-for FILE`, which delays the tests until it has installed their programs and created that file.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { availableParallelism } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { unprovenGuarantees } from "../lint/guarantee_rules.ts";
import { readTree } from "../lint/tree.ts";
import { locked } from "../support/lockfile.ts";
import { defaultSeed, environmentOf, type RunSettings } from "../support/run_settings.ts";
import { recordDurations } from "./durations.ts";
import { runLongTests } from "./long.ts";
import {
  atLowestPriority,
  mapOnAllCores,
  print,
  runProcess,
  stopChildrenOnSignal,
} from "./processes.ts";
import { readRegressions } from "./regressions.ts";
import { suiteFiles } from "./suites.ts";
import { printIfFailed, runTests, type TestRun } from "./test_run.ts";

/** The arguments of Deno for each static check. The slowest starts first, and the others run beside it. */
const staticChecks: Readonly<Record<string, readonly string[]>> = {
  "types": ["check", "--quiet", ...locked, "--doc", "."],
  "format": ["fmt", "--check"],
  "lint": ["lint"],
  "dashboard types": ["task", "check:dashboard"],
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

/** Runs the fixed seeds. Their clocks are virtual, so waiting for a core cannot change a result. */
async function simulate(signal: AbortSignal): Promise<{ succeeded: boolean; cpuSeconds: number }> {
  let cpuSeconds = 0;
  const succeeded = await step("simulations", async () => {
    const command = atLowestPriority(["deno", "task", "sim", "--gate"]);
    const run = await runProcess(command, { env: environmentOf(settings), signal, onLine: print });
    cpuSeconds = Number(/^\d+ simulated runs in (\d+) CPU seconds$/m.exec(run.output)?.[1] ?? 0);
    return signal.aborted ? "cancelled" : run.succeeded;
  });
  return { succeeded, cpuSeconds };
}

async function waitForFile(path: string): Promise<boolean> {
  while (!existsSync(path)) await delay(250);
  return true;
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
      const run = await runTests(["task", "test"], {
        settings: { ...settings, tier: "default" },
        onLine: printIfFailed,
      });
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

async function main(): Promise<boolean> {
  const { values: { record, "wait-for": path } } = parseArgs({
    options: { "record": { type: "boolean" }, "wait-for": { type: "string" } },
  });
  const stop = new AbortController();
  const simulations = simulate(stop.signal);
  try {
    if (!await checkStatically()) return false;
    if (path !== undefined) await step("wait for programs", () => waitForFile(path));
    const havePassed = await runAllTests({ record });
    const { succeeded, cpuSeconds } = await simulations;
    const seconds = performance.now() / 1_000;
    const percentage = Math.floor(100 * cpuSeconds / (seconds * availableParallelism()));
    summary.push(
      `gate: ${(seconds / 60).toFixed(1)} minutes on ${availableParallelism()} cores, ` +
        `${percentage}% in cluster and switchover simulations (${cpuSeconds} CPU seconds)`,
    );
    return havePassed && succeeded;
  } finally {
    stop.abort();
    await simulations;
  }
}

stopChildrenOnSignal();
Deno.env.delete("ANKYLO_HTTP_WORKERS");
const succeeded = await main();
print(`\n${summary.join("\n")}`);
Deno.exit(succeeded ? 0 : 1);
