/**
 * `deno task sweep --minutes N`: runs what the gate leaves out, continuing where the last sweep ended.
 *
 * @module
 */
import { Command } from "commander";
import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { dirname } from "node:path";
import { wholeNumber } from "../../server/cli/support/verb_options.ts";
import { print, stopChildrenOnSignal } from "../gate/processes.ts";
import type { RotationState } from "./rotation.ts";
import { sweep } from "./sweep.ts";
import { sweepTracks } from "./tracks.ts";

const program: Command = new Command("deno task sweep")
  .argument("[text...]", "only the tracks and jobs whose names contain one of these")
  .requiredOption("--minutes <n>", "duration", wholeNumber(1, 10_000))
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
  const { minutes, jobs, state: path } = program.parse(Deno.args, { from: "user" }).opts();
  const texts = program.args.length > 0 ? program.args : [""];
  const tracks = sweepTracks().map((track) => ({
    ...track,
    jobs: track.jobs.filter(({ name }) =>
      texts.some((text) => `${track.name}: ${name}`.includes(text))
    ),
  })).filter(({ jobs }) => jobs.length > 0);
  if (tracks.length === 0) program.error(`No job matches ${texts.join(", ")}`);
  const state = readState(path);
  Deno.mkdirSync(dirname(path), { recursive: true });
  const save = (): void => {
    Deno.writeTextFileSync(`${path}.new`, JSON.stringify(state));
    Deno.renameSync(`${path}.new`, path);
  };
  return await sweep(tracks, { minutes, coreCount: jobs, state, save, print });
}

stopChildrenOnSignal();
Deno.exit(await main() ? 0 : 1);
