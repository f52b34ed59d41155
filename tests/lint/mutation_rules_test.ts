import { deepEqual, equal, ok } from "node:assert/strict";
import { branchingPaths, strayMutationBranches } from "./mutation_rules.ts";

const path = "server/requests/access/example.ts";
const countIn = (source: string, at = path): number =>
  strayMutationBranches(new Map([[at, source]]), []).length;

Deno.test("strayMutationBranches() finds each way to test a mutation's kind", () => {
  for (
    const source of [
      'if (one.op === "delete") run();',
      'list.filter(({ op }) => op !== "kv_sum");',
      'const isSet = "set" === list[0]?.op;',
      'switch (one.op) {\n  case "touch":\n}',
      'list.some((one) => "operand" in one);',
      'if ("value" in mutation) run();',
      "mutations.every(({ op }) => basicOps.includes(op));",
      "list.some(isEdit);",
    ]
  ) equal(countIn(source), 1, source);
});

Deno.test("strayMutationBranches() ignores other operations, comments and clients", () => {
  for (
    const source of [
      'if (operation.op === "get" || request.op === "renew") run();',
      'const mutation = { op: "delete", key };',
      'if ("value" in total) run();',
      '// one.op === "set"\n/** "operand" in one */',
      'export { isEdit } from "./edit.ts";',
    ]
  ) equal(countIn(source), 0, source);
  equal(countIn('if (one.op === "set") run();', "server/cli/import/example.ts"), 0);
});

Deno.test("strayMutationBranches() allows the listed files, and reports a stale entry", () => {
  deepEqual(strayMutationBranches(new Map([[path, 'one.op === "set"']]), [path]), []);
  equal(strayMutationBranches(new Map([[path, ""]]), [path]).length, 1);
});

Deno.test("at most eight files may branch on a mutation's kind", () => {
  ok(branchingPaths.length <= 8);
});
