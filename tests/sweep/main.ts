/**
 * `deno task sweep --minutes N`: runs fresh seeds, and the next of the tests that the gate leaves out.
 * `deno task sweep --release` runs the slow tests and the trials, each once.
 *
 * @module
 */
import { Command } from "commander";
import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { dirname } from "node:path";
import { wholeNumber } from "../../server/cli/support/verb_options.ts";
import { print, stopChildrenOnSignal } from "../gate/processes.ts";
import { simulators } from "../sim/simulators.ts";
import { runRelease } from "./release.ts";
import type { RotationState } from "./rotation.ts";
import { sweep } from "./sweep.ts";
import { sweepPlan } from "./tracks.ts";

const program: Command = new Command("deno task sweep")
  .argument("[text...]", "only the simulators, tracks and jobs whose names contain one of these")
  .option("--release", "run each slow test and trial once, however long it takes")
  .option("--minutes <n>", "duration", wholeNumber(1, 10_000))
  .option("--jobs <n>", "jobs that run at once", wholeNumber(1), availableParallelism())
  .option("--state <file>", "progress of the rotation", ".tmp/sweep.json");

/** A new rotation starts at a random point, so that sweeps on fresh clones also differ. */
function readState(path: string): RotationState {
  try {
    const state = JSON.parse(Deno.readTextFileSync(path));
    if (Number.isInteger(state.seed) && Number.isInteger(state.turn) && state.jobs) return state;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) {
      return { seed: randomInt(2, 1e6), turn: 0, jobs: {} };
    }
  }
  program.error(`Cannot read ${path} as the state of a sweep. Remove it, or use another --state.`);
}

async function main(): Promise<boolean> {
  const { release, minutes, jobs: coreCount, state: path } = program
    .parse(Deno.args, { from: "user" }).opts();
  if (!release === !minutes) program.error("Give either --minutes or --release");
  const texts = program.args.length > 0 ? program.args : [""];
  const isSelected = (name: string): boolean => texts.some((text) => name.includes(text));
  const noMatch = `No job matches ${texts.join(", ")}`;
  const plan = sweepPlan();
  if (release) {
    const jobs = plan.release.filter(({ name }) => isSelected(name));
    if (jobs.length === 0) program.error(noMatch);
    return await runRelease(jobs, { coreCount, print });
  }
  const tracks = plan.tracks.map((track) => ({
    ...track,
    jobs: track.jobs.filter(({ name }) => isSelected(`${track.name}: ${name}`)),
  })).filter(({ jobs }) => jobs.length > 0);
  const selected = simulators.filter(({ name }) => isSelected(`seeds: ${name}`));
  if (tracks.length + selected.length === 0) program.error(`${noMatch}. Trials need --release.`);
  const state = readState(path);
  Deno.mkdirSync(dirname(path), { recursive: true });
  const save = (): void => {
    Deno.writeTextFileSync(`${path}.new`, JSON.stringify(state));
    Deno.renameSync(`${path}.new`, path);
  };
  return await sweep(tracks, { minutes, coreCount, simulators: selected, state, save, print });
}

stopChildrenOnSignal();
Deno.exit(await main() ? 0 : 1);
