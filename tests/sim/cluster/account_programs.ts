/**
 * A program that uses the registers, the set, the counter and the accounts of `cluster_clients.ts` through the real
 * client. Its results join the same histories, so its retries must be linearizable and apply at most once.
 *
 * @module
 */
import type { Client, Entry } from "../../../client/mod.ts";
import type { RegisterEvent } from "../../cluster/chaos_clients.ts";
import { drawOne, drawSize } from "../configuration/configuration.ts";
import { failedOutcome } from "./client_process.ts";
import {
  accountKeys,
  type ClusterStage,
  counterKey,
  drawRegister,
  setPrefix,
} from "./cluster_clients.ts";
import { callOptions, drawReadOptions, runProgram, type Step } from "./program.ts";

type Outcome = RegisterEvent["outcome"];

const clientId = 8_100;
const sessionKey = `own/${clientId}`;
const textOptions = { ...callOptions, contentType: "text/plain" } as const;

/** Runs the program until the stage is over. */
export function runAccountProgram(stage: ClusterStage): Promise<void> {
  const steps = [useRegister, useRegister, addToSet, addToCounter, transfer, readOwnWrite];
  return runProgram(stage, "accounts", (step) => drawOne(step.stage.random, steps)(step));
}

async function useRegister({ stage, db, number }: Step): Promise<void> {
  const { random, scheduler, notes } = stage;
  const [key, value] = [drawRegister(stage), `${clientId}.${number}`];
  const write = async (
    operation: RegisterEvent["operation"],
    call: Promise<unknown>,
  ): Promise<void> => {
    const startMs = scheduler.nowMs;
    const outcome = await outcomeOf(stage, call);
    const endMs = outcome === "unknown" ? Infinity : scheduler.nowMs;
    notes.registers.push({ client: clientId, key, operation, outcome, startMs, endMs });
  };
  const choice = random.below(6);
  if (choice === 0) return await write({ kind: "delete" }, db.delete(key, callOptions));
  if (choice < 3) return await write({ kind: "write", value }, db.set(key, value, textOptions));
  const found = await readRegister(stage, db, key);
  if (found === undefined || choice === 3) return;
  await write(
    { kind: "cas", from: found.value, to: value },
    db.set(key, value, { ...textOptions, ifVersion: found.version }),
  );
}

async function readRegister(
  { scheduler, notes }: ClusterStage,
  db: Client,
  key: string,
): Promise<Entry<string> | undefined> {
  const startMs = scheduler.nowMs;
  const found = await db.getEntry<string>(key, callOptions);
  const operation = { kind: "read", value: found?.value } as const;
  const endMs = scheduler.nowMs;
  notes.registers.push({ client: clientId, key, operation, outcome: "done", startMs, endMs });
  return found;
}

async function addToSet({ stage, db, number }: Step): Promise<void> {
  const key = `${setPrefix}${clientId}.${number}`;
  const value = "x".repeat(drawSize(stage.random, 0, stage.kind.valueSizeBytesMax));
  const outcome = await outcomeOf(stage, db.set(key, value, textOptions));
  if (outcome === "done") stage.notes.added.add(key);
  if (outcome === "unknown") stage.notes.perhapsAdded.add(key);
}

async function addToCounter({ stage, db }: Step): Promise<void> {
  const outcome = await outcomeOf(stage, db.add(counterKey, 1, callOptions));
  if (outcome === "done") stage.notes.counted++;
  if (outcome === "unknown") stage.notes.perhapsCounted++;
}

/** Even a run of the callback that cannot commit must see balanced accounts. */
function transfer({ stage: { random, notes }, db }: Step): Promise<void> {
  return db.transaction(async (tx) => {
    const [from = 0, to = 0] = await Promise.all(accountKeys.map((key) => tx.get<number>(key)));
    notes.sumReadCount++;
    if (from + to !== 0) notes.wrongs.push(`A transaction reads the balances ${from} and ${to}`);
    const amount = random.below(11) - 5;
    tx.set(accountKeys[0], from - amount).add(accountKeys[1], amount);
  }, callOptions);
}

async function readOwnWrite({ stage, db, number }: Step): Promise<void> {
  // An earlier write with an unknown outcome may still apply, and must not lower the value.
  await db.max(sessionKey, number, callOptions);
  const found = await db.get<number>(sessionKey, drawReadOptions(stage));
  stage.notes.sessionReadCount++;
  if (found !== number) stage.notes.wrongs.push(`A session reads ${found} after writing ${number}`);
}

function outcomeOf(stage: ClusterStage, call: Promise<unknown>): Promise<Outcome> {
  return call.then(() => "done", (error) => failedOutcome(stage, error));
}
