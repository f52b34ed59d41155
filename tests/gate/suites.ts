/**
 * Divides the test files between the default suite and the long one, and each suite among processes.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { testFilesUsing } from "../support/test_imports.ts";
import { loadTests, testFiles } from "../support/together.ts";
import { durationOf } from "./durations.ts";

/** A slower file belongs to the long suite. */
const defaultSecondsMax = 1;

/** Each process loads and optimizes the server's code anew, so batches are long. Simulations use any idle core. */
const batchSecondsMax = 300;

/** Returns the files of both suites. A file that does more in a long run is long, so that none runs twice. */
export function suiteFiles(): Record<"default" | "long", string[]> {
  const withLongTests = new Set(testFilesUsing(/\b(isLongRun|isSweep|fewOf)\b/));
  const suites = Object.groupBy(
    testFiles("tests"),
    (path) =>
      withLongTests.has(path) || durationOf(path).long > defaultSecondsMax ? "long" : "default",
  );
  return { default: [], long: [], ...suites };
}

/**
 * Declares the tests of one part of the default suite. The path of a file chooses its part, so a new file moves no other.
 *
 * @param url The `import.meta.url` of a file in `runner/`.
 */
export function loadPart(url: string): Promise<void> {
  const parts = [...Deno.readDirSync(new URL(".", url))].map(({ name }) => name)
    .filter((name) => name.endsWith(".ts")).sort();
  const isOwn = (path: string): boolean => url.endsWith(`/${parts[crc32(path) % parts.length]}`);
  return loadTests(suiteFiles().default.filter(isOwn));
}

/** Groups neighboring files, which run similar code. The slowest group is first, so that no core idles at the end. */
export function batchesOf(
  paths: readonly string[],
  secondsOf: (path: string) => number,
): string[][] {
  const batches: { paths: string[]; seconds: number }[] = [];
  for (const path of paths) {
    const seconds = secondsOf(path);
    const last = batches.at(-1);
    if (last === undefined || last.seconds + seconds > batchSecondsMax) {
      batches.push({ paths: [path], seconds });
    } else {
      last.paths.push(path);
      last.seconds += seconds;
    }
  }
  return batches.sort((a, b) => b.seconds - a.seconds).map(({ paths }) => paths);
}
