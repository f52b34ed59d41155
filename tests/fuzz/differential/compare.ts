/**
 * Replays a sequence on a setup, and reports how it differs from the default node.
 *
 * @module
 */
import { print } from "../../gate/processes.ts";
import { canonical } from "./canonical.ts";
import { inputsOf } from "./declarations.ts";
import { type Intended, intendedDifferences } from "./intended.ts";
import { type Exchange, run } from "./run.ts";
import type { Setup } from "./setups.ts";
import { shrink } from "./shrink.ts";
import { isComposite, type Step, stepText } from "./step.ts";

/** What a sequence is compared on. */
export interface Pair {
  readonly reference: Setup;
  readonly setup: Setup;
}

/** The first response that differs. */
export interface Difference {
  readonly step: Step;
  /** The sequence up to that response. */
  readonly steps: readonly Step[];
  readonly text: string;
  readonly isInternalError: boolean;
  /** Set for a timeout or an overload, which counts only if it occurs in every run. */
  readonly isTransient: boolean;
}

type Runs = readonly [expected: readonly Exchange[], actual: readonly Exchange[]];

const shrinkMs = 120_000;

/** Returns the first difference, if it is repeatable. @param generated The sequence, as the default node has executed it. */
export async function differenceIn(
  generated: readonly Exchange[],
  pair: Pair,
): Promise<Difference | undefined> {
  const { reference, setup } = pair;
  const inputs = ({ declarations }: Setup): Set<string> => new Set(declarations.flatMap(inputsOf));
  const undeclared = inputs(reference).difference(inputs(setup));
  const isOmitted = ({ step, reply }: Exchange): boolean =>
    step.id > 0 && (step.inputs?.some((input) => undeclared.has(input)) ||
      intendedFor(setup).some(({ omits }) => omits?.(step, reply)));
  let expected = generated, actual: readonly Exchange[], steps: readonly Step[];
  // Without an omitted step, a later one may meet an intended difference too.
  do {
    steps = expected.filter((one) => one.step.id > 0 && !isOmitted(one)).map(({ step }) => step);
    [expected, actual] = await runBoth(
      steps,
      pair,
      expected.some(isOmitted) ? undefined : expected,
    );
  } while (expected.some(isOmitted));
  const found = firstDifference([expected, actual], steps, setup);
  if (found === undefined || found.isInternalError) return found;
  // On a busy machine, an election or load shedding can fail any request.
  for (let count = 0; count < 2; count++) {
    const again = await replay(steps, pair);
    const recurs = again?.step.id === found.step.id;
    if (again?.isInternalError || recurs && (!found.isTransient || count === 1)) return again;
    if (found.isTransient && !recurs) break;
  }
  print(`Not repeatable on "${setup.name}": ${stepText(found.step)}\n  ${found.text}`);
  return undefined;
}

/** Describes a difference with the shortest sequence that is found within a time. */
export async function report(found: Difference, pair: Pair, seed: number): Promise<string> {
  let { text } = found;
  const endMs = performance.now() + shrinkMs;
  const steps = await shrink(found.steps, async (candidate) => {
    const hasStep = found.step.id < 0 || candidate.at(-1)?.id === found.step.id;
    const again = hasStep && performance.now() < endMs ? await replay(candidate, pair) : undefined;
    if (again?.step.id !== found.step.id) return false;
    text = again.text;
    return true;
  });
  const { name } = pair.setup;
  const again = `Again: deno task differential --seed ${seed} --setup "${name}"`;
  return [`The setup "${name}" differs after:`, ...steps.map(stepText), text, again].join("\n  ");
}

async function replay(steps: readonly Step[], pair: Pair): Promise<Difference | undefined> {
  return firstDifference(await runBoth(steps, pair), steps, pair.setup);
}

/** Runs steps on both sides, unless the responses of the default node are known. */
function runBoth(
  steps: readonly Step[],
  { reference, setup }: Pair,
  known?: readonly Exchange[],
): Promise<Runs> {
  return Promise.all([known ?? run(reference, () => steps), run(setup, () => steps)]);
}

function firstDifference(
  [expected, actual]: Runs,
  steps: readonly Step[],
  setup: Setup,
): Difference | undefined {
  for (const [at, { step, reply }] of actual.entries()) {
    const intended = intendedFor(setup).filter(({ when }) => when?.(step) ?? true);
    const hidden = intended.flatMap(({ hides }) => hides ?? []);
    const erased = intended.flatMap(({ erases }) => erases ?? []);
    const [left, right] = [expected[at], actual[at]].map((one) => canonical(one, hidden, erased));
    const lines = [...differingParts(left, right, step.operation).take(6)];
    const isInternalError = reply.status === 500;
    if (isInternalError) lines.push(`An internal error:\n${setup.log}`);
    if (lines.length > 0) {
      const isTransient = /"status":(0|429|50[34])\b/.test(JSON.stringify([left, right]));
      return {
        step,
        isInternalError,
        isTransient,
        steps: steps.slice(0, at + 1),
        text: lines.join("\n  "),
      };
    }
  }
  return undefined;
}

function intendedFor({ name }: Setup): Intended[] {
  return intendedDifferences.filter(({ setups }) => setups?.test(name) ?? true);
}

function* differingParts(expected: unknown, actual: unknown, path: string): Generator<string> {
  if (isComposite(expected) && isComposite(actual)) {
    const names = [...new Set([...Object.keys(expected), ...Object.keys(actual)])];
    // An error's message explains most.
    const rank = (name: string): number => ["detail", "body", "status"].indexOf(name);
    for (const name of names.sort((left, right) => rank(right) - rank(left))) {
      yield* differingParts(expected[name], actual[name], `${path}.${name}`);
    }
  } else if (expected !== actual) {
    const [left, right] = [expected, actual].map((one) => JSON.stringify(one)?.slice(0, 300));
    yield `${path} is ${right}, but on the default node ${left}`;
  }
}
