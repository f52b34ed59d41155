/**
 * A model of a primary that finds several promotion records at once, explored exhaustively.
 *
 * The cluster decides on one record at a time, and may accept writes in between. A takeover by a copy spares a process
 * that was running, which the process infers from its start time, although the copy's clock may be ahead.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

const writesAfterReading = "a primary that was down accepts writes after it has read the archive";

/** Deliberate faults, each with the violation that it must cause. */
export const mistakes = {
  /** A process that has not served yet takes a record from the future for one that followed its start. */
  trusts_start_time: writesAfterReading,
  /** Only the next record can hold back writes. */
  reads_one_record: writesAfterReading,
  /** A record that has held back writes is judged anew when its turn comes. */
  judges_again: writesAfterReading,
  /** A process counts as running only after a successful check. */
  needs_check: "a copy stops an original that is cut off",
} as const;

export type Mistake = keyof typeof mistakes;

interface Takeover {
  readonly isByCopy: boolean;
  readonly isAhead: boolean;
  /** True if the primary was archiving, which its segments show. */
  readonly keptArchiving: boolean;
  /** True if the current process was serving. */
  readonly sawProcess: boolean;
  readonly wasDown: boolean;
  /** True if the current process has found that it will fence the cluster. */
  readonly willFence?: boolean;
}

interface State {
  readonly process: "down" | "checking" | "serving";
  readonly isCutOff: boolean;
  readonly hasChecked: boolean;
  /** True if the process has released its writes without having read the archive. */
  readonly hasServedBlindly: boolean;
  /** The takeovers without a decision, oldest first. */
  readonly waiting: readonly Takeover[];
  readonly takeoverCount: number;
  readonly faultCount: number;
  readonly isFencePending: boolean;
  readonly isFenced: boolean;
}

const takeoverCountMax = 3;
const faultCountMax = 3;
const stopped = { hasChecked: false, hasServedBlindly: false, isFencePending: false } as const;

/** Returns the model, perhaps with a mistake. */
export function waitingRecords(mistake?: Mistake): Model<State> {
  return {
    initial: {
      ...{ ...stopped, process: "down", isCutOff: false },
      ...{ waiting: [], takeoverCount: 0, faultCount: 0, isFenced: false },
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => stepsOf(state, mistake),
    isFinished: (state) => stepsOf(state, mistake).every(({ isChance }) => isChance),
    judge: ({ isFencePending, isFenced, isCutOff }) =>
      isFencePending && !isFenced && !isCutOff ? "writes are held back for good" : undefined,
  };
}

function stepsOf(state: State, mistake: Mistake | undefined): Step<State>[] {
  const { process, isCutOff, waiting, takeoverCount } = state;
  if (state.isFenced) return [];
  const steps: Step<State>[] = [];
  const chance = (label: string, set: Partial<State>): void =>
    void steps.push({ label, state: { ...state, ...set }, isChance: true });
  const fault = (label: string, set: Partial<State>): void => {
    if (state.faultCount < faultCountMax) {
      chance(label, { ...set, faultCount: state.faultCount + 1 });
    }
  };
  if (isCutOff) chance("the archive returns", { isCutOff: false });
  else fault("the archive is lost", { isCutOff: true });
  if (process === "down") chance("the primary starts", { process: "checking" });
  else {
    const unseen = waiting.map((one) => ({ ...one, sawProcess: false, willFence: undefined }));
    fault("the primary crashes", { ...stopped, process: "down", waiting: unseen });
    const step = check(state, mistake);
    if (JSON.stringify(step.state) !== JSON.stringify(state)) steps.push(step);
  }
  for (const isByCopy of takeoverCount < takeoverCountMax ? [false, true] : []) {
    for (const isAhead of [false, true]) {
      const sawProcess = process === "serving";
      const keptArchiving = sawProcess && !isCutOff && !state.isFencePending;
      const takeover = { isByCopy, isAhead, keptArchiving, sawProcess, wasDown: !sawProcess };
      chance(`a takeover, copy ${isByCopy}, ahead ${isAhead}`, {
        waiting: [...waiting, takeover],
        takeoverCount: takeoverCount + 1,
      });
    }
  }
  return steps;
}

/** Reads the archive, and decides on the oldest record. */
function check(state: State, mistake: Mistake | undefined): Step<State> {
  const { process, isCutOff, hasChecked, hasServedBlindly, waiting } = state;
  const label = "the primary checks";
  const next: State = { ...state, process: "serving" };
  if (isCutOff) {
    return { label, state: { ...next, hasServedBlindly: hasServedBlindly || !hasChecked } };
  }
  if (waiting.length === 0) return { label, state: { ...next, hasChecked: true } };
  const hasServed = mistake === "needs_check" ? hasChecked : process === "serving";
  const isSpared = (
    { keptArchiving, isByCopy, sawProcess, isAhead, willFence }: Takeover,
  ): boolean =>
    (willFence !== true || mistake === "judges_again") && (keptArchiving ||
      (isByCopy && (sawProcess || isAhead) && (hasServed || mistake === "trusts_start_time")));
  const [first, ...later] = waiting;
  const isFenced = !isSpared(first);
  const fencing = mistake === "reads_one_record" ? undefined : later.find((one) => !isSpared(one));
  const rest = later.map((one) => one === fencing ? { ...one, willFence: true } : one);
  const isFencePending = fencing !== undefined;
  // Once a process has served without the archive, only the clocks tell whether it has preceded a copy's takeover.
  const isDue = ({ wasDown, isByCopy, isAhead }: Takeover): boolean =>
    wasDown && !(isByCopy && isAhead && hasServedBlindly);
  const violation = isFenced && first.isByCopy && first.sawProcess
    ? mistakes.needs_check
    : !isFenced && !isFencePending && waiting.some(isDue)
    ? writesAfterReading
    : undefined;
  return { label, state: { ...next, waiting: rest, isFenced, isFencePending }, violation };
}
