/**
 * Compares the end of an archived log with the cluster's data.
 *
 * Segments beyond the committed position, usually one or two, must contain exactly the cluster's writes of those
 * versions. Otherwise the cluster has lost commits, or another cluster has written them.
 *
 * @module
 */
import {
  ArchiveError,
  asCorruption,
  type CatalogChanges,
  changesWithin,
  fetchSegment,
  findRoute,
  type Segment,
  SegmentMerge,
} from "../../../storage/mod.ts";
import { readLog, ShardError, StateSum } from "../../../sharding/backup/mod.ts";
import { timeOf } from "../archive_event.ts";
import type { TimelineContext } from "./archive_context.ts";

/** The dependencies of a comparison. */
export type ComparisonContext = Pick<
  TimelineContext,
  "target" | "store" | "scratch" | "clock" | "signal" | "replica" | "placed" | "awaitClosed"
>;

const entriesPerYield = 1_024;

/**
 * Compares the segments that end after the version `from` with the cluster, by their checksums.
 *
 * @returns The end of the log if they match. Otherwise the difference, worded to follow the archive's URL.
 * @throws {ShardError} @throws {StorageError} @throws {ArchiveError} if the store fails.
 */
export async function compareLog(
  context: ComparisonContext,
  { segments, from }: { readonly segments: readonly Segment[]; readonly from: number },
): Promise<number | string> {
  const to = segments.reduce((end, segment) => Math.max(end, segment.to), from);
  const { steps, reached } = findRoute(segments, { from, to });
  if (reached < to) return `is missing a log segment after ${timeOf(reached)}`;
  try {
    await context.awaitClosed(to);
  } catch (error) {
    if (!(error instanceof ShardError) || error.code !== "version_to_come") throw error;
    return `has commits up to ${timeOf(to)}, which is ahead of this cluster's clock`;
  }
  let after = from;
  for (const segment of steps) {
    const difference = await differenceIn(segment, { after, context });
    if (difference !== undefined) return difference;
    after = segment.to;
  }
  return to;
}

async function differenceIn(
  segment: Segment,
  { after, context }: { readonly after: number; readonly context: ComparisonContext },
): Promise<string | undefined> {
  const archived = await sumOfSegment(segment, { after, context }).catch(asCorruption);
  // The segment may have been consolidated since the listing. The caller retries.
  if (archived instanceof ArchiveError) return `cannot be compared: ${archived.message}`;
  const local = new StateSum();
  const { replica, placed, clock, target: owner } = context;
  for (let from = after; from < segment.to;) {
    const part = await readLog(
      { replica, placed, clock, owner },
      { after: from, through: segment.to },
    );
    if (part === undefined) {
      return `has commits after ${timeOf(from)} that VACUUM has already removed here`;
    }
    if (part.through === from) return "cannot be compared while the data of this node is replaced";
    for (const { key, version, value } of part.writes) {
      local.add({ key, version, source: value, valueStart: 0, valueEnd: value.length });
    }
    addChanges(local, part.changes);
    from = part.through;
  }
  const isSame = local.hash.keyCount === archived.hash.keyCount &&
    local.hash.sum === archived.hash.sum;
  if (isSame) return undefined;
  return `diverges from the cluster between ${timeOf(after)} and ${timeOf(segment.to)}`;
}

/** Returns the checksum of a segment's writes and catalog changes after a version. */
async function sumOfSegment(
  segment: Segment,
  { after, context }: { readonly after: number; readonly context: ComparisonContext },
): Promise<StateSum> {
  const { scratch, clock } = context;
  const sum = new StateSum();
  using fetched = await fetchSegment(segment, context);
  addChanges(sum, changesWithin(fetched.metadata.changes, { after, to: segment.to }));
  const steps = [{ fetched, after, to: segment.to }];
  using merge = await SegmentMerge.open(steps, { scratch, clock, keeps: "all" });
  for (let count = 1; merge.cursor !== undefined; count++) {
    sum.add(merge.cursor);
    merge.next();
    if (count % entriesPerYield === 0) await clock.yield();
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
