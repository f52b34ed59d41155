/**
 * Runs test cases against the alert rules.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { rulesFile } from "../docs/problem_reference.ts";

/** Fails unless `promtool test rules` passes the cases, which are in its own format. */
export async function testRules(tests: readonly object[]): Promise<void> {
  const path = Deno.makeTempFileSync({ suffix: ".yaml" });
  try {
    Deno.writeTextFileSync(path, JSON.stringify({ rule_files: [fileURLToPath(rulesFile)], tests }));
    const { code, stdout, stderr } = await new Deno.Command("promtool", {
      args: ["test", "rules", path],
    }).output();
    equal(code, 0, new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr));
  } finally {
    Deno.removeSync(path);
  }
}
