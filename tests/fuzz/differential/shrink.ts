/**
 * Shortens a failing sequence: first by whole steps, then by the headers and list items of those that remain.
 *
 * @module
 */
import { isComposite, type Step } from "./step.ts";

/** Returns a shorter sequence that still fails. */
export async function shrink(
  failing: readonly Step[],
  fails: (steps: readonly Step[]) => Promise<boolean>,
): Promise<readonly Step[]> {
  let steps = failing;
  const adopt = async (candidate: readonly Step[]): Promise<boolean> => {
    if (!await fails(candidate)) return false;
    steps = candidate;
    return true;
  };
  // Most steps only read, or concern another part of the API.
  for (const pattern of [/^(GET|HEAD)/, /\/admin/, /\/queue/, /\/(txn|batch)/]) {
    await adopt(
      steps.filter((step) => step === steps.at(-1) || !pattern.test(step.method + step.path)),
    );
  }
  for (let size = steps.length - 1; size >= 1; size = Math.floor(size / 2)) {
    for (let at = 0; at < steps.length;) {
      if (!await adopt(steps.toSpliced(at, size))) at += size;
    }
  }
  for (let at = 0; at < steps.length; at++) {
    for (let tried = 0; tried < simplifications(steps[at]).length;) {
      if (!await adopt(steps.with(at, simplifications(steps[at])[tried]))) tried++;
    }
  }
  return steps;
}

function simplifications(step: Step): Step[] {
  const { headers = {}, body } = step;
  const simpler: Step[] = [];
  for (const name of Object.keys(headers)) {
    const { [name]: _, ...others } = headers;
    if (name !== "Content-Type") simpler.push({ ...step, headers: others });
  }
  if (!isComposite(body) || Array.isArray(body)) return simpler;
  for (const [name, list] of Object.entries(body)) {
    if (!Array.isArray(list)) continue;
    for (const at of list.keys()) {
      simpler.push({ ...step, body: { ...body, [name]: list.toSpliced(at, 1) } });
    }
  }
  return simpler;
}
