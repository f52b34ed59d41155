/**
 * Runs tests in a child process, and collects what they report.
 *
 * @module
 */
import { locked } from "../support/lockfile.ts";
import { environmentOf, replayCommand, type RunSettings } from "../support/run_settings.ts";
import type { Sample } from "../support/share.ts";
import { readResults, type TestResult } from "../support/test_results.ts";
import { print, type ProcessOptions, type ProcessResult, runProcess } from "./processes.ts";

/** The outcome of one `deno test`. */
export interface TestRun extends ProcessResult {
  readonly results: readonly TestResult[];
  readonly samples: readonly Sample[];
  /** A command that repeats each failure. */
  readonly replays: readonly string[];
}

/** Selects the tests and cases of a run. */
export interface TestOptions extends ProcessOptions {
  readonly settings: RunSettings;
  /** As in `deno test --filter`. */
  readonly filter?: string;
  /** Further flags of `deno test`. */
  readonly flags?: readonly string[];
}

/** As in `deno task sim`. Simulations create much short-lived garbage, and no core is free to collect it. */
export const simulatorFlags =
  "--v8-flags=--min-semi-space-size=64,--max-semi-space-size=64,--single-threaded-gc,--no-flush-bytecode";

/** Prints a line of `deno test` if it reports a failure. The details follow only when the process ends. */
export function printIfFailed(line: string): void {
  if (/ \.\.\. FAILED \(/.test(line)) print(line);
}

/** Runs test files in one isolate. */
export async function runTestFiles(
  paths: readonly string[],
  options: TestOptions,
): Promise<TestRun> {
  const args = ["test", simulatorFlags, ...locked, "-A", "--no-check", "--no-prompt"];
  const run = await runTests([...args, "tests/gate/batch.ts"], {
    ...options,
    onLine: printIfFailed,
    env: {
      ANKYLO_TEST_FILES: JSON.stringify(paths),
      ANKYLO_HTTP_WORKERS: Deno.env.get("ANKYLO_HTTP_WORKERS") ?? "0",
    },
  });
  if (run.succeeded || run.replays.length > 0) return run;
  // The process crashed or was stopped, so no single test is known to have failed.
  return { ...run, replays: [replayCommand(options.settings, { paths, filter: options.filter })] };
}

/** Runs Deno with arguments that lead to `deno test`. */
export async function runTests(args: readonly string[], options: TestOptions): Promise<TestRun> {
  const { settings, filter, flags = [] } = options;
  using cleanup = new DisposableStack();
  const [report, log] = [".xml", ".ndjson"].map((suffix) =>
    cleanup.adopt(Deno.makeTempFileSync({ prefix: "ankylo_", suffix }), Deno.removeSync)
  );
  const ended = await runProcess(
    ["deno", ...args, ...flags, `--junit-path=${report}`, ...filter ? [`--filter=${filter}`] : []],
    { ...options, env: { ...options.env, ...environmentOf(settings), ANKYLO_TEST_SAMPLES: log } },
  );
  const results = readResults(Deno.readTextFileSync(report));
  const samples: Sample[] = Deno.readTextFileSync(log).split("\n").slice(0, -1)
    .map((line) => JSON.parse(line));
  const failed = results.filter(({ outcome, isStep, path }) =>
    outcome === "failed" && !isStep && path.endsWith("_test.ts")
  );
  const replays = failed.map(({ name, path }) => {
    const sample = samples.find((sample) => sample.name === name && sample.path === path);
    const caseNumber = sample?.failedCase ?? 0;
    return replayCommand({ ...settings, caseNumber }, { paths: [path], filter: name });
  });
  return { ...ended, results, samples, replays };
}
