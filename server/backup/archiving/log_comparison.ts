/**
 * Compares the end of an archive's log with the cluster.
 *
 * Whatever the log has beyond the committed position must be what the cluster has in those versions. If not, the
 * cluster has lost commits, or it is another one. Usually that is a piece or two.
 *
 * @module
 */
import {
  ArchiveError,
  type CatalogChanges,
  changesWithin,
  fetchSegment,
  findRoute,
  type Segment,
  SegmentMerge,
} from "../../../storage/mod.ts";
import { readLog, ShardError, StateSum } from "../../../sharding/backup/mod.ts";
import { timeOf } from "../archive_event.ts";
import type { ArchiveContext } from "./archive_context.ts";

/** The means of a comparison. */
export type ComparisonContext = Pick<
  ArchiveContext,
  "target" | "store" | "scratch" | "clock" | "signal" | "replica" | "placed" | "awaitClosed"
>;

const entriesPerTurn = 1_024;

/**
 * Compares pieces of the log with the trees here.
 *
 * @param pieces All that end above `from`.
 * @returns The end of the log, or what differs in words that follow the name of the archive.
 * @throws {ShardError} @throws {StorageError} @throws {ArchiveError} if the store fails.
 */
export async function compareLog(
  work: ComparisonContext,
  { segments, from }: { readonly segments: readonly Segment[]; readonly from: number },
): Promise<number | string> {
  const to = segments.reduce((end, segment) => Math.max(end, segment.to), from);
  const { steps, reached } = findRoute(segments, { from, to });
  if (reached < to) return `is missing a log segment after ${timeOf(reached)}`;
  try {
    await work.awaitClosed(to);
  } catch (error) {
    if (!(error instanceof ShardError) || error.code !== "version_to_come") throw error;
    return `has commits up to ${timeOf(to)}, which is ahead of this cluster's clock`;
  }
  let after = from;
  for (const segment of steps) {
    const found = await differenceIn(segment, { after, work });
    if (found !== undefined) return found;
    after = segment.to;
  }
  return to;
}

async function differenceIn(
  segment: Segment,
  { after, work }: { readonly after: number; readonly work: ComparisonContext },
): Promise<string | undefined> {
  let there: StateSum;
  try {
    there = await sumOfSegment(segment, { after, work });
  } catch (error) {
    if (!(error instanceof ArchiveError) || error.code !== "object_damaged") throw error;
    // It may have been gathered into a larger one: a later listing tells.
    return `cannot be compared: ${error.message}`;
  }
  const here = new StateSum();
  const { replica, placed, clock, target: owner } = work;
  for (let from = after; from < segment.to;) {
    const part = await readLog({ replica, placed, clock, owner }, {
      after: from,
      through: segment.to,
    });
    if (part === undefined) {
      return `has commits after ${timeOf(from)} that VACUUM has already removed here`;
    }
    if (part.through === from) return "cannot be compared while the data of this node is replaced";
    for (const { key, version, value } of part.writes) {
      here.add({ key, version, source: value, valueStart: 0, valueEnd: value.length });
    }
    addChanges(here, part.changes);
    from = part.through;
  }
  const isSame = here.hash.keyCount === there.hash.keyCount && here.hash.sum === there.hash.sum;
  if (isSame) return undefined;
  return `diverges from the cluster between ${timeOf(after)} and ${timeOf(segment.to)}`;
}

/** Adds up the writes and the changes of a piece above a version. */
async function sumOfSegment(
  segment: Segment,
  { after, work }: { readonly after: number; readonly work: ComparisonContext },
): Promise<StateSum> {
  const { scratch, clock } = work;
  const sum = new StateSum();
  const fetched = await fetchSegment(segment, work);
  try {
    addChanges(sum, changesWithin(fetched.metadata.changes, { after, to: segment.to }));
    const steps = [{ fetched, after, to: segment.to }];
    using merge = await SegmentMerge.open(steps, { scratch, clock, keeps: "all" });
    for (let count = 1; merge.cursor !== undefined; count++) {
      sum.add(merge.cursor);
      merge.next();
      if (count % entriesPerTurn === 0) await clock.yield();
    }
  } finally {
    fetched.remove();
  }
  return sum;
}

function addChanges(sum: StateSum, changes: CatalogChanges | undefined): void {
  const noValue = { source: new Uint8Array(0), valueStart: 0, valueEnd: 0 };
  for (const { prefix: key, version } of changes?.drops ?? []) {
    sum.add({ key, version, ...noValue });
  }
  for (const { text: key, version } of changes?.declarations ?? []) {
    sum.add({ key, version, ...noValue });
  }
}
