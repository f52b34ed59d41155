/**
 * `deno task long [OPTIONS] [TEXT...]`: runs the long suite as the gate does, or the test files whose paths contain
 * one of the texts.
 *
 * `--tier`, `--seed` and `--case` select cases (`support/run_settings.ts`), and `--filter` selects tests by name.
 * `--record` saves the durations of the files.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { readRunSettings } from "../support/run_settings.ts";
import { testFiles } from "../support/together.ts";
import { durationOf, recordDurations } from "./durations.ts";
import { mapOnAllCores, print, stopChildrenOnSignal } from "./processes.ts";
import { batchesOf, suiteFiles } from "./suites.ts";
import { runTestFiles, type TestOptions, type TestRun } from "./test_run.ts";

/** With a few cases of each test, a batch that takes longer hangs. */
const batchMsMax = 1_800_000;

/** Runs test files on all cores, and prints their output. */
export function runLongTests(paths: readonly string[], options: TestOptions): Promise<TestRun[]> {
  const tier = options.settings.tier === "default" ? "long" : options.settings.tier;
  return mapOnAllCores(batchesOf(paths, (path) => durationOf(path)[tier]), async (batch) => {
    const signal = tier === "long" ? AbortSignal.timeout(batchMsMax) : undefined;
    const run = await runTestFiles(batch, { ...options, signal });
    print(run.output.trimEnd());
    if (signal?.aborted) print(`error: Stopped after ${batchMsMax / 60_000} minutes`);
    return run;
  });
}

async function main(): Promise<boolean> {
  const { values, positionals } = parseArgs({
    options: {
      tier: { type: "string", default: Deno.env.get("ANKYLO_TEST_TIER") || "long" },
      seed: { type: "string", default: Deno.env.get("ANKYLO_TEST_SEED") ?? "" },
      case: { type: "string", default: Deno.env.get("ANKYLO_TEST_CASE") ?? "" },
      filter: { type: "string" },
      record: { type: "boolean" },
    },
    allowPositionals: true,
  });
  const settings = readRunSettings(
    new Map([
      ["ANKYLO_TEST_TIER", values.tier],
      ["ANKYLO_TEST_SEED", values.seed],
      ["ANKYLO_TEST_CASE", values.case],
    ]),
  );
  if (values.record && (settings.tier !== "long" || values.case || values.filter)) {
    throw new Error("--record cannot be combined with --tier, --case or --filter");
  }
  const selected = positionals.flatMap((text) => {
    const paths = testFiles("tests").filter((path) => path.includes(text));
    if (paths.length === 0) throw new Error(`No test file matches ${text}`);
    return paths;
  });
  const paths = selected.length > 0 ? [...new Set(selected)] : suiteFiles().long;
  const runs = await runLongTests(paths, { settings, filter: values.filter });
  if (values.record) recordDurations(runs);
  for (const replay of runs.flatMap(({ replays }) => replays)) print(`FAILED. Again: ${replay}`);
  if (!runs.every(({ succeeded }) => succeeded)) return false;
  // Otherwise a renamed test would silently leave the list of regressions.
  if (!runs.some(({ output }) => /^ok .*\| [1-9]\d* (passed|ignored)/m.test(output))) {
    throw new Error("No test matches");
  }
  return true;
}

if (import.meta.main) {
  stopChildrenOnSignal();
  Deno.exit(await main() ? 0 : 1);
}
