/**
 * Finds out whether a range has changed between two versions, and when its next key expires.
 *
 * Each question has two sources. One grows with the range, and the other with the activity of the whole shard. Both
 * are searched in turns and the first answer counts, so the smaller one bounds the cost.
 *
 * | question    | by the range                      | by time            |
 * | ----------- | --------------------------------- | ------------------ |
 * | writes      | all entries, including tombstones | the change records |
 * | next expiry | the values                        | the expiry index   |
 *
 * @module
 */
import { buggify, Semaphore, Slices } from "../../../storage/env/mod.ts";
import {
  horizonOf,
  horizonOver,
  type LoadSteps,
  ReadTask,
  StorageError,
  versionMax,
} from "../../../storage/mod.ts";
import {
  contains,
  isDropped,
  oldestRecorded,
  type RangeCheck,
  writtenRanges,
} from "../commands/range_check.ts";
import { checkKept } from "../model/abandoned_span.ts";
import { entriesOf } from "../model/cursor_entries.ts";
import { expiryTreeKey, parseExpiryKey } from "../model/expiry_index.ts";
import { checkDeadline } from "../model/failures.ts";
import { treeKeyOf, treeRange } from "../model/key_codec.ts";
import { valueExpiry } from "../model/value.ts";
import type { ReplicaView } from "../replica/replica_view.ts";
import { waitForDisk } from "./cold_reads.ts";
import type { ReadContext } from "./dispatcher.ts";
import { type RangeAt, type RangeRead, rangeRead } from "./range_read.ts";

/** Asks about the versions above `since`, up to `at`. */
export interface ChangesRequest extends RangeAt, Pick<RangeCheck, "since"> {
  /** Expiries above this version are of no interest. */
  readonly through: number;
}

/** Returns undefined if its source does not reach back far enough. */
type Search<Found> = (request: ChangesRequest, source: Source) => LoadSteps<Found | undefined>;

interface Source {
  readonly replica: ReplicaView;
  readonly task: ReadTask;
}

const entriesPerStep = 256;
/** A search keeps two cursors open in every shard, and a small request may check a hundred ranges. */
const runningCountMax = 16;
/** By the clock of a thread. */
const slots = new WeakMap<object, Semaphore>();

/**
 * Returns a version before which no key of the range expires. It is 0 if the range has changed, or if that can no
 * longer be ruled out.
 */
export const rangeChangesRead: RangeRead<ChangesRequest, number> = rangeRead({
  name: "range_changes",
  read(request, context) {
    const slot = slots.get(context.clock) ?? new Semaphore(runningCountMax);
    slots.set(context.clock, slot);
    return slot.run(() => nextChange(request, context));
  },
  merge: (parts) => Math.min(versionMax, ...parts),
});

async function nextChange(request: ChangesRequest, context: ReadContext): Promise<number> {
  const { range: { start = "", end }, since, at } = request;
  const { clock, deadlineMs } = context;
  if (clock.isTurnSpent?.(clock.monotonicMs()) === true) await clock.yield();
  checkDeadline(clock.monotonicMs(), deadlineMs);
  // A node without shards may not have heard of the restore yet.
  checkKept(context.replica.abandoned, since);
  if (end !== undefined && end <= start) return versionMax;
  if (isDropped(request, { horizons: context.replica.horizons, through: at })) return 0;
  if (await firstAnswer([writtenByTime, writtenByRange], request, context) !== false) return 0;
  // The values of a small range give the exact version. The index is read only as far as `through`.
  const due = await firstAnswer([expiryByRange, expiryByTime], request, context) ?? 0;
  return due <= at ? 0 : due;
}

/** Runs searches in turns until one has an answer. */
async function firstAnswer<Found>(
  searches: readonly Search<Found>[],
  request: ChangesRequest,
  { replica, clock, deadlineMs }: ReadContext,
): Promise<Found | undefined> {
  const slices = new Slices(clock);
  const limitWait = (wait: Promise<unknown>) => waitForDisk(wait, { clock, deadlineMs });
  using task = new ReadTask({ limitWait });
  const running = searches.map((search) => search(request, { replica, task }));
  if (buggify("range_search_reversed")) running.reverse();
  try {
    while (running.length > 0) {
      const step = running[0].next();
      const search = running.shift() as LoadSteps<Found | undefined>;
      if (step.done) {
        if (step.value !== undefined) return step.value;
        continue;
      }
      running.push(search);
      if (step.value !== undefined) await limitWait(step.value);
      if (task.isWaiting) await task.pause();
      if (!slices.isOver) continue;
      await slices.pause();
      checkDeadline(clock.monotonicMs(), deadlineMs);
    }
    return undefined;
  } finally {
    for (const search of running) search.return(undefined);
  }
}

function* writtenByTime(
  request: ChangesRequest,
  { replica: { store, horizons, isFollowing }, task }: Source,
): LoadSteps<boolean | undefined> {
  if (isFollowing || request.since < oldestRecorded(horizons)) return undefined;
  return (yield* writtenRanges([request], { store, through: request.at, task })).size > 0;
}

function* writtenByRange(
  request: ChangesRequest,
  { replica, task }: Source,
): LoadSteps<boolean | undefined> {
  if (!isRetained(request, replica)) return undefined;
  const span = { ...treeRange(request.range), after: request.since, through: request.at, task };
  try {
    return replica.store.hasWrites && (yield* replica.store.hasWrites(span));
  } catch (error) {
    // The horizon has risen while another shard was searched.
    if (error instanceof StorageError && error.code === "version_vacuumed") return undefined;
    throw error;
  }
}

function* expiryByTime(request: ChangesRequest, source: Source): LoadSteps<number | undefined> {
  const { range, since, at, through } = request;
  const { replica: { store, horizons }, task } = source;
  if (since < Math.max(horizons.expiryVersion, horizons.userVersion)) return undefined;
  const bounds = { start: expiryTreeKey(since + 1, ""), end: expiryTreeKey(versionMax, "") };
  const walk = { ...bounds, version: at, task, pauseAfterCount: entriesPerStep };
  let count = 0;
  for (const entry of entriesOf(store, walk)) {
    if (entry !== undefined) {
      const { due, key } = parseExpiryKey(entry.key);
      if (due > through) return due;
      if (contains(range, key) && (yield* mayExpire({ key, due, at }, source))) return due;
    }
    if (entry === undefined || ++count % entriesPerStep === 0) yield;
  }
  return versionMax;
}

/** Confirms an entry of the expiry index, which outlives the value that it was written for. */
function* mayExpire(
  { key, due, at }: { readonly key: string; readonly due: number; readonly at: number },
  { replica, task }: Source,
): LoadSteps<boolean> {
  const treeKey = treeKeyOf(key);
  let isPossible = true;
  yield* task.enqueue(() => {
    const isVacuumed = due - 1 < horizonOf(replica.horizons, treeKey);
    const bytes = replica.store.get(treeKey, isVacuumed ? at : Math.min(due - 1, at))?.bytes;
    isPossible = bytes === undefined ? isVacuumed : valueExpiry(bytes, 0, bytes.length) === due;
  });
  yield* task.flush();
  return isPossible;
}

function* expiryByRange(
  request: ChangesRequest,
  { replica, task }: Source,
): LoadSteps<number | undefined> {
  if (!isRetained(request, replica)) return undefined;
  const walk = { ...treeRange(request.range), version: request.since, isUnordered: true, task };
  let [earliest, count] = [versionMax, 0];
  for (const entry of entriesOf(replica.store, { ...walk, pauseAfterCount: entriesPerStep })) {
    if (entry !== undefined) {
      earliest = Math.min(earliest, valueExpiry(entry.source, entry.valueStart, entry.valueEnd));
    }
    if (entry === undefined || ++count % entriesPerStep === 0) yield;
  }
  return earliest;
}

function isRetained({ range, since }: ChangesRequest, { horizons }: ReplicaView): boolean {
  const { start, end } = treeRange(range);
  return since >= horizonOver(horizons, start, end);
}
