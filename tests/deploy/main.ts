/**
 * `deno task trial [NAME...] [-- STEP...]`: tries what an operator touches against the real programs, one file after
 * the other. Only the Kubernetes trial has steps to select.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { locked } from "../support/lockfile.ts";
import { canRunApart, runApart } from "../support/programs.ts";
import { runInKubernetes, whyKubernetesCannotStart } from "./kubernetes/cluster.ts";
import { cachePreviousRelease } from "./previous_release.ts";

const folder = fileURLToPath(new URL("./", import.meta.url));
/** These fetch packages of npm. All others run in a network of their own. */
const fetching = ["package", "manifests"];

async function runHere(args: string[]): Promise<number> {
  return (await new Deno.Command(Deno.execPath(), { args }).spawn().status).code;
}

function runnerOf(name: string): (args: string[]) => Promise<number> {
  if (name === "kubernetes") return (args) => runInKubernetes([Deno.execPath(), ...args]);
  return fetching.includes(name) ? runHere : runApart;
}

async function outcomeOf(name: string, steps: readonly string[]): Promise<string> {
  const path = `${folder}${name}_trial.ts`;
  const run = runnerOf(name);
  const reason = name === "kubernetes" ? await whyKubernetesCannotStart() : undefined;
  if (reason !== undefined) return `ignored (${reason})`;
  if (run === runApart && !await canRunApart()) {
    return "left out: namespaces take root, and iproute2";
  }
  if (name === "docker" || name === "kubernetes") await cachePreviousRelease();
  const code = await runHere(["cache", ...locked, path]) ||
    await run(["test", ...locked, "-A", "--no-check", path, "--", ...steps]);
  return code === 0 ? "ok" : "FAILED";
}

const all = [...Deno.readDirSync(folder)].flatMap(({ name }) =>
  /^(\w+)_trial/.exec(name)?.[1] ?? []
);
const separator = [...Deno.args, "--"].indexOf("--");
const [names, steps] = [Deno.args.slice(0, separator), Deno.args.slice(separator + 1)];
let summary = "";
for (const name of names.length > 0 ? names : all.sort()) {
  summary += `trial ${name}: ${await outcomeOf(name, steps)}\n`;
}
Deno.stdout.writeSync(new TextEncoder().encode(summary));
Deno.exit(summary.includes("FAILED") ? 1 : 0);
