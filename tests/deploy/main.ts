/**
 * `deno task trial [NAME...]`: tries what an operator touches against the real programs, one file after the other.
 *
 * @module
 */
import { locked } from "../support/lockfile.ts";
import { canRunApart, runApart } from "../support/programs.ts";

const folder = new URL("./", import.meta.url).pathname;
/** These fetch packages of npm. All others run in a network of their own. */
const fetching = ["package", "manifests"];

async function runHere(args: string[]): Promise<number> {
  return (await new Deno.Command(Deno.execPath(), { args }).spawn().status).code;
}

async function outcomeOf(name: string): Promise<string> {
  const path = `${folder}${name}_trial.ts`;
  const run = fetching.includes(name) ? runHere : runApart;
  if (run === runApart && !await canRunApart()) {
    return "left out: namespaces take root, and iproute2";
  }
  const code = await runHere(["cache", ...locked, path]) ||
    await run(["test", ...locked, "-A", "--no-check", path]);
  return code === 0 ? "ok" : "FAILED";
}

const all = [...Deno.readDirSync(folder)].flatMap(({ name }) =>
  /^(\w+)_trial/.exec(name)?.[1] ?? []
);
let summary = "";
for (const name of Deno.args.length > 0 ? Deno.args : all.sort()) {
  summary += `trial ${name}: ${await outcomeOf(name)}\n`;
}
Deno.stdout.writeSync(new TextEncoder().encode(summary));
Deno.exit(summary.includes("FAILED") ? 1 : 0);
