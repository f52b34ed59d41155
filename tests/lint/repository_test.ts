/**
 * Lint rules that need the whole repository.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import {
  brokenLinks,
  differentCodes,
  missingFiles,
  missingTasks,
  missingVerbs,
} from "./document_rules.ts";
import { unmatchedGuarantees } from "./guarantee_rules.ts";
import { readFacts } from "./source_facts.ts";
import {
  deadExports,
  deadFiles,
  droppedPromises,
  importCycles,
  machinePaths,
  suppressedChecks,
  unusedPackages,
} from "./source_rules.ts";
import { codePaths, readTree } from "./tree.ts";

const tree = readTree(new URL("../../", import.meta.url));

/** Facts that the rules share. Read once, inside a test, because the parser runs only there. */
let cached: ReturnType<typeof readFacts>[] | undefined;
function facts(): ReturnType<typeof readFacts>[] {
  cached ??= codePaths(tree).map((path) => readFacts(path, tree.get(path) ?? ""));
  return cached;
}

/** The verbs that the command line registers. */
function verbs(): Set<string> {
  const found = new Set<string>();
  for (const [path, text] of tree) {
    if (!path.startsWith("server/cli/")) continue;
    for (const match of text.matchAll(/\.command\(\s*"([a-z]+)/g)) found.add(match[1]);
  }
  return found;
}

/** The codes in a table or a union of the server, and those in the API's document. */
function codesBuilt(): Set<string> {
  const text = tree.get("server/wire/errors.ts") ?? "";
  const table = text.split("problemKinds = {")[1]?.split("} as const")[0] ?? "";
  return new Set([...table.matchAll(/^ {2}([a-z_]+): \{/gm)].map((match) => match[1]));
}

function codesDocumented(): Set<string> {
  const text = tree.get("server/API.md") ?? "";
  const section = text.split(/^## Errors$/m)[1]?.split(/^## /m)[0] ?? "";
  return new Set([...section.matchAll(/^\| `([a-z_]+)` +\|/gm)].map((match) => match[1]));
}

/** The kinds of events that a cluster keeps, but that the API's document does not name. */
function eventKindsLeftOut(): string[] {
  const union = tree.get("sharding/cluster/member.ts")?.split("interface ClusterEvent ")[1] ?? "";
  const kinds = [...union.split("\n}")[0].matchAll(/\| "([a-z_]+)"/g)].map((match) => match[1]);
  ok(kinds.length > 10, `${kinds.length} kinds of events`);
  const text = tree.get("server/API.md")?.split("**`GET /v1/events")[1]?.split("\n\n")[0] ?? "";
  return kinds.filter((kind) => !text.includes(`\`${kind}\``))
    .map((kind) => `server/API.md: does not tell of the event ${kind}`);
}

const rules: { name: string; find: () => string[] }[] = [
  { name: "no file imports itself through others", find: () => importCycles(facts()) },
  { name: "every export is used", find: () => deadExports(tree, facts()) },
  { name: "every file is used", find: () => deadFiles(tree, facts()) },
  { name: "no promise is dropped", find: () => droppedPromises(facts()) },
  { name: "no check is suppressed", find: () => suppressedChecks(tree) },
  { name: "no path of one machine", find: () => machinePaths(tree) },
  { name: "every package is used", find: () => unusedPackages(tree, facts()) },
  { name: "links lead somewhere", find: () => brokenLinks(tree) },
  { name: "guarantees and their tests cite the same IDs", find: () => unmatchedGuarantees(tree) },
  { name: "files named in documents exist", find: () => missingFiles(tree) },
  { name: "tasks named anywhere exist", find: () => missingTasks(tree) },
  { name: "verbs named in documents exist", find: () => missingVerbs(tree, verbs()) },
  {
    name: "the API tells of every error code",
    find: () => differentCodes(codesDocumented(), codesBuilt()),
  },
  { name: "the API tells of every kind of event", find: eventKindsLeftOut },
];

for (const { name, find } of rules) {
  Deno.test(`repository: ${name}`, () => {
    const found = find();
    equal(found.length, 0, `\n${found.join("\n")}`);
  });
}

Deno.test("repository: the rules see the repository", () => {
  ok(codePaths(tree).length > 100, `${codePaths(tree).length} files of code`);
  ok(facts().some(({ exports }) => exports.length > 0), "facts hold exports");
  ok(verbs().size > 5, `${verbs().size} verbs`);
  ok(codesBuilt().size > 10, `${codesBuilt().size} codes in server/wire/errors.ts`);
});
