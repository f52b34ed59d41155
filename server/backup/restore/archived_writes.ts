/**
 * Searches the archived log for the writes to a key range, for `ankylo archive find` and `ankylo undo`.
 *
 * It takes the route through the log, and reads it backwards, a few segments at a time, until it has found enough.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import {
  type CatalogChanges,
  changesWithin,
  endOfPrefix,
  EntryKind,
  type FetchedSegment,
  fetchSegment,
  findRoute,
  ifIntact,
  linkedKeyOf,
  linkSpaces,
  listHistory,
  newestEndOf,
  openScratch,
  readHistory,
  type Scratch,
  type Segment,
  segmentEnd,
  SegmentMerge,
  segmentName,
  type Span,
  touchesPrefix,
} from "../../../storage/mod.ts";
import {
  type Attribution,
  attributionOf,
  contains,
  decodeTombstone,
  decodeValue,
  type KeyRange,
  roleFlagsOf,
  type StoredEntry,
  treeRange,
  unknownAttribution,
  userKeyOf,
  valueWriter,
} from "../../../sharding/backup/mod.ts";
import type { ArchivedEntry, ArchiveReadOptions } from "./archived_keys.ts";

/** A write in the archived log. */
export interface ArchivedWrite extends Attribution {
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
  /** Only the writes that were made after this version, at whichever site. */
  readonly after: number;
  /** The part of the timeline that belongs to the searched history, as in `HistoryPart`; all of it by default. */
  readonly through?: number;
  readonly pendingLog?: string;
  /** The maximum number of results, at least 1. */
  readonly limit: number;
  /** The search goes on until it has counted this many; `limit` by default. */
  readonly countMax?: number;
  /** Is told of every match, in no order. */
  onMatch?(write: ArchivedWrite): void;
}

/** The outcome of a search. */
export interface FoundWrites {
  /** Newest first. */
  readonly writes: readonly ArchivedWrite[];
  /** The ranges (from, to] whose log is missing or corrupt, newest first. */
  readonly gaps: readonly Span[];
}

/** Takes a write, with its value if it is a put. */
export type WriteVisitor = (write: ArchivedWrite, value?: Omit<StoredEntry, "key">) => void;

/** Takes what the records of the linked keys in a range are read from. */
export interface RecordVisitor {
  readonly range: KeyRange;
  /** Takes each version of the keys, their records and their envelopes. */
  onEntry(entry: ArchivedEntry): void;
  onChanges(changes: CatalogChanges): void;
}

/** The log of a timeline and its ancestors. */
export interface ArchivedLog {
  /** Its last version. */
  readonly end: number;
  /**
   * Visits all writes in (from, to] in no order, and those at `from` if the log has them. If a part is missing or
   * corrupt, it stops and returns that.
   */
  read(span: Span, visit: WriteVisitor, records?: RecordVisitor): Promise<Span | undefined>;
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
  const { store, folder } = reading;
  const { range, after, through = Infinity, pendingLog, kind, limit, countMax = limit } = search;
  const { segments, sizes } = await listHistory(store, [{ folder, through, pendingLog }], {
    above: after,
  });
  const { steps, gaps } = routeThroughLog(segments.filter(({ job }) => job === undefined), after);
  let writes: ArchivedWrite[] = [];
  let count = 0;
  const keepNewest = (): void => {
    writes.sort((left, right) => right.version - left.version || (left.key < right.key ? -1 : 1));
    writes = writes.slice(0, limit);
  };
  const visit = (write: ArchivedWrite): void => {
    const isDrop = kind === "delete" && write.kind === "drop";
    if (kind !== undefined && write.kind !== kind && !isDrop) return;
    if (write.origins?.every(({ time = Infinity }) => time <= after)) return;
    count++;
    search.onMatch?.(write);
    // A batch is in key order, so all its matches must be seen. This bounds the memory that they take.
    if (writes.push(write) >= 2 * limit + 1_024) keepNewest();
  };
  let searchedAfter = steps.at(0)?.to ?? after;
  for await (const batch of readSteps(reading, { steps, sizes, range, visit })) {
    gaps.push(...batch.corrupt);
    searchedAfter = batch.after;
    if (count >= countMax) break;
  }
  keepNewest();
  const isSearched = ({ to }: Span) => to > searchedAfter;
  return { writes, gaps: gaps.filter(isSearched).sort((left, right) => right.to - left.to) };
}

/** Lists the log that leads to the timeline in `folder`. @throws {ArchiveError} */
export async function openLog(reading: ArchiveReadOptions): Promise<ArchivedLog> {
  const { store, folder } = reading;
  const { segments, sizes } = await listHistory(store, await readHistory(store, folder));
  const log = segments.filter(({ job }) => job === undefined);
  return {
    end: newestEndOf(log),
    async read({ from, to }, visit, records) {
      const route = routeThroughLog(log, from - 1);
      const isNeeded = (gap: Span): boolean => gap.to > from && gap.from < to;
      if (route.gaps.some(isNeeded)) return route.gaps.findLast(isNeeded);
      const steps = route.steps.filter(({ after }) => after < to)
        .map((step) => ({ ...step, to: Math.min(step.to, to) }));
      const search = { steps, sizes, range: {}, visit, records };
      for await (const { corrupt } of readSteps(reading, search)) {
        if (corrupt.some(isNeeded)) return corrupt.find(isNeeded);
      }
      return undefined;
    },
  };
}

/** Visits the writes of some steps. After each batch of them, it yields how far back it has read. */
async function* readSteps(
  reading: ArchiveReadOptions,
  { steps, sizes, range, visit, records }: {
    readonly steps: readonly SearchStep[];
    readonly sizes: ReadonlyMap<string, number>;
    readonly range: KeyRange;
    readonly visit: WriteVisitor;
    readonly records?: RecordVisitor;
  },
): AsyncGenerator<{ readonly after: number; readonly corrupt: readonly Span[] }> {
  const { store, disk, scratchDirectory: directory, clock, signal, onProgress } = reading;
  const sizeOf = (some: readonly SearchStep[]): number =>
    some.reduce((total, { segment }) => total + (sizes.get(segmentName(segment)) ?? 0), 0);
  const totalBytes = sizeOf(steps);
  let readBytes = 0;
  const scratch = openScratch({ disk, directory });
  try {
    for (let start = 0; start < steps.length; start += downloadCountMax) {
      const batch = steps.slice(start, start + downloadCountMax);
      const corrupt: Span[] = [];
      const fetched = await Promise.all(batch.map(async (step) => {
        const segment = await ifIntact(fetchSegment(step.segment, { store, scratch, signal }));
        if (segment === undefined) corrupt.push({ from: step.after, to: step.to });
        return segment && { ...step, fetched: segment };
      }));
      const intact = fetched.filter((step) => step !== undefined);
      await visitWrites(intact, visit, { keys: range, scratch, clock });
      if (records !== undefined) await visitRecords(intact, records, { scratch, clock });
      for (const step of intact) step.fetched.remove();
      readBytes += sizeOf(batch);
      onProgress?.({ readBytes, totalBytes });
      yield { after: batch[batch.length - 1].after, corrupt };
    }
  } finally {
    disk.removeDirectory(directory);
  }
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

/** Visits the drops and the writes of a range in some segments. */
async function visitWrites(
  steps: readonly (SearchStep & { readonly fetched: FetchedSegment })[],
  visit: WriteVisitor,
  { keys, scratch, clock }: {
    readonly keys: KeyRange;
    readonly scratch: Scratch;
    readonly clock: Clock;
  },
): Promise<void> {
  const range = treeRange(keys);
  const drops = steps
    .flatMap((step) => changesWithin(step.fetched.metadata.changes, step)?.drops ?? [])
    .filter(({ prefix }) => touchesPrefix(range, prefix));
  for (const { prefix, version } of drops) {
    visit({ key: userKeyOf(prefix), version, kind: "drop", node: "", token: "" });
  }
  const joins = await joinVersions(steps, { scratch, clock });
  using merge = await SegmentMerge.open(steps, { scratch, clock, keeps: "all", range });
  for (; merge.cursor !== undefined; merge.next()) {
    const { key, version, source, valueStart, valueEnd } = merge.cursor;
    const kind = merge.cursor.kind === EntryKind.tombstone ? "delete" : "put";
    const writer = kind === "put"
      ? valueWriter(source, valueStart, valueEnd)
      : decodeTombstone(source, valueStart, valueEnd).writer;
    const named = attributionOf(writer, version);
    // Before peer protocol 20, a received write that merged with a local one left the local writer.
    const isMisnamed = named.origins === undefined && named.node !== "" && joins.has(version);
    visit(
      { key: userKeyOf(key), version, kind, ...isMisnamed ? unknownAttribution : named },
      kind === "put"
        ? { ...decodeValue(source.subarray(valueStart, valueEnd), version), ...roleFlagsOf(writer) }
        : undefined,
    );
  }
}

/** Visits the catalog changes in some segments, and the entries from which records are read. */
async function visitRecords(
  steps: readonly (SearchStep & { readonly fetched: FetchedSegment })[],
  { range: keys, onEntry, onChanges }: RecordVisitor,
  reading: { readonly scratch: Scratch; readonly clock: Clock },
): Promise<void> {
  for (const step of steps) {
    const changes = changesWithin(step.fetched.metadata.changes, step);
    if (changes !== undefined) onChanges(changes);
  }
  const spaces = [linkSpaces.envelope, linkSpaces.record]
    .map((start) => ({ range: { start, end: endOfPrefix(start) }, keyOf: linkedKeyOf }));
  for (const { range, keyOf } of [{ range: treeRange(keys), keyOf: userKeyOf }, ...spaces]) {
    using merge = await SegmentMerge.open(steps, { ...reading, keeps: "all", range });
    for (; merge.cursor !== undefined; merge.next()) {
      const { key: entry, version, kind, source, valueStart, valueEnd } = merge.cursor;
      if (!contains(keys, keyOf(entry))) continue;
      const bytes = kind === EntryKind.tombstone ? undefined : source.slice(valueStart, valueEnd);
      onEntry({ entry, version, bytes });
    }
  }
}

/** Returns the versions of the commits that links made. Each of them also stores the link's position. */
async function joinVersions(
  steps: readonly (SearchStep & { readonly fetched: FetchedSegment })[],
  reading: { readonly scratch: Scratch; readonly clock: Clock },
): Promise<ReadonlySet<number>> {
  const range = { start: linkSpaces.state, end: endOfPrefix(linkSpaces.state) };
  const versions = new Set<number>();
  using merge = await SegmentMerge.open(steps, { ...reading, keeps: "all", range });
  for (; merge.cursor !== undefined; merge.next()) versions.add(merge.cursor.version);
  return versions;
}
