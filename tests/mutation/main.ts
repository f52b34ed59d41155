/**
 * `deno task mutate [TEXT...]`: plants every bug, or those with one of the texts in their name, and prints the test
 * case that caught each.
 *
 * @module
 */
import { Command, Option } from "commander";
import { availableParallelism } from "node:os";
import { wholeNumber } from "../../server/cli/support/verb_options.ts";
import { mapOnAllCores, print, stopChildrenOnSignal } from "../gate/processes.ts";
import { tiers } from "../support/run_settings.ts";
import { readKills, recordKill } from "./kills.ts";
import { MutantRunner, type PlantedBug, resultRow } from "./mutant_runner.ts";
import { plantedBugs } from "./planted_bugs.ts";

const program: Command = new Command("deno task mutate")
  .argument("[text...]", "only the mutants whose names contain one of these")
  .option("--minutes <n>", "time limit of the search for each mutant", wholeNumber(1, 10_000), 10)
  .option("--jobs <n>", "mutants that run at once", wholeNumber(1), availableParallelism())
  .option("--record", "save the case that catches each mutant")
  .addOption(
    new Option("--tier <name>", "try only this tier's cases, and no recorded one")
      .choices(tiers),
  );

function bugsMatching(text: string): PlantedBug[] {
  const named = plantedBugs.filter(({ name }) => name === text);
  const bugs = named.length > 0 ? named : plantedBugs.filter(({ name }) => name.includes(text));
  if (bugs.length === 0) program.error(`No mutant matches ${text}`);
  return bugs;
}

async function main(): Promise<boolean> {
  const { minutes, jobs, record, tier } = program.parse(Deno.args, { from: "user" }).opts();
  const texts = program.args.length > 0 ? program.args : [""];
  const bugs = [...new Set(texts.flatMap(bugsMatching))];
  const kills = readKills();
  using runner = new MutantRunner();
  const results = await mapOnAllCores(bugs, async (bug) => {
    const recorded = tier === undefined ? kills.get(bug.name) : undefined;
    const result = await runner.plant(bug, { recorded, tier, timeoutMs: minutes * 60_000 });
    print(resultRow(result));
    if (record && result.outcome === "caught" && result.kill) recordKill(bug.name, result.kill);
    return result;
  }, { coreCount: jobs });
  const uncaught = results.filter(({ outcome }) => outcome !== "caught");
  print(`\n${bugs.length - uncaught.length} of ${bugs.length} planted bugs were caught`);
  for (const result of uncaught) print(resultRow(result));
  return uncaught.length === 0;
}

stopChildrenOnSignal();
Deno.exit(await main() ? 0 : 1);
