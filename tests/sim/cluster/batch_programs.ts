/**
 * A program whose concurrent calls the real client sends as batches, while a transaction locks some of their keys.
 *
 * Each call on a key adds another power of four to it, so the digits of a sum tell how often each was applied.
 *
 * @module
 */
import { drawOne, drawSize } from "../configuration/configuration.ts";
import { failedOutcome } from "./client_process.ts";
import type { ClusterStage } from "./cluster_clients.ts";
import { callOptions, runProgram, type Step } from "./program.ts";

/** The sum after a call, or what its failure says about it. */
type Outcome = number | ReturnType<typeof failedOutcome>;

/** Keeps the sums far below 2^53. */
const callsPerKeyMax = 8;

/** Runs the program until the stage is over. */
export function runBatchProgram(stage: ClusterStage): Promise<void> {
  return runProgram(stage, "batches", runRound);
}

async function runRound({ stage, db, number }: Step): Promise<void> {
  const { random, kind, notes } = stage;
  const prefix = `batch/${number}/`;
  const keys = Array.from({ length: 1 + random.below(4) }, (_, at) => prefix + at);
  const options = { timeout: drawOne(random, ["300ms", "3s"] as const) };
  const failed = (error: unknown): Outcome => failedOutcome(stage, error);
  const wasFull = hasFullDisk(stage);
  const locking = random.below(2) === 0 &&
    db.atomic().add(`${prefix}home`, 0).add(drawOne(random, keys), 0).commit(options).catch(failed);
  const outcomes = await Promise.all(keys.map((key) => {
    const length = drawSize(random, 1, Math.min(kind.batchSizeMax, callsPerKeyMax));
    return Promise.all(
      Array.from({ length }, (_, at) => db.add(key, 4 ** at, options).catch(failed)),
    );
  }));
  // A retry may apply a call that a full disk has refused after the later ones.
  const isOrdered = !wasFull && !hasFullDisk(stage);
  await locking;
  for (const [at, key] of keys.entries()) {
    const total = await db.get<number>(key, callOptions) ?? 0;
    if (outcomes[at].every((outcome, call) => agrees(outcome, { call, total, isOrdered }))) {
      continue;
    }
    notes.wrongs.push(`A batch leaves ${total} in ${key}, after the results ${outcomes[at]}`);
  }
}

function agrees(
  outcome: Outcome,
  { call, total, isOrdered }: { call: number; total: number; isOrdered: boolean },
): boolean {
  const appliedCount = Math.floor(total / 4 ** call) % 4;
  if (outcome === "refused") return appliedCount === 0;
  if (outcome === "unknown") return appliedCount <= 1;
  // It has seen every earlier call that was ever applied, and no later one.
  return appliedCount === 1 && (!isOrdered || outcome === total % 4 ** (call + 1));
}

function hasFullDisk({ members }: ClusterStage): boolean {
  return members().some(({ disk }) => disk !== undefined && disk.capacityBytes < Infinity);
}
