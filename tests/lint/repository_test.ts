/**
 * Lint rules that need the whole repository.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { brokenLinks, missingFiles, missingTasks, missingVerbs } from "./document_rules.ts";
import { unmatchedGuarantees } from "./guarantee_rules.ts";
import { strayMutationBranches } from "./mutation_rules.ts";
import { readFacts } from "./source_facts.ts";
import {
  deadExports,
  deadFiles,
  droppedPromises,
  importCycles,
  machinePaths,
  suppressedChecks,
  uncheckedResponses,
  unusedPackages,
} from "./source_rules.ts";
import { codePaths, readTree } from "./tree.ts";
import { program } from "../server/cli/loaded_program.ts";
import { unreadSettings } from "./setting_rules.ts";
import { apiSettings, startupSettings } from "../../server/config/readers.ts";

const tree = readTree(new URL("../../", import.meta.url));

/** Facts that the rules share. Read once, inside a test, because the parser runs only there. */
let cached: ReturnType<typeof readFacts>[] | undefined;
function facts(): ReturnType<typeof readFacts>[] {
  cached ??= codePaths(tree).map((path) => readFacts(path, tree.get(path) ?? ""));
  return cached;
}

/** The verbs that the command line registers. */
function verbs(): Set<string> {
  return new Set(
    program.commands.flatMap((
      command,
    ) => [command.name(), ...command.aliases()]),
  );
}

const rules: { name: string; find: () => string[] }[] = [
  { name: "no file imports itself through others", find: () => importCycles(facts()) },
  { name: "every export is used", find: () => deadExports(tree, facts()) },
  { name: "every file is used", find: () => deadFiles(tree, facts()) },
  { name: "no promise is dropped", find: () => droppedPromises(facts()) },
  { name: "no check is suppressed", find: () => suppressedChecks(tree) },
  { name: "no path of one machine", find: () => machinePaths(tree) },
  { name: "every package is used", find: () => unusedPackages(tree, facts()) },
  {
    name: "only listed files branch on a mutation's kind",
    find: () => strayMutationBranches(tree),
  },
  {
    name: "every setting is read",
    find: () => unreadSettings(tree, { apiSettings, startupSettings }),
  },
  {
    name: "no source file creates or catches an InvariantError by hand",
    find: () =>
      codePaths(tree).filter((path) =>
        !path.startsWith("tests/") && path !== "storage/env/invariant.ts" &&
        /(new|instanceof) InvariantError/.test(tree.get(path) ?? "")
      ),
  },
  { name: "routes respond through their exchange", find: () => uncheckedResponses(tree) },
  { name: "links lead somewhere", find: () => brokenLinks(tree) },
  { name: "guarantees and their tests cite the same IDs", find: () => unmatchedGuarantees(tree) },
  { name: "files named in documents exist", find: () => missingFiles(tree) },
  { name: "tasks named anywhere exist", find: () => missingTasks(tree) },
  { name: "verbs named in documents exist", find: () => missingVerbs(tree, verbs()) },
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
});
