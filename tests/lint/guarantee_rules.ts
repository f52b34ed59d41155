/**
 * Keeps the documented guarantees and the tests that cite them in agreement.
 *
 * @module
 */
import { codePaths, lineAt, type Tree } from "./tree.ts";

const page = "docs/guarantees.md";

/**
 * Finds guarantees that are defined twice or that no test cites, and citations of unknown IDs.
 *
 * A citation is a comment on its own line in a test file, such as `// Guarantee: DUR-1, CON-2`.
 */
export function unmatchedGuarantees(tree: Tree): string[] {
  const found: string[] = [];
  const defined = new Set<string>();
  for (const [, id] of (tree.get(page) ?? "").matchAll(/^- \*\*([A-Z]+-\d+)\*\*/gm)) {
    if (defined.has(id)) found.push(`${page}: ${id} is defined twice`);
    defined.add(id);
  }
  const uncited = new Set(defined);
  for (const path of codePaths(tree)) {
    const text = tree.get(path) ?? "";
    for (const match of text.matchAll(/^ *\/\/ Guarantee: (.*)$/gm)) {
      for (const id of match[1].split(/, */)) {
        if (path.endsWith("_test.ts")) uncited.delete(id);
        if (!defined.has(id)) found.push(`${path}:${lineAt(text, match.index)}: unknown ID ${id}`);
      }
    }
  }
  return [...found, ...[...uncited].map((id) => `${page}: no test cites ${id}`)];
}
