/**
 * Gathering: many small pieces of the log become one with every write of theirs.
 *
 * The pieces are read back for it, which checks them. What a larger piece replaces is deleted an hour after
 * that was first seen, and only once the larger one was read back too: so readers with an older listing still
 * find all, and a piece that a store has lost is made again.
 *
 * Invariants:
 *
 *  1. Pieces with a gap between them never become one.
 *  2. Nothing beyond the position is touched.
 *
 * @module
 */
import { type Clock, Slices } from "../env/mod.ts";
import { listSegments } from "./history.ts";
import { mergeIdempotencyRecords } from "./idempotency_records.ts";
import { changesOfSteps } from "./catalog_changes.ts";
import { type FetchedSegment, fetchSegment, removeSegments } from "./fetched_segment.ts";
import { inParallel } from "./in_parallel.ts";
import { ArchiveError, type ObjectStore } from "./object_store.ts";
import { type Segment, segmentName } from "./segment.ts";
import { entriesPerStep, jobThreadShare, type MergeStep, SegmentMerge } from "./segment_merge.ts";
import { LogSegmentWriter } from "./log_segment.ts";
import type { Scratch } from "./scratch.ts";

/** The largest piece that is made, if it has more than one. */
const consolidatedSizeBytesMax = 32 * 1_048_576;
/** The longest span of one: what is older than the window of backups is deleted by pieces. */
const gatheredMicrosMax = 86_400_000_000;
/** The time for which replaced pieces stay. */
const replacedMs = 3_600_000;
/** Pieces that are fetched at once. */
const fetchCountMax = 4;

/** The result of one run. */
export interface ConsolidationOutcome {
  /** Pieces that became part of a larger one. */
  readonly consolidatedCount: number;
  /** Larger ones that were written. */
  readonly writtenCount: number;
  /** Replaced pieces that were deleted. */
  readonly deletedCount: number;
  /** Pieces that were found damaged or missing, in words. */
  readonly damaged: readonly string[];
}

/** Gathers the log of one past. Remembers since when each piece is replaced. */
export class LogConsolidator {
  readonly #store: ObjectStore;
  readonly #folder: string;
  readonly #scratch: Scratch;
  readonly #clock: Clock;
  readonly #sizeBytesMax: number;
  readonly #replacedAtMs = new Map<string, number>();

  constructor(
    { store, folder, scratch, clock, sizeBytesMax = Infinity }: {
      readonly store: ObjectStore;
      readonly folder: string;
      readonly scratch: Scratch;
      readonly clock: Clock;
      /** Lowers the size of the largest piece, which is held in memory while it is stored. */
      readonly sizeBytesMax?: number;
    },
  ) {
    this.#store = store;
    this.#folder = folder;
    this.#scratch = scratch;
    this.#clock = clock;
    this.#sizeBytesMax = Math.min(consolidatedSizeBytesMax, sizeBytesMax);
  }

  /**
   * Deletes what was replaced an hour ago, and gathers the rest.
   *
   * @param options.position All up to it is archived.
   * @throws {ArchiveError} As the store. @throws {StorageError} `disk_full`, `io` of the scratch folder.
   */
  async run(
    { position, signal }: { readonly position: number; readonly signal?: AbortSignal },
  ): Promise<ConsolidationOutcome> {
    const { segments, sizes } = await listSegments(this.#store, this.#folder);
    const damaged = new Map<Segment, string>();
    let log = segments.filter(({ job, to }) => job === undefined && to <= position);
    const deletedCount = await this.#deleteReplaced(log, { damaged, signal });
    const outcome = { consolidatedCount: 0, writtenCount: 0 };
    for (;;) {
      log = log.filter((segment) => !damaged.has(segment));
      const group = groupsIn(farthest(log), sizes, this.#sizeBytesMax).at(0);
      if (group === undefined) break;
      const whole = await this.#gather(group, { damaged, signal });
      if (whole === undefined) continue;
      log.push(whole);
      outcome.consolidatedCount += group.length;
      outcome.writtenCount++;
    }
    return { ...outcome, deletedCount, damaged: [...damaged.values()] };
  }

  /** Deletes pieces that have been replaced for an hour. Adds replacements that cannot be read to `damaged`. */
  async #deleteReplaced(log: readonly Segment[], options: Reading): Promise<number> {
    const nowMs = this.#clock.monotonicMs();
    const whole = farthest(log);
    const before = new Map(this.#replacedAtMs);
    this.#replacedAtMs.clear();
    const ripe = new Map<Segment, Segment[]>();
    let place = 0;
    for (const segment of log.toSorted((left, right) => left.from - right.from)) {
      // The last one that begins there, or before, gets farthest.
      while (place + 1 < whole.length && whole[place + 1].from <= segment.from) place++;
      const by = whole[place];
      if (by === segment || by.to < segment.to) continue;
      const name = segmentName(segment);
      const sinceMs = before.get(name) ?? nowMs;
      this.#replacedAtMs.set(name, sinceMs);
      if (nowMs - sinceMs < replacedMs) continue;
      const replaced = ripe.get(by);
      if (replaced === undefined) ripe.set(by, [segment]);
      else replaced.push(segment);
    }
    let count = 0;
    for (const [by, replaced] of ripe) {
      const fetched = await this.#fetch(by, options);
      if (fetched === undefined) continue;
      fetched.remove();
      for (const segment of replaced) await this.#store.delete(segmentName(segment));
      count += replaced.length;
    }
    return count;
  }

  /** Writes one piece for some. Returns undefined if one of them cannot be read. */
  async #gather(group: readonly Segment[], options: Reading): Promise<Segment | undefined> {
    const fetched: FetchedSegment[] = [];
    try {
      await inParallel(group, fetchCountMax, async (segment) => {
        const found = await this.#fetch(segment, options);
        if (found !== undefined) fetched.push(found);
      });
      if (fetched.length < group.length) return undefined;
      fetched.sort((left, right) => left.segment.to - right.segment.to);
      const last = fetched[fetched.length - 1];
      const whole = { ...group[0], to: last.segment.to };
      let reached = whole.from;
      const steps = fetched.map((one) => {
        const after = reached;
        reached = one.segment.to;
        return { fetched: one, after, to: reached };
      });
      const scratch = this.#scratch;
      const metadata = { ...last.metadata, changes: changesOfSteps(steps) };
      const writer = new LogSegmentWriter(whole, { scratch, metadata });
      const bytes = await this.#merge(steps, writer, options.signal);
      await this.#store.put(segmentName(whole), bytes);
      return whole;
    } finally {
      await removeSegments(fetched, this.#clock);
    }
  }

  async #merge(
    steps: readonly MergeStep[],
    writer: LogSegmentWriter,
    signal: AbortSignal | undefined,
  ): Promise<Uint8Array> {
    const clock = this.#clock;
    try {
      const options = { scratch: this.#scratch, clock, signal, threadShare: jobThreadShare };
      const slices = new Slices(clock, options);
      for (const open of [SegmentMerge.open, mergeIdempotencyRecords]) {
        using merge = await open(steps, { ...options, keeps: "all" });
        for (let count = 1; merge.cursor !== undefined; merge.next(), count++) {
          const { key, version, kind, source, valueStart, valueEnd } = merge.cursor;
          writer.add(key, version, kind, source, valueStart, valueEnd);
          if (count % entriesPerStep === 0) await slices.next();
        }
      }
      return await writer.finish({ pause: () => clock.yield() });
    } catch (error) {
      writer.abandon();
      throw error;
    }
  }

  /** Fetches a piece. One that is damaged is noted, and undefined. */
  async #fetch(
    segment: Segment,
    { damaged, signal }: Reading,
  ): Promise<FetchedSegment | undefined> {
    try {
      return await fetchSegment(segment, {
        store: this.#store,
        scratch: this.#scratch,
        clock: this.#clock,
        signal,
      });
    } catch (error) {
      if (!(error instanceof ArchiveError) || error.code !== "object_damaged") throw error;
      damaged.set(segment, error.message);
      return undefined;
    }
  }
}

interface Reading {
  readonly damaged: Map<Segment, string>;
  readonly signal?: AbortSignal;
}

/** Returns the pieces that no other one replaces, in order: both ends rise. */
function farthest(log: readonly Segment[]): Segment[] {
  const sorted = log.toSorted((left, right) => left.from - right.from || right.to - left.to);
  let reached = -1;
  return sorted.filter(({ to }) => {
    const isNew = to > reached;
    reached = Math.max(reached, to);
    return isNew;
  });
}

/** Returns neighbours that can become one piece. */
function groupsIn(
  segments: readonly Segment[],
  sizes: ReadonlyMap<string, number>,
  sizeBytesMax: number,
): Segment[][] {
  const groups: Segment[][] = [];
  let sizeBytes = 0;
  for (const segment of segments) {
    const group = groups.at(-1);
    // One that was just written is not in the listing, and is large enough.
    const ownBytes = sizes.get(segmentName(segment)) ?? consolidatedSizeBytesMax;
    const isNext = group !== undefined && segment.from <= group[group.length - 1].to &&
      segment.to - group[0].from <= gatheredMicrosMax &&
      sizeBytes + ownBytes <= sizeBytesMax;
    if (isNext) group.push(segment);
    else groups.push([segment]);
    sizeBytes = isNext ? sizeBytes + ownBytes : ownBytes;
  }
  return groups.filter(({ length }) => length > 1);
}
