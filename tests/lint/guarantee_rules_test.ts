import { deepEqual } from "node:assert/strict";
import { unmatchedGuarantees } from "./guarantee_rules.ts";

function check(ids: string[], code: string, path: string = "tests/a_test.ts"): string[] {
  const page = ids.map((id) => `- **${id}** Something holds.\n`).join("");
  return unmatchedGuarantees(new Map([["docs/guarantees.md", page], [path, code]]));
}

Deno.test("unmatchedGuarantees() accepts several IDs in an indented citation", () => {
  deepEqual(check(["DUR-1", "CON-12"], "{\n  // Guarantee: DUR-1, CON-12\n}"), []);
});

Deno.test("unmatchedGuarantees() counts only exact citations in test files", () => {
  const uncited = ["docs/guarantees.md: no test cites DUR-1"];
  deepEqual(check(["DUR-1", "DUR-10"], "// Guarantee: DUR-10"), uncited);
  deepEqual(check(["DUR-1"], 'const text = "// Guarantee: DUR-1";'), uncited);
  deepEqual(check(["DUR-1"], "// Guarantee: DUR-1", "storage/engine.ts"), uncited);
});

Deno.test("unmatchedGuarantees() finds unknown, malformed and duplicate IDs", () => {
  deepEqual(check(["DUR-1", "DUR-1"], "\n// Guarantee: DUR-1, DUR-2, dur3"), [
    "docs/guarantees.md: DUR-1 is defined twice",
    "tests/a_test.ts:2: unknown ID DUR-2",
    "tests/a_test.ts:2: unknown ID dur3",
  ]);
});
