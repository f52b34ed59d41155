/**
 * `deno task long [--minutes M]`: the long tests (`share.ts`), file after file on all cores.
 *
 * All files together have M minutes: each gets an equal part of the time that is left, and a second at
 * least, so that none is left out. Files that cannot be cut short run first, and the commit draws the order
 * of the others. Without `--minutes` every test runs all of its cases.
 *
 * @module
 */
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { crc32 } from "node:zlib";
import { SeededRandom } from "../storage/env/mod.ts";
import { commit } from "./support/share.ts";
import { testFiles } from "./support/together.ts";

const root = new URL("../", import.meta.url).pathname;
const encoder = new TextEncoder();

function print(text: string): void {
  Deno.stdout.writeSync(encoder.encode(`${text}\n`));
}

/** Long tests import one of these: the share of time, or the planted bugs, which take a share. */
const longImport = /\/(share|mutant_runner)\.ts"/;

/**
 * Files that take about a minute or more whatever time they are given, slowest first. If one ran late,
 * the others would already have spent its time, and a core would idle while it ends.
 */
const slowFiles = [
  "tests/deploy/install_test.ts",
  "tests/server/threads/front_test.ts",
  "tests/datasets/cities_shards_test.ts",
  "tests/cluster/data_threads_test.ts",
  "tests/deploy/manual_test.ts",
  "tests/deploy/compose_test.ts",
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

/** Runs the tests of a file and prints what they print. */
async function runFile(path: string, seconds: number): Promise<boolean> {
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["test", "--lock=deno.lock", "--frozen", "-A", "--no-check", "--no-prompt", path],
    cwd: root,
    env: {
      ANKYLO_TEST_SECONDS: String(seconds),
      ANKYLO_FRONTS: Deno.env.get("ANKYLO_FRONTS") ?? "0",
    },
  }).output();
  Deno.stdout.writeSync(stdout);
  Deno.stderr.writeSync(stderr);
  return success;
}

if (import.meta.main) {
  const { values } = parseArgs({ options: { minutes: { type: "string", default: "Infinity" } } });
  const random = new SeededRandom(crc32(commit()));
  const left = testFiles("tests").filter((path) =>
    longImport.test(Deno.readTextFileSync(root + path)) && !slowFiles.includes(path)
  );
  const slowLeft = [...slowFiles];
  const endMs = performance.now() + Number(values.minutes) * 60_000;
  const laneCount = availableParallelism();
  const failed: string[] = [];
  await Promise.all(Array.from({ length: laneCount }, async () => {
    while (slowLeft.length + left.length > 0) {
      const leftSeconds = (endMs - performance.now()) / 1_000;
      const seconds = leftSeconds * Math.min(1, laneCount / (slowLeft.length + left.length));
      const path = slowLeft.shift() ?? left.splice(random.below(left.length), 1)[0];
      if (!await runFile(path, Math.max(1, seconds))) failed.push(path);
    }
  }));
  for (const path of failed) print(`FAILED ${path}`);
  if (failed.length > 0) Deno.exit(1);
}
