/**
 * Finds the test files that use a fixture.
 *
 * @module
 */
import { testFiles } from "./together.ts";

const root = new URL("../../", import.meta.url);
const importForm = /^(?:import|export|\}) (?!type )(?:.* )?from "(\..+\.ts)";$/gm;

/** These define the names that callers search for, or do the searching. */
const definitions = /^tests\/(support\/share|gate\/(suites|durations)|sweep\/tracks)\.ts$/;

/** Returns the test files in which a pattern occurs, or in a fixture that they import, directly or not. */
export function testFilesUsing(pattern: RegExp): string[] {
  const found = new Set<string>();
  const importers = new Map<string, string[]>();
  const paths = testFiles("tests");
  const urls = new Set(paths.map((path) => new URL(path, root).href));
  // A loop over a set also visits the members that it adds.
  for (const url of urls) {
    const text = Deno.readTextFileSync(new URL(url));
    if (pattern.test(text) && !definitions.test(url.slice(root.href.length))) found.add(url);
    for (const [, path] of text.matchAll(importForm)) {
      const { href } = new URL(path, url);
      if (!href.startsWith(`${root}tests/`)) continue;
      urls.add(href);
      importers.set(href, [...importers.get(href) ?? [], url]);
    }
  }
  for (const url of found) importers.get(url)?.forEach((importer) => found.add(importer));
  return paths.filter((path) => found.has(new URL(path, root).href));
}
