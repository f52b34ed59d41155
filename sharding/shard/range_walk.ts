/**
 * Walks a range of a tree and lets other work run in between.
 *
 * A short walk runs without a pause. A longer one takes a hold, yields every few milliseconds and then
 * checks its deadline, also while it passes deleted keys.
 *
 * @module
 */
import { buggify, type Clock } from "../../storage/env/mod.ts";
import type { TreeRange } from "./key_codec.ts";
import { checkDeadline } from "./failures.ts";
import type { ReadStore, StoreCursor } from "./replica_store.ts";

const sliceMsMax = 2;
const stepsPerLook = 64;
const passedPerLook = 2_048;

/** Options of a walk. */
export interface WalkOptions {
  readonly store: Pick<ReadStore, "cursor">;
  readonly clock: Pick<Clock, "monotonicMs" | "yield">;
  readonly range: TreeRange;
  readonly version: number;
  readonly reverse?: boolean;
  /** Time on the monotonic clock at which the walk fails. */
  readonly deadlineMs: number;
  /** Tells whether the last visits took so long that the walk should look at the clock early. */
  isLookDue?(): boolean;
  /** Takes a hold at `version`. Called at most once, before the first yield. */
  hold(): { readonly isEnded: boolean; release(): void };
}

/**
 * Visits the live values of a range in order until the visitor returns false or the range ends.
 *
 * @throws {ShardError} `deadline_exceeded`.
 */
export async function walkRange(
  options: WalkOptions,
  visit: (cursor: StoreCursor) => boolean,
): Promise<void> {
  const { store, clock, range, version, reverse, deadlineMs, isLookDue } = options;
  checkDeadline(clock.monotonicMs(), deadlineMs);
  if (range.start >= range.end) return;
  const { start, end } = range;
  const cursor = store.cursor({ start, end, version, reverse, pauseAfterCount: passedPerLook });
  let held: { release(): void } | undefined;
  try {
    let sliceStartMs = clock.monotonicMs();
    let stepCount = 0;
    while (cursor.isValid || cursor.isPaused) {
      if (cursor.isPaused) {
        cursor.resume();
      } else {
        if (!visit(cursor)) break;
        cursor.next();
        stepCount++;
      }
      if (!cursor.isPaused && stepCount % stepsPerLook !== 0 && isLookDue?.() !== true) continue;
      const isDue = clock.monotonicMs() - sliceStartMs >= sliceMsMax;
      if (!isDue && !buggify("walk_interrupted")) continue;
      held ??= options.hold();
      await clock.yield();
      sliceStartMs = clock.monotonicMs();
      checkDeadline(sliceStartMs, deadlineMs);
    }
  } finally {
    cursor.close();
    held?.release();
  }
}
