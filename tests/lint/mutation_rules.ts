/**
 * Keeps the knowledge of mutation kinds in a few files. All others ask `mutation_traits.ts`, where a new mutation
 * cannot fall into an `else` branch unnoticed.
 *
 * @module
 */
import { lineAt, sourcePaths, type Tree } from "./tree.ts";

const tablePath = "sharding/shard/commands/mutation_traits.ts";

/** The files that may branch on a mutation's kind, at most eight. Add a column to the table instead of a file here. */
export const branchingPaths: readonly string[] = [
  tablePath,
  // Codecs and evaluation.
  "sharding/shard/commands/mutation.ts",
  "sharding/shard/commands/edit.ts",
  "sharding/shard/commands/transaction.ts",
  "sharding/shard/legacy/arithmetic.ts",
  // Batch operations as commands, and the cost of a JSON Patch.
  "sharding/shard/writes/batch.ts",
  "sharding/shard/writes/batch_weights.ts",
  // The HTTP parser.
  "server/api/routes/keys/mutations.ts",
];

const serverPath = /^(server|sharding|storage|consensus)\//;
/** The CLI and the dashboard are HTTP clients. The listed shard layers cannot import mutations, and have other `op`s. */
const exemptPath = /^server\/(cli|api\/dashboard)\/|^sharding\/shard\/(model|patches|conflicts)\//;

const tableText = Deno.readTextFileSync(new URL(`../../${tablePath}`, import.meta.url));
const rowsText = tableText.match(/^const mutationTraits\b[^]*?^\};/m)?.[0] ?? "";
const mutationOps = rowsText.match(/(?<=^ {2})\w+(?=: )/gm) ?? [];
const opLiteral = `"(?:${mutationOps.join("|")})"`;
const opName = String.raw`(?:[\w.?\[\]]*\.)?op\b`;
const branches = new RegExp(
  [
    String.raw`\bop\s*[!=]==\s*${opLiteral}`,
    String.raw`${opLiteral}\s*[!=]==\s*${opName}`,
    String.raw`\bswitch \(${opName}\)(?=[^]*?\bcase ${opLiteral}:)`,
    String.raw`"(?:operand|patch|digits|bounds|windowMicros|isReturned)" in \w`,
    String.raw`\bisEdit\b`,
  ].join("|"),
  "g",
);
/** Other objects have these fields too, so they count only in a file that handles mutations. */
const likelyBranches = new RegExp(
  [
    String.raw`"(?:value|field|action|ttlMicros|usesDoubles|isUnderived)" in \w`,
    String.raw`\.(?:includes|has)\(${opName}\)`,
    String.raw`\bop\.(?:startsWith|endsWith)\(`,
    String.raw`\bop in \w`,
  ].join("|"),
  "g",
);
const handlesMutations = /\b(?:mutations?|Mutation|BatchOperation)\b/;
const commentOrExport = /\/\*[^]*?\*\/|(?<=^|\s)\/\/.*|^export (?:type )?\{[^}]*\}/gm;

/** Returns the branches on a mutation's kind outside the allowed files, and the allowed files that have none. */
export function strayMutationBranches(tree: Tree, allowed = branchingPaths): string[] {
  const found = allowed
    .filter((path) => branchesIn(path, tree).length === 0)
    .map((path) => `${path}: is listed in branchingPaths, but has no branch on a mutation's kind`);
  for (const path of sourcePaths(tree)) {
    if (!serverPath.test(path) || exemptPath.test(path) || allowed.includes(path)) continue;
    found.push(...branchesIn(path, tree));
  }
  return found;
}

function branchesIn(path: string, tree: Tree): string[] {
  const text = (tree.get(path) ?? "").replace(commentOrExport, (all) => all.replace(/[^\n]+/g, ""));
  const patterns = handlesMutations.test(text) ? [branches, likelyBranches] : [branches];
  return patterns.flatMap((pattern) => [...text.matchAll(pattern)]).map(({ index }) =>
    `${path}:${lineAt(text, index)}: branches on a mutation's kind; use traitsOf()`
  );
}
