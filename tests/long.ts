/**
 * `deno task long [--tier TIER] [--reports FOLDER] [TEXT...]`: runs the files that have long or seeded tests, and
 * those of `support/slow_files.ts`, one on each core, and prints how long each took.
 *
 * The tier (`support/run_settings.ts`) is `whole` by default. The commit hash gives the seed, unless
 * `ANKYLO_TEST_SEED` is set. Texts select files by path. `--reports` saves a JUnit report for each file.
 *
 * @module
 */
import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { crc32 } from "node:zlib";
import { locked } from "./support/lockfile.ts";
import { sh } from "./support/programs.ts";
import {
  environmentOf,
  readRunSettings,
  type RunSettings,
  variablesOf,
} from "./support/run_settings.ts";
import { slowTestFiles } from "./support/slow_files.ts";
import { testFilesImporting } from "./support/test_imports.ts";

const root = new URL("../", import.meta.url);
const encoder = new TextEncoder();

/** These run first, slowest first. If one ran late, the other cores would idle while it ends. */
const slowestFiles = [
  "tests/deploy/docker_test.ts",
  "tests/server/threads/front_test.ts",
  "tests/deploy/install_test.ts",
  "tests/mutation/restore_bugs_test.ts",
  "tests/sim/cluster/simulate_cluster_test.ts",
  "tests/models/links/links_test.ts",
  "tests/cluster/chaos_test.ts",
  "tests/sim/simulate_test.ts",
  "tests/sim/cluster/dense/simulate_dense_test.ts",
  "tests/datasets/cities_shards_test.ts",
  "tests/cluster/data_threads_test.ts",
  "tests/deploy/manual_test.ts",
  "tests/cluster/encryption_test.ts",
  "tests/datasets/plans_test.ts",
  "tests/datasets/cities_time_test.ts",
  "tests/crash/archive_backlog_test.ts",
  "tests/server/links/sweep_storm_test.ts",
  "tests/datasets/cities_test.ts",
  "tests/examples/examples_test.ts",
  "tests/server/dashboard/flows_test.ts",
  "tests/server/dashboard/app_test.ts",
  "tests/datasets/cities_recovery_test.ts",
  "tests/client/readme_test.ts",
];

/** As in `deno task sim`. Simulations create much short-lived garbage, and no core is free to collect it. */
const simulatorFlags =
  "--v8-flags=--min-semi-space-size=64,--max-semi-space-size=64,--single-threaded-gc,--no-flush-bytecode";

/** Returns the files of a long run, in the order in which they start. */
export function longTestFiles(): string[] {
  const sampled = ["tests/properties.ts", ...testFilesImporting("share.ts")];
  return [...new Set([...slowestFiles, ...slowTestFiles, ...sampled])];
}

function print(text: string): void {
  Deno.stdout.writeSync(encoder.encode(`${text}\n`));
}

/** A repeated run of a commit has the same seed, and the next commit another. Without Git it is random. */
function variedSeed(): Promise<number> {
  return sh("git rev-parse HEAD", { cwd: root }).then(crc32, () => randomInt(2 ** 32));
}

/** Runs the tests of a file and prints what they print. */
async function runFile(path: string, settings: RunSettings, reports?: string): Promise<boolean> {
  const report = reports ? [`--junit-path=${reports}/${path.replaceAll("/", "-")}.xml`] : [];
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: [
      "test",
      ...path.startsWith("tests/sim/") ? [simulatorFlags] : [],
      ...locked,
      "-A",
      "--no-check",
      "--no-prompt",
      ...report,
      path,
    ],
    cwd: root,
    env: { ...environmentOf(settings), ANKYLO_FRONTS: Deno.env.get("ANKYLO_FRONTS") ?? "0" },
  }).output();
  Deno.stdout.writeSync(stdout);
  Deno.stderr.writeSync(stderr);
  return success;
}

if (import.meta.main) {
  const { values, positionals } = parseArgs({
    options: { tier: { type: "string" }, reports: { type: "string" } },
    allowPositionals: true,
  });
  const settings = readRunSettings(
    new Map([
      ["ANKYLO_TEST_TIER", values.tier ?? (Deno.env.get("ANKYLO_TEST_TIER") || "whole")],
      ["ANKYLO_TEST_SEED", Deno.env.get("ANKYLO_TEST_SEED") || String(await variedSeed())],
    ]),
  );
  const variables = variablesOf(settings);
  const left = longTestFiles().filter((path) =>
    positionals.length === 0 || positionals.some((text) => path.includes(text))
  );
  if (left.length === 0) throw new Error(`No file of long tests matches ${positionals.join(", ")}`);
  print(`long: ${variables}`);
  const results: { path: string; succeeded: boolean; seconds: number }[] = [];
  await Promise.all(Array.from({ length: availableParallelism() }, async () => {
    for (let path = left.shift(); path !== undefined; path = left.shift()) {
      const startMs = performance.now();
      const succeeded = await runFile(path, settings, values.reports);
      results.push({ path, succeeded, seconds: (performance.now() - startMs) / 1_000 });
    }
  }));
  for (const { path, seconds } of results.sort((a, b) => a.seconds - b.seconds)) {
    print(`long: ${seconds.toFixed(1).padStart(6)} s ${path}`);
  }
  print(`long: ${results.length} files with ${variables}`);
  const failed = results.filter(({ succeeded }) => !succeeded);
  for (const { path } of failed) {
    print(`FAILED ${path}. Again: ${variables} deno test -A --lock=deno.lock ${path}`);
  }
  if (failed.length > 0) Deno.exit(1);
}
