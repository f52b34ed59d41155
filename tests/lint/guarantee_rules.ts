/**
 * Keeps the documented guarantees and the tests that cite them in agreement.
 *
 * @module
 */
import { codePaths, lineAt, type Tree } from "./tree.ts";

const page = "docs/reference/guarantees.md";
const definition = /^- \*\*([A-Z]+-\d+)\*\*/gm;
const citation = /^ *\/\/ Guarantee: (.*)$/gm;

/**
 * Finds guarantees that are defined twice or that no test cites, and citations of unknown IDs.
 *
 * A citation is a comment on its own line in a test file, such as `// Guarantee: DUR-1, CON-2`.
 */
export function unmatchedGuarantees(tree: Tree): string[] {
  const found: string[] = [];
  const defined = new Set<string>();
  for (const [, id] of (tree.get(page) ?? "").matchAll(definition)) {
    if (defined.has(id)) found.push(`${page}: ${id} is defined twice`);
    defined.add(id);
  }
  const uncited = new Set(defined);
  for (const path of codePaths(tree)) {
    const text = tree.get(path) ?? "";
    for (const match of text.matchAll(citation)) {
      for (const id of match[1].split(/, */)) {
        if (path.endsWith("_test.ts")) uncited.delete(id);
        if (!defined.has(id)) found.push(`${path}:${lineAt(text, match.index)}: unknown ID ${id}`);
      }
    }
  }
  return [...found, ...[...uncited].map((id) => `${page}: no test cites ${id}`)];
}

/**
 * Returns the guarantees that none of the passed tests cites. A citation counts for a test if it is among the
 * comments directly above its `Deno.test`, or within that call.
 */
export function unprovenGuarantees(
  tree: Tree,
  passed: readonly { readonly path: string; readonly line: number }[],
): string[] {
  const unproven = new Set((tree.get(page) ?? "").matchAll(definition).map(([, id]) => id));
  for (const [path, tests] of Map.groupBy(passed, ({ path }) => path)) {
    const lines = (tree.get(path) ?? "").split("\n");
    for (const { line } of tests) {
      for (const [, ids] of statementAt(lines, line - 1).matchAll(citation)) {
        for (const id of ids.split(/, */)) unproven.delete(id);
      }
    }
  }
  return [...unproven];
}

/** Returns the formatted statement that starts in a line, with the comments above it. */
function statementAt(lines: readonly string[], index: number): string {
  const depth = lines[index]?.search(/\S/) ?? 0;
  const isInside = (line: string) =>
    line === "" || line.search(/\S/) > depth || /^ *[)}].*[^;]$/.test(line);
  let [start, end] = [index, index + 1];
  while (start > 0 && /^ *\/\//.test(lines[start - 1])) start--;
  if (!lines[index]?.endsWith(";")) {
    while (end < lines.length && isInside(lines[end])) end++;
  }
  return lines.slice(start, end).join("\n");
}
