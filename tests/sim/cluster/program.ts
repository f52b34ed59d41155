/**
 * Runs a simulated program that makes one call of the real client after another.
 *
 * @module
 */
import type { Call, Client, Reading } from "../../../client/types.ts";
import { drawOne } from "../configuration/configuration.ts";
import { ClientProcess, failedOutcome } from "./client_process.ts";
import { type ClusterStage, sleepToBeat } from "./cluster_clients.ts";
import { forkStage } from "./workload_tools.ts";

/** The arguments of one step of a program. */
export interface Step {
  /** Has the program's own random numbers. */
  readonly stage: ClusterStage;
  readonly db: Client;
  /** Counts from 1. */
  readonly number: number;
}

/** A call ends well within the time that clients have to finish. */
export const callOptions: Call = { timeout: "3s" };

/** Repeats a step until the stage is over. A failed call ends its step, and fails the run unless a fault explains it. */
export async function runProgram(
  shared: ClusterStage,
  name: string,
  step: (step: Step) => Promise<unknown>,
): Promise<void> {
  const stage = forkStage(shared, `program ${name}`);
  const process = new ClientProcess(stage, { lossRate: drawOne(stage.random, [0, 0, 0.2]) });
  for (let number = 1; !stage.isOver; number++) {
    await process.run((db) => step({ stage, db, number })).catch((error) =>
      failedOutcome(stage, error)
    );
    await sleepToBeat(stage);
  }
  process.kill();
}

/** Draws the options of a linearizable, bounded or eventual read. */
export function drawReadOptions({ random }: ClusterStage): Reading {
  return { ...callOptions, maxStaleness: drawOne(random, [undefined, "300ms", "any"] as const) };
}
