/**
 * Walks a range of a tree and lets other work run in between.
 *
 * A short walk runs without a pause. A longer one takes a hold, yields every few milliseconds and then
 * checks its deadline, also while it passes deleted keys.
 *
 * @module
 */
import { buggify, type Clock, runSteps, type Steps } from "../../../storage/env/mod.ts";
import type { TreeRange } from "./key_codec.ts";
import { checkDeadline } from "./failures.ts";
import type { ReadStore, StoreCursor } from "./replica_store.ts";

const sliceMsMax = 2;
const stepsPerLook = 64;
const passedPerLook = 2_048;
const smallSizeBytes = 16_384;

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
  /** Called after each pause. An error that it throws ends the walk. */
  onPause?(): void;
  /** Takes a hold at `version`. Called at most once, before the first yield. */
  hold(): { readonly isEnded: boolean; release(): void };
}

/**
 * Visits the live values of a range in order until the visitor returns false or the range ends. For a
 * large value the visitor may return steps, which run before the cursor moves.
 *
 * @throws {ShardError} `deadline_exceeded`.
 */
export async function walkRange(
  options: WalkOptions,
  visit: (cursor: StoreCursor) => boolean | Steps,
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
    const pause = async () => {
      held ??= options.hold();
      await clock.yield();
      sliceStartMs = clock.monotonicMs();
      checkDeadline(sliceStartMs, deadlineMs);
      options.onPause?.();
    };
    while (cursor.isValid || cursor.isPaused) {
      if (cursor.isPaused) {
        cursor.resume();
      } else {
        const visited = visit(cursor);
        if (visited === false) break;
        if (visited !== true) {
          held ??= options.hold();
          await runSteps(visited, { monotonicMs: () => clock.monotonicMs(), yield: pause });
        }
        // A large value may have come from the disk.
        stepCount = cursor.valueEnd - cursor.valueStart > smallSizeBytes ? 0 : stepCount + 1;
        cursor.next();
      }
      if (!cursor.isPaused && stepCount % stepsPerLook !== 0 && isLookDue?.() !== true) continue;
      const isDue = clock.monotonicMs() - sliceStartMs >= sliceMsMax;
      if (!isDue && !buggify("walk_interrupted")) continue;
      await pause();
    }
  } finally {
    cursor.close();
    held?.release();
  }
}
