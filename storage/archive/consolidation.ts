/**
 * Merges runs of small log segments into larger ones that contain every write of theirs.
 *
 * A busy cluster uploads a segment per second, which would make listings and restores slow. Consolidation also reads
 * every segment back, and so finds corruption early.
 *
 * The small segments are deleted an hour later, and only after their replacement was read back. Readers with an older
 * listing therefore still find them, and a replacement that the store has lost is written again.
 *
 * Invariants:
 *
 *  1. Segments with a gap between them are never merged.
 *  2. Segments beyond the archive position are left alone.
 *
 * @module
 */
import { type Clock, Slices } from "../env/mod.ts";
import { listSegments } from "./history.ts";
import { changesOfSteps } from "./catalog_changes.ts";
import { type FetchedSegment, fetchSegment, removeSegments } from "./fetched_segment.ts";
import { inParallel } from "./in_parallel.ts";
import { ArchiveError, asCorruption, type ObjectStore } from "./object_store.ts";
import { type Segment, segmentName } from "./segment.ts";
import {
  entriesPerStep,
  jobSlices,
  mergeIdempotencyRecords,
  type MergeStep,
  SegmentMerge,
} from "./segment_merge.ts";
import { buildLogSegment } from "./log_segment.ts";
import type { Scratch } from "./scratch.ts";
import type { SstableWriter } from "../sstable/sstable_writer.ts";

/** The size limit of a merged segment. */
const consolidatedSizeBytesMax = 32 * 1_048_576;
/** The longest span of a merged segment. Expiry can only delete entire segments. */
const spanMicrosMax = 86_400_000_000;
/** The time for which replaced segments stay. */
const replacedMs = 3_600_000;
/** The number of concurrent downloads. */
const fetchCountMax = 4;

/** Dependencies of a {@linkcode LogConsolidator}. */
interface ConsolidatorConfig {
  readonly store: ObjectStore;
  readonly folder: string;
  readonly scratch: Scratch;
  readonly clock: Clock;
  /** Lowers the size limit of a merged segment, which is held in memory during its upload. */
  readonly sizeBytesMax?: number;
}

/** Consolidates the log of one timeline. */
export class LogConsolidator {
  readonly #config: ConsolidatorConfig;
  readonly #sizeBytesMax: number;
  /** When each segment was first seen to be replaced, by name. */
  readonly #replacedAtMs = new Map<string, number>();

  constructor(config: ConsolidatorConfig) {
    this.#config = config;
    this.#sizeBytesMax = Math.min(consolidatedSizeBytesMax, config.sizeBytesMax ?? Infinity);
  }

  /**
   * Deletes the segments that were replaced an hour ago, and merges the newer ones.
   *
   * @param options.position The version up to which the log is archived.
   * @returns An error message for each listed segment that cannot be read.
   * @throws {ArchiveError} If the store fails. @throws {StorageError} `disk_full`, `io` of the scratch folder.
   */
  async run(
    { position, signal }: { readonly position: number; readonly signal?: AbortSignal },
  ): Promise<readonly string[]> {
    const { segments, sizes } = await listSegments(this.#config.store, this.#config.folder);
    const damaged = new Map<Segment, string | undefined>();
    let log = segments.filter(({ job, to }) => job === undefined && to <= position);
    await this.#deleteReplaced(log, { damaged, signal });
    for (;;) {
      log = log.filter((segment) => !damaged.has(segment));
      const group = groupsIn(coveringSegments(log), sizes, this.#sizeBytesMax).at(0);
      if (group === undefined) return [...damaged.values()].filter((error) => error !== undefined);
      const merged = await this.#mergeGroup(group, { damaged, signal });
      if (merged !== undefined) log.push(merged);
    }
  }

  /** Deletes segments that have been replaced for an hour. Adds replacements that cannot be read to `damaged`. */
  async #deleteReplaced(log: readonly Segment[], options: RunState): Promise<void> {
    const nowMs = this.#config.clock.monotonicMs();
    const covering = coveringSegments(log);
    const before = new Map(this.#replacedAtMs);
    this.#replacedAtMs.clear();
    const deletable = new Map<Segment, Segment[]>();
    let index = 0;
    for (const segment of log.toSorted((left, right) => left.from - right.from)) {
      // Of the covering segments that begin no later than this one, the last reaches farthest.
      while (index + 1 < covering.length && covering[index + 1].from <= segment.from) index++;
      const replacement = covering[index];
      if (replacement === segment || replacement.to < segment.to) continue;
      const name = segmentName(segment);
      const sinceMs = before.get(name) ?? nowMs;
      this.#replacedAtMs.set(name, sinceMs);
      if (nowMs - sinceMs < replacedMs) continue;
      deletable.getOrInsert(replacement, []).push(segment);
    }
    for (const [replacement, replaced] of deletable) {
      const fetched = await this.#fetch(replacement, options);
      if (fetched === undefined) continue;
      fetched.remove();
      for (const segment of replaced) await this.#config.store.delete(segmentName(segment));
    }
  }

  /** Merges a group and uploads the result. Returns undefined if one of its segments is corrupt. */
  async #mergeGroup(group: readonly Segment[], options: RunState): Promise<Segment | undefined> {
    const fetched: FetchedSegment[] = [];
    try {
      await inParallel(group, fetchCountMax, async (segment) => {
        const found = await this.#fetch(segment, options);
        if (found !== undefined) fetched.push(found);
      });
      if (fetched.length < group.length) return undefined;
      fetched.sort((left, right) => left.segment.to - right.segment.to);
      const last = fetched[fetched.length - 1];
      const merged = { ...group[0], to: last.segment.to };
      let reached = merged.from;
      const steps = fetched.map((one) => {
        const after = reached;
        reached = one.segment.to;
        return { fetched: one, after, to: reached };
      });
      const { scratch, clock } = this.#config;
      const metadata = { ...last.metadata, changes: changesOfSteps(steps) };
      const fill = (writer: SstableWriter) => this.#merge(steps, writer, options.signal);
      const bytes = await buildLogSegment(merged, { scratch, clock, metadata }, fill);
      await this.#config.store.put(segmentName(merged), bytes);
      return merged;
    } finally {
      await removeSegments(fetched, this.#config.clock);
    }
  }

  async #merge(
    steps: readonly MergeStep[],
    writer: SstableWriter,
    signal?: AbortSignal,
  ): Promise<void> {
    const { scratch, clock } = this.#config;
    const options = { scratch, clock, signal, ...jobSlices };
    const slices = new Slices(clock, options);
    for (const open of [SegmentMerge.open, mergeIdempotencyRecords]) {
      using merge = await open(steps, { ...options, keeps: "all" });
      for (let count = 1; merge.cursor !== undefined; merge.next(), count++) {
        const { key, version, kind, source, valueStart, valueEnd } = merge.cursor;
        writer.add(key, version, kind, source, valueStart, valueEnd);
        if (count % entriesPerStep === 0) await slices.next();
      }
    }
  }

  /** Downloads a segment. If it is corrupt or missing, adds it to `damaged` and returns undefined. */
  async #fetch(
    segment: Segment,
    { damaged, signal }: RunState,
  ): Promise<FetchedSegment | undefined> {
    const fetched = await fetchSegment(segment, { ...this.#config, signal }).catch(asCorruption);
    if (!(fetched instanceof ArchiveError)) return fetched;
    // `backup expire` may have deleted it since the listing.
    const isListed = (await this.#config.store.list(segmentName(segment))).length > 0;
    damaged.set(segment, isListed ? fetched.message : undefined);
    return undefined;
  }
}

interface RunState {
  /** The segments that cannot be read, with the error of those that still exist. */
  readonly damaged: Map<Segment, string | undefined>;
  readonly signal?: AbortSignal;
}

/** Returns the segments whose span lies within no other's, oldest first. */
function coveringSegments(log: readonly Segment[]): Segment[] {
  const sorted = log.toSorted((left, right) => left.from - right.from || right.to - left.to);
  let reached = -1;
  return sorted.filter(({ to }) => {
    const isNew = to > reached;
    reached = Math.max(reached, to);
    return isNew;
  });
}

/** Splits a log into runs of contiguous segments within the limits. Omits runs of one. */
function groupsIn(
  segments: readonly Segment[],
  sizes: ReadonlyMap<string, number>,
  sizeBytesMax: number,
): Segment[][] {
  const groups: Segment[][] = [];
  let sizeBytes = 0;
  for (const segment of segments) {
    const group = groups.at(-1);
    // A segment without a listed size was merged in this run, and counts as full.
    const ownBytes = sizes.get(segmentName(segment)) ?? consolidatedSizeBytesMax;
    const fitsGroup = group !== undefined && segment.from <= group[group.length - 1].to &&
      segment.to - group[0].from <= spanMicrosMax &&
      sizeBytes + ownBytes <= sizeBytesMax;
    if (fitsGroup) group.push(segment);
    else groups.push([segment]);
    sizeBytes = fitsGroup ? sizeBytes + ownBytes : ownBytes;
  }
  return groups.filter(({ length }) => length > 1);
}
