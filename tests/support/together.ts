/**
 * Loads many test files into one isolate. `deno test` gives each file its own, and the start of that takes longer
 * than the tests of most files.
 *
 * So a test puts back all global state that it changes, and a test file changes none while it is loaded.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { importTests } from "./attribution.ts";
import { slowTestFiles } from "./slow_files.ts";

const root = new URL("../../", import.meta.url);

/** Returns the test files below a folder, in order. Paths begin at the root of the project. */
export function testFiles(folder: string): string[] {
  return [...Deno.readDirSync(new URL(folder, root))].flatMap(({ name, isDirectory }) => {
    const path = `${folder}/${name}`;
    return isDirectory ? testFiles(path) : name.endsWith("_test.ts") ? [path] : [];
  }).sort();
}

/** Returns the files of the default suite. */
export function defaultTestFiles(): string[] {
  return testFiles("tests").filter((path) => !slowTestFiles.includes(path));
}

/** Registers the tests of several files in this isolate, each reported with its own path. */
export async function loadTests(paths: readonly string[]): Promise<void> {
  for (const path of paths) await importTests(new URL(path, root).href, path);
}

/**
 * Declares the tests of one part. The path of a file chooses its part, so a new file moves no other.
 *
 * @param url The `import.meta.url` of a file in `runner/`.
 */
export function loadPart(url: string): Promise<void> {
  const parts = [...Deno.readDirSync(new URL("tests/runner/", root))].map(({ name }) => name)
    .filter((name) => name.endsWith(".ts")).sort();
  const isOwn = (path: string) => url.endsWith(`/${parts[crc32(path) % parts.length]}`);
  return loadTests(defaultTestFiles().filter(isOwn));
}
