/**
 * Walks a range of a tree and lets other work run in between.
 *
 * A short walk runs without a pause. A longer one takes a hold, yields every few milliseconds and then
 * checks its deadline, also while it passes deleted keys. It waits for a slow disk in the same way.
 *
 * @module
 */
import {
  buggify,
  type Clock,
  runSteps,
  Semaphore,
  Slices,
  type Steps,
} from "../../../storage/env/mod.ts";
import { ReadTask } from "../../../storage/mod.ts";
import type { TreeRange } from "./key_codec.ts";
import { checkDeadline } from "./failures.ts";
import type { CursorEntry } from "./cursor_entries.ts";
import type { ReadStore, StoreCursor } from "./replica_store.ts";

const stepsPerLook = 64;
const passedPerLook = 2_048;
const smallSizeBytes = 16_384;
const firstSizeBytesMax = 1_048_576;
const peekedSizeBytesMax = 1_048_576;
/** A visitor may pause while it has a value parsed, which takes up to twenty times its size. */
const sharedSizeBytesMax = 65_536;
/** Lets the walks of a thread visit one larger value at a time. A throttled walk has a clock of its own, and delays no other. */
const largeVisits = new WeakMap<object, Semaphore>();

/** Options of a walk. */
export interface WalkOptions {
  readonly store: Pick<ReadStore, "cursor">;
  readonly clock: Pick<Clock, "monotonicMs" | "yield">;
  readonly range: TreeRange;
  readonly version: number;
  readonly reverse?: boolean;
  /** See `StoreRange.isUnordered`. */
  readonly isUnordered?: boolean;
  /** Time on the monotonic clock at which the walk fails. */
  readonly deadlineMs: number;
  /** The time slices of a job that consists of several walks. By default, the walk has its own. */
  readonly slices?: Slices;
  /** Tells whether the last visits took so long that the walk should look at the clock early. */
  isLookDue?(): boolean;
  /** Called after each pause. An error that it throws ends the walk. */
  onPause?(): void;
  /**
   * Reads the keys that the visitor looks up for an entry. With it, those lookups do not block either: a visit may be
   * aborted at any read and repeated, so it must have no effect before its last one.
   */
  prefetch?(entry: CursorEntry): void;
  /** Returns how many entries are worth prefetching, starting with the current one. */
  prefetchCountMax?(): number;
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
  visit: (entry: CursorEntry) => boolean | Steps,
): Promise<void> {
  const { store, clock, range, version, reverse, deadlineMs, isLookDue, prefetch } = options;
  checkDeadline(clock.monotonicMs(), deadlineMs);
  if (range.start >= range.end) return;
  const { start, end } = range;
  let held: { release(): void } | undefined;
  using task = new ReadTask({
    limitWait(loaded) {
      held ??= options.hold();
      // A background walk throttles itself in `yield`.
      const wait = Promise.all([loaded, clock.yield()]);
      return options.limitWait?.(wait) ?? wait;
    },
    check() {
      checkDeadline(slices.restart(), deadlineMs);
      options.onPause?.();
    },
  });
  const pause = async () => {
    held ??= options.hold();
    if (!task.isWaiting) await clock.yield();
    await task.pause();
  };
  const cursor = store.cursor({
    start,
    end,
    version,
    reverse,
    isUnordered: options.isUnordered,
    pauseAfterCount: passedPerLook,
    task,
  });
  const slices = options.slices ?? new Slices(clock);
  /** The entries that the cursor has left for the sake of prefetching, starting with the current one. */
  const peeked: CursorEntry[] = [];
  const visitCurrent = () => visit(peeked.length === 0 ? cursor : peeked[0]);
  const upcoming = prefetch && {
    items: () => peek(cursor, peeked).take(options.prefetchCountMax?.() ?? Infinity),
    read: prefetch,
  };
  const finishVisit = async (
    steps: Steps,
    { valueStart, valueEnd }: CursorEntry,
  ): Promise<void> => {
    held ??= options.hold();
    const run = () => runSteps(steps, { monotonicMs: () => clock.monotonicMs(), yield: pause });
    if (valueEnd - valueStart <= sharedSizeBytesMax) return await run();
    await largeVisitsOf(clock).run(async () => {
      // Otherwise all waiting walks could follow each other without a pause.
      if (slices.isOver) await pause();
      await run();
    });
  };
  try {
    let stepCount = 0;
    while (cursor.isValid || cursor.isPaused || peeked.length > 0) {
      if (cursor.isPaused && peeked.length === 0) {
        if (task.isWaiting) await pause();
        cursor.resume();
      } else {
        let visited = upcoming === undefined ? visit(cursor) : task.lookup(visitCurrent, upcoming);
        if (visited instanceof Promise) visited = await visited;
        if (visited === false) break;
        if (visited !== true) await finishVisit(visited, peeked.length === 0 ? cursor : peeked[0]);
        // A large value may have come from the disk.
        const entry = peeked.length === 0 ? cursor : peeked.shift() as CursorEntry;
        stepCount = entry.valueEnd - entry.valueStart > smallSizeBytes ? 0 : stepCount + 1;
        if (entry === cursor) cursor.next();
      }
      if (!cursor.isPaused && stepCount % stepsPerLook !== 0 && isLookDue?.() !== true) continue;
      if (slices.isOver || buggify("walk_interrupted")) await pause();
    }
  } finally {
    cursor.close();
    held?.release();
  }
}

function largeVisitsOf(clock: object): Semaphore {
  const semaphore = largeVisits.get(clock) ?? new Semaphore(1);
  largeVisits.set(clock, semaphore);
  return semaphore;
}

/** Yields the entries from the current one up to the next pause, within a byte limit. */
function* peek(cursor: StoreCursor, peeked: CursorEntry[]): Generator<CursorEntry> {
  for (let slot = 0, sizeBytes = 0; sizeBytes < peekedSizeBytesMax; slot++) {
    if (slot === peeked.length) {
      const { isValid, key, version, source, valueStart, valueEnd } = cursor;
      if (!isValid) return;
      peeked.push({ key, version, source, valueStart, valueEnd });
      cursor.next();
    }
    sizeBytes += peeked[slot].valueEnd - peeked[slot].valueStart;
    yield peeked[slot];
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
