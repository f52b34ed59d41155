import { deepEqual } from "node:assert/strict";
import { unmatchedGuarantees, unprovenGuarantees } from "./guarantee_rules.ts";

function check(ids: string[], code: string, path: string = "tests/a_test.ts"): string[] {
  const page = ids.map((id) => `- **${id}** Something holds.\n`).join("");
  return unmatchedGuarantees(new Map([["docs/reference/guarantees.md", page], [path, code]]));
}

Deno.test("unmatchedGuarantees() accepts several IDs in an indented citation", () => {
  deepEqual(check(["DUR-1", "CON-12"], "{\n  // Guarantee: DUR-1, CON-12\n}"), []);
});

Deno.test("unmatchedGuarantees() counts only exact citations in test files", () => {
  const uncited = ["docs/reference/guarantees.md: no test cites DUR-1"];
  deepEqual(check(["DUR-1", "DUR-10"], "// Guarantee: DUR-10"), uncited);
  deepEqual(check(["DUR-1"], 'const text = "// Guarantee: DUR-1";'), uncited);
  deepEqual(check(["DUR-1"], "// Guarantee: DUR-1", "storage/engine.ts"), uncited);
});

Deno.test("unmatchedGuarantees() finds unknown, malformed and duplicate IDs", () => {
  deepEqual(check(["DUR-1", "DUR-1"], "\n// Guarantee: DUR-1, DUR-2, dur3"), [
    "docs/reference/guarantees.md: DUR-1 is defined twice",
    "tests/a_test.ts:2: unknown ID DUR-2",
    "tests/a_test.ts:2: unknown ID dur3",
  ]);
});

Deno.test("unprovenGuarantees() counts the citations above and within the tests that passed", () => {
  const code = [
    "// Guarantee: A-1, A-2",
    'Deno.test("above", run);',
    'Deno.test("within", {',
    "  ignore: false,",
    "}, () => {",
    "",
    "  // Guarantee: A-3",
    "});",
    "// Guarantee: A-4",
    'Deno.test("ignored", { ignore: true }, run);',
    "function unused() {",
    "  // Guarantee: A-5",
    "}",
  ].join("\n");
  const page = [1, 2, 3, 4, 5].map((number) => `- **A-${number}** Holds.`).join("\n");
  const path = "tests/a_test.ts";
  const unproven = (...lines: number[]) =>
    unprovenGuarantees(
      new Map([["docs/reference/guarantees.md", page], [path, code]]),
      lines.map((line) => ({ path, line })),
    );
  deepEqual(unproven(), ["A-1", "A-2", "A-3", "A-4", "A-5"]);
  deepEqual(unproven(2), ["A-3", "A-4", "A-5"]);
  deepEqual(unproven(3), ["A-1", "A-2", "A-4", "A-5"]);
  deepEqual(unproven(2, 3, 10), ["A-5"]);
});
