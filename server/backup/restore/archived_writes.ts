/**
 * The search for writes in the archived log, to find the moment before one.
 *
 * The log is read from its end backwards, some pieces at a time, until enough is found. Pieces may overlap: each
 * version is taken from one of them.
 *
 * @module
 */
import {
  changesWithin,
  EntryKind,
  type FetchedSegment,
  fetchSegment,
  ifIntact,
  openScratch,
  type Segment,
  SegmentMerge,
  segmentsIn,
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
  /** Of a drop, its prefix. */
  readonly key: string;
  readonly version: number;
  readonly kind: "put" | "delete" | "drop";
}

/** The writes that are looked for. */
export interface WriteSearch {
  readonly range: KeyRange;
  /** All kinds by default. A drop counts as a delete too. */
  readonly kind?: ArchivedWrite["kind"];
  /** Only those above this version. */
  readonly after: number;
  /** Most writes to return, from 1. */
  readonly limit: number;
}

/** The outcome of a search. */
export interface FoundWrites {
  /** Newest first. */
  readonly writes: readonly ArchivedWrite[];
  /** Versions of which the archive has no readable log, newest first: those in (from, to]. */
  readonly gaps: readonly Span[];
}

/** Pieces that are fetched at once. */
const pieceCountMax = 16;

/** A piece, and the versions that are taken from it: those in (after, to]. */
interface SearchStep {
  readonly segment: Segment;
  readonly after: number;
  readonly to: number;
}

/** Finds the newest writes of a range. @throws {ArchiveError} What the store throws, but for damaged pieces. */
export async function findWrites(
  reading: ArchiveReadOptions,
  search: WriteSearch,
): Promise<FoundWrites> {
  const { store, folder, disk, scratchDirectory: directory, signal, onProgress } = reading;
  const names = (await store.list(`${folder}log/`)).map(({ name }) => name);
  const { steps, gaps } = stepsBack(segmentsIn(names), search.after);
  const scratch = openScratch({ disk, directory });
  const writes: ArchivedWrite[] = [];
  let searchedAfter = steps.at(0)?.to ?? search.after;
  try {
    for (let start = 0; start < steps.length && writes.length < search.limit;) {
      const few = steps.slice(start, start + pieceCountMax);
      start += few.length;
      const fetched = await Promise.all(few.map(async (step) => {
        const segment = await ifIntact(fetchSegment(step.segment, { store, scratch, signal }));
        if (segment === undefined) gaps.push({ from: step.after, to: step.to });
        return segment && { ...step, fetched: segment };
      }));
      const sound = fetched.filter((step) => step !== undefined);
      writes.push(...await writesIn(sound, { scratch, reading, search }));
      for (const step of sound) step.fetched.remove();
      searchedAfter = few[few.length - 1].after;
      onProgress?.({ readBytes: start, totalBytes: steps.length });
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

/** Returns the way from the end of the log back to a version, and what no piece has on it. */
function stepsBack(
  segments: readonly Segment[],
  after: number,
): { readonly steps: readonly SearchStep[]; readonly gaps: Span[] } {
  const steps: SearchStep[] = [];
  const gaps: Span[] = [];
  // From the newest end on: of those that reach as far, the longest comes first.
  const sorted = segments.filter(({ from, to }) => to > from && to > after)
    .sort((left, right) => right.to - left.to || left.from - right.from);
  let end = sorted.at(0)?.to ?? after;
  for (let next = 0; end > after;) {
    let best: Segment | undefined;
    for (; next < sorted.length && sorted[next].to >= end; next++) {
      if (sorted[next].from < (best?.from ?? end)) best = sorted[next];
    }
    if (best !== undefined) {
      const start = Math.max(best.from, after);
      steps.push({ segment: best, after: start, to: end });
      end = start;
    } else {
      const start = sorted.at(next)?.to ?? after;
      gaps.push({ from: start, to: end });
      if (next === sorted.length) break;
      end = start;
    }
  }
  return { steps, gaps };
}

/** Returns the newest writes in some pieces, newest first. */
async function writesIn(
  steps: readonly (SearchStep & { readonly fetched: FetchedSegment })[],
  { scratch, reading, search }: {
    readonly scratch: ReturnType<typeof openScratch>;
    readonly reading: ArchiveReadOptions;
    readonly search: WriteSearch;
  },
): Promise<ArchivedWrite[]> {
  const { clock } = reading;
  const { limit, kind: wanted } = search;
  const range = treeRange(search.range);
  const merge = await SegmentMerge.open(steps, { scratch, clock, keeps: "all", range });
  let found: ArchivedWrite[] = (wanted === "put" ? [] : steps)
    .flatMap((step) => changesWithin(step.fetched.metadata.changes, step)?.drops ?? [])
    .filter(({ prefix }) => touchesPrefix(range, prefix))
    .map(({ prefix, version }) => ({
      key: userKeyOf(prefix),
      version,
      kind: "drop",
      ...writerNames(""),
    }));
  const cut = () => {
    found.sort((left, right) => right.version - left.version || (left.key < right.key ? -1 : 1));
    found = found.slice(0, limit);
  };
  try {
    for (; merge.cursor !== undefined; merge.next()) {
      const { key, version, source, valueStart, valueEnd } = merge.cursor;
      const kind = merge.cursor.kind === EntryKind.tombstone ? "delete" : "put";
      if (wanted !== undefined && kind !== wanted) continue;
      const writer = kind === "put"
        ? valueWriter(source, valueStart, valueEnd)
        : decodeTombstone(source, valueStart, valueEnd).writer;
      found.push({ key: userKeyOf(key), version, kind, ...writerNames(writer) });
      // A wide range may have very many: few are kept at a time.
      if (found.length >= 2 * limit + 1_024) cut();
    }
  } finally {
    merge.close();
  }
  cut();
  return found;
}
