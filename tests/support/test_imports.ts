/**
 * Finds the test files that use a fixture.
 *
 * @module
 */
import { testFiles } from "./together.ts";

const root = new URL("../../", import.meta.url);
const importForm = /^(?:import|export|\}) (?!type )(?:.* )?from "(\..+\.ts)";$/gm;

/** Returns the test files that import a module of this folder, directly or through other fixtures. */
export function testFilesImporting(name: string): string[] {
  const importers = new Map<string, string[]>();
  const paths = testFiles("tests");
  const urls = new Set(paths.map((path) => new URL(path, root).href));
  // A loop over a set also visits the members that it adds.
  for (const url of urls) {
    for (const [, path] of Deno.readTextFileSync(new URL(url)).matchAll(importForm)) {
      const { href } = new URL(path, url);
      if (!href.startsWith(`${root}tests/`)) continue;
      urls.add(href);
      importers.set(href, [...importers.get(href) ?? [], url]);
    }
  }
  const found = new Set([new URL(name, import.meta.url).href]);
  for (const url of found) importers.get(url)?.forEach((importer) => found.add(importer));
  return paths.filter((path) => found.has(new URL(path, root).href));
}
