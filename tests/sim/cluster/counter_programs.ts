/**
 * A program that ranks, filters, totals, indexes and guards the accounts of `cluster_clients.ts` by the path `.`,
 * through the real client. Each query must agree with a plain list at the same version.
 *
 * @module
 */
import { isDeepStrictEqual } from "node:util";
import { drawOne } from "../configuration/configuration.ts";
import { accountKeys, type ClusterStage } from "./cluster_clients.ts";
import { callOptions, runProgram, type Step } from "./program.ts";

const range = { prefix: "account/" };

/** Runs the program until the stage is over. While a member is too old, its calls are refused. */
export function runCounterProgram(stage: ClusterStage): Promise<void> {
  // Only a run with declarations waits for the builds, and compares the indexes with the keys.
  const steps = [query, query, transferIfCovered, ...stage.kind.isDeclaring ? [createIndex] : []];
  return runProgram(stage, "counters", (step) => drawOne(step.stage.random, steps)(step));
}

async function query({ stage: { random, notes }, db }: Step): Promise<void> {
  const { entries, version: at } = await db.page<number>(range, callOptions);
  const least = random.below(21) - 15;
  const options = { ...callOptions, at, where: [[".", ">=", least]] } as const;
  const expected = entries.map(({ value }) => value).filter((value) => value >= least)
    .sort((left, right) => right - left);
  const ranked = await db.page<number>(range, { ...options, order: ["-."] });
  const { sum } = await db.totals(range, { ...options, sum: ["."] });
  const found = [ranked.entries.map(({ value }) => value), sum["."] ?? 0];
  if (isDeepStrictEqual(found, [expected, expected.reduce((all, one) => all + one, 0)])) return;
  notes.wrongs.push(`The counters ${expected} are ranked and totalled as ${JSON.stringify(found)}`);
}

async function transferIfCovered({ stage: { random, notes }, db }: Step): Promise<void> {
  const [from, to] = drawOne(random, [accountKeys, accountKeys.toReversed()]);
  const at = await db.atomic().check(from, { where: [[".", ">=", 1]] }).add(from, -1).add(to, 1)
    .commit(callOptions);
  const left = await db.get<number>(from, { ...callOptions, at });
  if (left === undefined || left < 0) notes.wrongs.push(`A guarded transfer leaves ${left}`);
}

async function createIndex({ db }: Step): Promise<void> {
  await db.createIndex({ ...range, fields: ["."] }, { ...callOptions, wait: false });
}
