/**
 * `deno task mutate [WORD]`: plants every bug, or those with the word in their name, and prints the test that
 * caught each, and how long that took.
 *
 * @module
 */
import { mapOnAllCores, print, stopChildrenOnSignal } from "../gate/processes.ts";
import { MutantRunner, resultRow } from "./mutant_runner.ts";
import { plantedBugs } from "./planted_bugs.ts";

/** The simulator needs minutes for some bugs, and hours to miss one with all its seeds. */
const runMsMax = 1_800_000;

async function main(text = ""): Promise<boolean> {
  const named = plantedBugs.filter(({ name }) => name === text);
  const bugs = named.length > 0 ? named : plantedBugs.filter(({ name }) => name.includes(text));
  if (bugs.length === 0) throw new Error(`No mutant matches ${text}`);
  using runner = new MutantRunner();
  const results = await mapOnAllCores(bugs, async (bug) => {
    const result = await runner.plant(bug, AbortSignal.timeout(runMsMax));
    print(resultRow(result));
    return result;
  });
  const caughtCount = results.filter(({ outcome }) => outcome === "caught").length;
  print(`${caughtCount} of ${bugs.length} planted bugs were caught`);
  return caughtCount === bugs.length;
}

stopChildrenOnSignal();
Deno.exit(await main(Deno.args[0]) ? 0 : 1);
