/**
 * `deno task long [--minutes M]`: the long tests (`share.ts`), file after file on all cores.
 *
 * All files together have M minutes: each gets an equal part of the time that is left, and a second at
 * least, so that none is left out. The commit draws their order. Without `--minutes` every test runs all
 * of its cases.
 *
 * @module
 */
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { crc32 } from "node:zlib";
import { SeededRandom } from "../storage/env/mod.ts";
import { commit } from "./share.ts";
import { testFiles } from "./together.ts";

const root = new URL("../", import.meta.url).pathname;
const encoder = new TextEncoder();

function print(text: string): void {
  Deno.stdout.writeSync(encoder.encode(`${text}\n`));
}

/** Long tests import one of these: the share of time, or the planted bugs, which take a share. */
const longImport = /\/(share|mutant_runner)\.ts"/;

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
    longImport.test(Deno.readTextFileSync(root + path))
  );
  const endMs = performance.now() + Number(values.minutes) * 60_000;
  const laneCount = availableParallelism();
  const failed: string[] = [];
  await Promise.all(Array.from({ length: laneCount }, async () => {
    while (left.length > 0) {
      const leftSeconds = (endMs - performance.now()) / 1_000;
      const seconds = leftSeconds * Math.min(1, laneCount / left.length);
      const [path] = left.splice(random.below(left.length), 1);
      if (!await runFile(path, Math.max(1, seconds))) failed.push(path);
    }
  }));
  for (const path of failed) print(`FAILED ${path}`);
  if (failed.length > 0) Deno.exit(1);
}
