/**
 * The house rules that need more than one source file, or count something.
 *
 * Each rule takes the tree or its facts and returns what is wrong, one line a finding, beginning
 * with the path. `repository_test.ts` runs them over the repository, `source_rules_test.ts` over planted
 * trees.
 *
 * @module
 */
import { isEntryPoint } from "./layers.ts";
import type { SourceFacts } from "./source_facts.ts";
import { codePaths, lineAt, sourcePaths, type Tree } from "./tree.ts";

/** Finds imports that lead back to where they came from, type imports counted. */
export function importCycles(facts: readonly SourceFacts[]): string[] {
  const targets = new Map(
    facts.map(({ path, imports }) => [path, imports.map(({ target }) => target)]),
  );
  const done = new Set<string>();
  const found: string[] = [];
  const visit = (path: string, trail: readonly string[]): void => {
    const start = trail.indexOf(path);
    if (start >= 0) {
      found.push(`${path}: a cycle: ${[...trail.slice(start), path].join(" -> ")}`);
      return;
    }
    if (done.has(path)) return;
    for (const target of targets.get(path) ?? []) visit(target, [...trail, path]);
    done.add(path);
  };
  for (const path of targets.keys()) visit(path, []);
  return found;
}

/**
 * Finds exports of a room that no other source file imports, that no door hands out and that their
 * own file does not use.
 */
export function deadExports(tree: Tree, facts: readonly SourceFacts[]): string[] {
  const sources = facts.filter(({ path }) => !path.startsWith("tests/"));
  const used = new Set<string>();
  for (const { imports } of sources) {
    for (const { target, names } of imports) {
      for (const name of names) used.add(`${target}#${name}`);
    }
  }
  const found: string[] = [];
  for (const { path, exports } of sources) {
    if (isEntryPoint(path) || used.has(`${path}#*`)) continue;
    const text = withoutComments(tree.get(path) ?? "");
    for (const { name, line } of exports) {
      if (used.has(`${path}#${name}`)) continue;
      const mentions = text.match(new RegExp(`\\b${name}\\b`, "g"))?.length ?? 0;
      if (mentions < 2) found.push(`${path}:${line}: nothing uses the export ${name}`);
    }
  }
  return found;
}

/** Finds source files that nothing imports, starts or names. */
export function deadFiles(tree: Tree, facts: readonly SourceFacts[]): string[] {
  const imported = new Set(facts.flatMap(({ imports }) => imports.map(({ target }) => target)));
  const settings = tree.get("deno.json") ?? "";
  return sourcePaths(tree).filter((path) => {
    if (imported.has(path) || isEntryPoint(path) || settings.includes(path)) return false;
    const name = path.split("/").at(-1) ?? path;
    return !sourcePaths(tree).some((other) =>
      other !== path && withoutComments(tree.get(other) ?? "").includes(name)
    );
  }).map((path) => `${path}: nothing imports it`);
}

/** Methods of the language's own collections, which answer at once whatever ours are called. */
const collectionMethods: ReadonlySet<string> = new Set(["add", "clear", "delete", "set", "?"]);

/**
 * Finds promises that a statement drops: calls of a name that every declaration in the tree
 * answers with a promise, and chains that end without a handler.
 */
export function droppedPromises(facts: readonly SourceFacts[]): string[] {
  const isPromise = new Map<string, boolean>();
  for (const { declared } of facts) {
    for (const { name, isPromise: answer } of declared) {
      isPromise.set(name, (isPromise.get(name) ?? true) && answer);
    }
  }
  return facts.flatMap(({ path, bareCalls }) =>
    bareCalls.filter(({ name }) => {
      // Tests may start a chain and look at what it left behind.
      if (name === "then" || name === "finally") return !path.startsWith("tests/");
      return isPromise.get(name) === true && !collectionMethods.has(name);
    })
      .map(({ name, line }) => `${path}:${line}: the promise of ${name}() is dropped`)
  );
}

/** Finds responses that a route builds without its exchange, which checks them against the schema. */
export function uncheckedResponses(tree: Tree): string[] {
  return sourcePaths(tree).filter((path) =>
    path.startsWith("server/api/routes/") &&
    /\b(new Response|Response\.json)\(/.test(tree.get(path) ?? "")
  ).map((path) => `${path}: respond with exchange.answerObject()`);
}

/** Directives that suppress a check. */
const suppressions: readonly { readonly pattern: RegExp; readonly what: string }[] = [
  { pattern: /@ts-(ignore|expect-error|nocheck)/g, what: "a silenced type error" },
  { pattern: /deno-lint-ignore|deno-fmt-ignore/g, what: "a silenced rule" },
  { pattern: /\bas any\b/g, what: "a type forced" },
];

/** Finds suppressed checks in source and tests. The rules' own files name them and are left out. */
export function suppressedChecks(tree: Tree): string[] {
  return codePaths(tree).filter((path) => !path.startsWith("tests/lint/")).flatMap((path) => {
    const text = tree.get(path) ?? "";
    return suppressions.flatMap(({ pattern, what }) =>
      [...text.matchAll(pattern)].map((match) =>
        `${path}:${lineAt(text, match.index)}: ${what}: ${match[0]}`
      )
    );
  });
}

/** Finds paths that exist on one machine only. */
export function machinePaths(tree: Tree): string[] {
  const pattern = /(^|[\s"'`(=:])\/(work|root|home|tmp|Users)\/[\w.-]*/g;
  return [...tree].filter(([path]) => !path.startsWith("tests/lint/")).flatMap(([path, text]) =>
    [...text.matchAll(pattern)].map((match) =>
      `${path}:${lineAt(text, match.index + 1)}: a path of one machine: ${match[0].trim()}`
    )
  );
}

/** Finds entries of the import map that no file uses. */
export function unusedPackages(tree: Tree, facts: readonly SourceFacts[]): string[] {
  const settings: unknown = JSON.parse(tree.get("server/import_map.json") ?? "{}");
  const { imports = {} } = settings as { imports?: Record<string, string> };
  const used = facts.flatMap(({ packages }) => packages);
  return Object.keys(imports).filter((name) =>
    !used.some((specifier) => specifier === name || specifier.startsWith(`${name}/`))
  ).map((name) => `server/import_map.json: nothing imports ${name}`);
}

export function withoutComments(text: string): string {
  return text.replace(/\/\*[\s\S]*?\*\//g, "").replace(/(^|\s)\/\/.*$/gm, "");
}
