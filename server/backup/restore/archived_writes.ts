/**
 * Searches the archived log for the writes to a key range, for `ankylo archive find`.
 *
 * It takes the route through the log, and reads it backwards, a few segments at a time, until it has found enough.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import {
  changesWithin,
  EntryKind,
  type FetchedSegment,
  fetchSegment,
  findRoute,
  ifIntact,
  listHistory,
  newestEndOf,
  openScratch,
  type Scratch,
  type Segment,
  segmentEnd,
  SegmentMerge,
  segmentName,
  type Span,
  touchesPrefix,
} from "../../../storage/mod.ts";
import {
  decodeTombstone,
  type KeyRange,
  treeRange,
  userKeyOf,
  valueWriter,
  type WriterNames,
  writerNames,
} from "../../../sharding/backup/mod.ts";
import type { ArchiveReadOptions } from "./archived_keys.ts";

/** A write in the archived log. */
export interface ArchivedWrite extends WriterNames {
  /** The key, or the prefix of a drop. */
  readonly key: string;
  readonly version: number;
  readonly kind: "put" | "delete" | "drop";
}

/** The criteria of a search. */
export interface WriteSearch {
  readonly range: KeyRange;
  /** All kinds by default. A drop counts as a delete too. */
  readonly kind?: ArchivedWrite["kind"];
  /** Only the writes above this version. */
  readonly after: number;
  /** The part of the timeline that belongs to the searched history, as in `HistoryPart`; all of it by default. */
  readonly through?: number;
  readonly pendingLog?: string;
  /** The maximum number of results, at least 1. */
  readonly limit: number;
}

/** The outcome of a search. */
export interface FoundWrites {
  /** Newest first. */
  readonly writes: readonly ArchivedWrite[];
  /** The ranges (from, to] whose log is missing or corrupt, newest first. */
  readonly gaps: readonly Span[];
}

/** The number of segments that are downloaded at once. */
const downloadCountMax = 16;

/** A segment, and the versions (after, to] that are read from it. */
interface SearchStep {
  readonly segment: Segment;
  readonly after: number;
  readonly to: number;
}

/** Finds the newest matching writes. A corrupt segment is reported as a gap. @throws {ArchiveError} */
export async function findWrites(
  reading: ArchiveReadOptions,
  search: WriteSearch,
): Promise<FoundWrites> {
  const { store, folder, disk, scratchDirectory: directory, clock, signal, onProgress } = reading;
  const { after, through = Infinity, pendingLog } = search;
  const { segments, sizes } = await listHistory(store, [{ folder, through, pendingLog }], {
    above: after,
  });
  const { steps, gaps } = routeThroughLog(segments.filter(({ job }) => job === undefined), after);
  const sizeOf = (some: readonly SearchStep[]): number =>
    some.reduce((total, { segment }) => total + (sizes.get(segmentName(segment)) ?? 0), 0);
  const totalBytes = sizeOf(steps);
  let readBytes = 0;
  const scratch = openScratch({ disk, directory });
  const writes: ArchivedWrite[] = [];
  let searchedAfter = steps.at(0)?.to ?? search.after;
  try {
    for (let start = 0; start < steps.length && writes.length < search.limit;) {
      const batch = steps.slice(start, start + downloadCountMax);
      start += batch.length;
      const fetched = await Promise.all(batch.map(async (step) => {
        const segment = await ifIntact(fetchSegment(step.segment, { store, scratch, signal }));
        if (segment === undefined) gaps.push({ from: step.after, to: step.to });
        return segment && { ...step, fetched: segment };
      }));
      const intact = fetched.filter((step) => step !== undefined);
      writes.push(...await writesIn(intact, search, { scratch, clock }));
      for (const step of intact) step.fetched.remove();
      searchedAfter = batch[batch.length - 1].after;
      readBytes += sizeOf(batch);
      onProgress?.({ readBytes, totalBytes });
    }
  } finally {
    disk.removeDirectory(directory);
  }
  const isSearched = ({ to }: Span) => to > searchedAfter;
  return {
    writes: writes.slice(0, search.limit),
    gaps: gaps.filter(isSearched).sort((left, right) => right.to - left.to),
  };
}

/** Returns the steps from a version to the end of the log, newest first, and the gaps between them. */
function routeThroughLog(
  log: readonly Segment[],
  after: number,
): { readonly steps: readonly SearchStep[]; readonly gaps: Span[] } {
  const steps: SearchStep[] = [];
  const gaps: Span[] = [];
  const end = newestEndOf(log);
  for (let position = after; position < end;) {
    for (const segment of findRoute(log, { from: position, to: end }).steps) {
      steps.push({ segment, after: position, to: segmentEnd(segment) });
      position = segmentEnd(segment);
    }
    const resumesAt = log.filter(({ from }) => from > position).reduce(
      (first, { from }) => Math.min(first, from),
      end,
    );
    if (position < resumesAt) gaps.push({ from: position, to: resumesAt });
    position = resumesAt;
  }
  return { steps: steps.reverse(), gaps };
}

/** Returns the newest matching writes and drops in some segments, newest first. */
async function writesIn(
  steps: readonly (SearchStep & { readonly fetched: FetchedSegment })[],
  search: WriteSearch,
  { scratch, clock }: { readonly scratch: Scratch; readonly clock: Clock },
): Promise<ArchivedWrite[]> {
  const { limit, kind: wanted } = search;
  const range = treeRange(search.range);
  using merge = await SegmentMerge.open(steps, { scratch, clock, keeps: "all", range });
  let found: ArchivedWrite[] = (wanted === "put" ? [] : steps)
    .flatMap((step) => changesWithin(step.fetched.metadata.changes, step)?.drops ?? [])
    .filter(({ prefix }) => touchesPrefix(range, prefix))
    .map(({ prefix, version }) => ({
      key: userKeyOf(prefix),
      version,
      kind: "drop",
      ...writerNames(""),
    }));
  const keepNewest = () => {
    found.sort((left, right) => right.version - left.version || (left.key < right.key ? -1 : 1));
    found = found.slice(0, limit);
  };
  for (; merge.cursor !== undefined; merge.next()) {
    const { key, version, source, valueStart, valueEnd } = merge.cursor;
    const kind = merge.cursor.kind === EntryKind.tombstone ? "delete" : "put";
    if (wanted !== undefined && kind !== wanted) continue;
    const writer = kind === "put"
      ? valueWriter(source, valueStart, valueEnd)
      : decodeTombstone(source, valueStart, valueEnd).writer;
    found.push({ key: userKeyOf(key), version, kind, ...writerNames(writer) });
    // The merge is in key order, so all matches must be seen. This bounds the memory that they take.
    if (found.length >= 2 * limit + 1_024) keepNewest();
  }
  keepNewest();
  return found;
}
