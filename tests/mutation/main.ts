/**
 * `deno task mutate [WORD]`: plants every bug, or those with the word in their name, and prints the test that
 * caught each, and how long that took.
 *
 * @module
 */
import { plantEach, resultRow } from "./mutant_runner.ts";
import { plantedBugs } from "./planted_bugs.ts";

const encoder = new TextEncoder();

function print(text: string): void {
  Deno.stdout.writeSync(encoder.encode(`${text}\n`));
}

const bugs = plantedBugs.filter(({ name }) => name.includes(Deno.args[0] ?? ""));
let caughtCount = 0;
for await (const result of plantEach(bugs)) {
  print(resultRow(result));
  if (result.outcome === "caught") caughtCount++;
}
print(`${caughtCount} of ${bugs.length} planted bugs were caught`);
if (caughtCount < bugs.length) Deno.exit(1);
