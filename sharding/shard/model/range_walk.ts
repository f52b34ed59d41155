/**
 * Walks a range of a tree and lets other work run in between.
 *
 * A short walk runs without a pause. A longer one takes a hold, yields every few milliseconds and then
 * checks its deadline, also while it passes deleted keys. It waits for a slow disk in the same way.
 *
 * @module
 */
import { buggify, type Clock, runSteps, type Steps } from "../../../storage/env/mod.ts";
import { blockMiss, PendingReads } from "../../../storage/mod.ts";
import type { TreeRange } from "./key_codec.ts";
import { checkDeadline } from "./failures.ts";
import { type CursorEntry, Lookups, PeekingCursor } from "./lookups.ts";
import type { ReadStore, StoreCursor } from "./replica_store.ts";

const sliceMsMax = 2;
const stepsPerLook = 64;
const passedPerLook = 2_048;
const smallSizeBytes = 16_384;
const firstSizeBytesMax = 1_048_576;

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
  /**
   * Reads the keys that the visitor looks up for an entry. With it, those lookups do not block either: a visit may be
   * aborted at any read and repeated, so it must have no effect before its last one.
   */
  prefetch?(entry: CursorEntry): void;
  /** Limits a wait for the disk, which may hang, to the deadline. */
  limitWait?(wait: Promise<unknown>): Promise<unknown>;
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
  const { store, clock, range, version, reverse, deadlineMs, isLookDue, prefetch } = options;
  checkDeadline(clock.monotonicMs(), deadlineMs);
  if (range.start >= range.end) return;
  const { start, end } = range;
  const reads = new PendingReads();
  let cursor = store.cursor({
    start,
    end,
    version,
    reverse,
    pauseAfterCount: passedPerLook,
    reads,
  });
  const lookups = prefetch && new Lookups();
  const visitCurrent = () => visit(cursor);
  let held: { release(): void } | undefined;
  try {
    let sliceStartMs = clock.monotonicMs();
    let stepCount = 0;
    const pause = async (loading?: Promise<void>) => {
      held ??= options.hold();
      // A background walk throttles itself in `yield`.
      if (reads.isPending || loading !== undefined) {
        const wait = Promise.all([reads.wait(), loading, clock.yield()]);
        await (options.limitWait?.(wait) ?? wait);
      } else await clock.yield();
      sliceStartMs = clock.monotonicMs();
      checkDeadline(sliceStartMs, deadlineMs);
      options.onPause?.();
    };
    while (cursor.isValid || cursor.isPaused) {
      if (cursor.isPaused) {
        if (reads.isPending) await pause();
        cursor.resume();
      } else {
        const visited = lookups === undefined ? visit(cursor) : lookups.attempt(visitCurrent);
        if (visited === blockMiss) {
          held ??= options.hold();
          const peeking = cursor instanceof PeekingCursor ? cursor : new PeekingCursor(cursor);
          cursor = peeking;
          await pause(lookups?.load(peeking.upcoming(), (entry) => prefetch?.(entry)));
          continue;
        }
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
    lookups?.[Symbol.dispose]();
    cursor.close();
    held?.release();
  }
}

/** Returns the first entries of a range, and the key that follows them. The cursor alone keeps them readable. */
export async function firstEntries(
  options: Omit<WalkOptions, "deadlineMs" | "hold">,
  countMax: number,
): Promise<{ entries: CursorEntry[]; nextKey: string | undefined }> {
  const entries: CursorEntry[] = [];
  let nextKey: string | undefined;
  let sizeBytes = 0;
  const hold = () => ({ isEnded: false, release() {} });
  await walkRange({ ...options, deadlineMs: Infinity, hold }, (cursor) => {
    const { key, version, source, valueStart, valueEnd } = cursor;
    if (entries.length >= countMax || sizeBytes >= firstSizeBytesMax) nextKey = key;
    else entries.push({ key, version, source, valueStart, valueEnd });
    sizeBytes += valueEnd - valueStart;
    return nextKey === undefined;
  });
  return { entries, nextKey };
}
