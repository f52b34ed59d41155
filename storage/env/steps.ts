/**
 * Synchronous work that can be paused.
 *
 * Long work is written as a generator that yields wherever it may be paused. Its result does not depend on whether
 * or where it is paused. Work that fits into one slice completes synchronously.
 *
 * @module
 */
import { buggify } from "./buggify.ts";
import { type SliceClock, Slices } from "./slices.ts";

/** Work that may be paused at each `yield`. Nothing happens until it is run. */
export type Steps<Result = void> = Generator<undefined, Result, undefined>;

const stepSlices = { sliceMs: 5 };
/** A step covers 64 small items, or this many bytes. */
const stepSizeBytes = 32_768;
const itemSizeBytes = 512;

/** The bytes of known size that all meters of this thread have counted. The difference over a step is its work. */
export const metered: { sizeBytes: number } = { sizeBytes: 0 };

/** Groups small items into steps: a `yield` and a clock reading for each would cost as much as the item. */
export class StepMeter {
  #sizeBytes = 0;

  /** Counts work towards the current step. */
  add(sizeBytes: number): void {
    this.#sizeBytes += sizeBytes;
    if (sizeBytes < Infinity) metered.sizeBytes += sizeBytes;
  }

  /** Counts one item. Returns true if the caller should yield. */
  isDue(sizeBytes = 0): boolean {
    this.add(itemSizeBytes + sizeBytes);
    if (this.#sizeBytes < stepSizeBytes && !buggify("apply_interrupted")) return false;
    this.#sizeBytes = 0;
    return true;
  }
}

/** Distinguishes steps from a result that needed none. */
export function isSteps<Result extends object>(
  work: Result | Steps<Result>,
): work is Steps<Result> {
  return "next" in work;
}

/** Returns the steps of work that may be complete already. */
export function* stepsOf<Result extends object>(work: Result | Steps<Result>): Steps<Result> {
  return isSteps(work) ? yield* work : work;
}

/** Runs all steps without a pause. */
export function finishSteps<Result>(steps: Steps<Result>): Result {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}

/** Runs steps in time slices, and yields to the event loop between them. Returns a promise only if it has to pause. */
export function runSteps<Result>(
  steps: Steps<Result>,
  clock: SliceClock,
): Result | Promise<Result> {
  const slices = new Slices(clock, stepSlices);
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
    const { overrunMs } = slices;
    // A yield from an I/O callback resumes in the same event-loop iteration, before any timer or other I/O.
    if (overrunMs > stepSlices.sliceMs) return clock.yield().then(() => runRest(steps, slices));
    if (overrunMs >= 0 || buggify("apply_interrupted")) return runRest(steps, slices);
  }
}

async function runRest<Result>(steps: Steps<Result>, slices: Slices): Promise<Result> {
  await slices.pause();
  for (;;) {
    const step = steps.next();
    // After the last step too: the caller continues with a new slice.
    if (step.done || slices.isOver) await slices.pause();
    if (step.done) return step.value;
  }
}

/** As `Array.map`, in steps. @param sizeOf Returns the bytes that an item has taken to process. */
export function* mapInSteps<Item, Mapped>(
  items: readonly Item[],
  map: (item: Item, index: number) => Mapped,
  sizeOf?: (mapped: Mapped, item: Item) => number,
): Steps<Mapped[]> {
  const meter = new StepMeter();
  const all: Mapped[] = [];
  for (const item of items) {
    const mapped = map(item, all.length);
    all.push(mapped);
    if (meter.isDue(sizeOf?.(mapped, item))) yield;
  }
  return all;
}

/** Concatenates chunks, one in each step. */
export function* joinInSteps(chunks: readonly Uint8Array[]): Steps<Uint8Array<ArrayBuffer>> {
  const whole = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0));
  let position = 0;
  for (const chunk of chunks) {
    whole.set(chunk, position);
    position += chunk.length;
    yield;
  }
  return whole;
}
