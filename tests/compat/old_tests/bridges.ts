/**
 * Connects a release's tests to the current source without editing them.
 *
 * An import map redirects their imports to generated modules, called bridges:
 *
 * - A fixture that imports the server's internals must change with them, so its current version is used. Names that
 *   the current version lacks still come from the old one. All other fixtures are those of the release.
 * - An internal name that has moved to another file is imported from there.
 * - An internal name that no longer exists throws when it is called, so the other tests of the file still run.
 * - A public entry point is never redirected.
 *
 * @module
 */
import { dirname, join } from "node:path";
import project from "../../../deno.json" with { type: "json" };

/** Source text by path. `tests/` holds the tests of the release. */
export type Sources = ReadonlyMap<string, string>;

/** The folder of the current tests. It has the depth of `tests/`, so their relative imports work. */
export const currentTests = "current_tests";

const publicPaths: readonly string[] = Object.values(project.exports).map((path) => join(path));

/** Returns the code of each bridge by the path that it replaces. Bridges are one folder below the root. */
export function bridgesOf(sources: Sources): Map<string, string> {
  const exported = new Map([...sources.keys()].map((path) => [path, exportsOf(sources, path)]));
  const imported = [...sources.keys()].filter((path) => path.startsWith("tests/"))
    .flatMap((path) => importsOf(sources, path));
  const bridges = new Map<string, string>();
  for (const [path, imports] of Map.groupBy(imported, ({ path }) => path)) {
    const isFixture = path.startsWith("tests/");
    const current = path.replace(/^tests\b/, currentTests);
    if (publicPaths.includes(path)) continue;
    if (isFixture && !(sources.has(current) && usesInternals(sources, path))) continue;
    const missing = [...new Set(imports.flatMap(({ names }) => names))]
      .filter((name) => !exported.get(current)?.has(name));
    if (!isFixture && sources.has(path) && missing.length === 0) continue;
    const lines = missing.map((name) => {
      const candidates = [...exported.keys()].filter((other) => exported.get(other)?.has(name));
      const origin = isFixture ? path : nearest(path, candidates);
      return origin === undefined
        ? `export function ${name}() { throw new Error("${path} no longer exports ${name}"); }`
        : `export { ${name} } from "../${origin}";`;
    });
    if (sources.has(current)) lines.unshift(`export * from "../${current}";`);
    bridges.set(path, lines.join("\n"));
  }
  return bridges;
}

function usesInternals(sources: Sources, fixture: string): boolean {
  return importsOf(sources, fixture).some(({ path }) => !/^(tests|client)\//.test(path));
}

/** Returns the candidate in the closest folder above a path, within its top-level folder. */
function nearest(path: string, candidates: readonly string[]): string | undefined {
  const folder = dirname(path);
  if (folder === ".") return undefined;
  return candidates.find((other) => other.startsWith(`${folder}/`)) ?? nearest(folder, candidates);
}

function importsOf(sources: Sources, importer: string): { path: string; names: string[] }[] {
  const found = sources.get(importer)?.matchAll(/^(?:im|ex)port \{([^}]*)\} from "(\.[^"]+)"/gm);
  return [...found ?? []].map(([, list, path]) => ({
    path: join(dirname(importer), path),
    names: bindingsOf(list).map(([name]) => name),
  }));
}

function exportsOf(sources: Sources, path: string): Set<string> {
  const all = (pattern: RegExp): string[] =>
    [...sources.get(path)?.matchAll(pattern) ?? []].map(([, text]) => text);
  return new Set([
    ...all(/^export (?:async |abstract )?(?:function\*?|const|let|class|enum|\* as) (\w+)/gm),
    ...all(/^export (?:const )?\{([^}]*)\}/gm).flatMap(bindingsOf)
      .map(([name, alias = name]) => alias),
    ...all(/^export \* from "(.+)"/gm)
      .flatMap((other) => [...exportsOf(sources, join(dirname(path), other))]),
  ]);
}

/** Splits `a, b as c, type D` into the name and the alias of each value. */
function bindingsOf(list: string): string[][] {
  return list.split(",").map((item) => item.trim())
    .filter((item) => item !== "" && !item.startsWith("type ")).map((item) => item.split(" as "));
}
