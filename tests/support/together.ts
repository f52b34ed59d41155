/**
 * Loads many test files into one isolate. `deno test` gives each file its own, and the start of that takes longer
 * than the tests of most files.
 *
 * So a test puts back all global state that it changes, and a test file changes none while it is loaded.
 *
 * @module
 */
import { importTests } from "./attribution.ts";
import "./invariants.ts";

const root = new URL("../../", import.meta.url);

/** Returns the test files below a folder, in order. Paths begin at the root of the project. */
export function testFiles(folder: string): string[] {
  return [...Deno.readDirSync(new URL(folder, root))].flatMap(({ name, isDirectory }) => {
    const path = `${folder}/${name}`;
    return isDirectory ? testFiles(path) : name.endsWith("_test.ts") ? [path] : [];
  }).sort();
}

/** Registers the tests of several files in this isolate, each reported with its own path. */
export async function loadTests(paths: readonly string[]): Promise<void> {
  // It loads the server, which the other users of this module do not need.
  await import("./leak_check.ts");
  await import("./collection_pause.ts");
  await resolveModules(paths.map((path) => new URL(path, root).href));
  for (const path of paths) await importTests(new URL(path, root).href, path);
}

/** Adds modules to Deno's graph without running them. Each addition costs time in proportion to the whole graph. */
async function resolveModules(urls: readonly string[]): Promise<void> {
  const source = urls.map((url) => `() => import(${JSON.stringify(url)});`).join("");
  // `importTests` reports a broken file under its own name.
  await import(`data:text/javascript,${encodeURIComponent(source)}`).catch(() => {});
}
