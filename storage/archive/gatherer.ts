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
import { listPast } from "./archive_route.ts";
import { mergeRecords } from "./archived_records.ts";
import { changesOfSteps } from "./catalog_changes.ts";
import { type FetchedPiece, fetchPiece, removePieces } from "./fetched_piece.ts";
import { inParallel } from "./in_parallel.ts";
import { ArchiveError, type ObjectStore } from "./object_store.ts";
import { type Piece, pieceName } from "./piece.ts";
import { entriesPerStep, jobThreadShare, type MergeStep, PieceMerge } from "./piece_merge.ts";
import { LogPieceWriter } from "./piece_table.ts";
import type { Scratch } from "./scratch.ts";

/** The largest piece that is made, if it has more than one. */
const gatheredSizeBytesMax = 32 * 1_048_576;
/** The longest span of one: what is older than the window of backups is deleted by pieces. */
const gatheredMicrosMax = 86_400_000_000;
/** The time for which replaced pieces stay. */
const replacedMs = 3_600_000;
/** Pieces that are fetched at once. */
const fetchCountMax = 4;

/** The result of one run. */
export interface GatherOutcome {
  /** Pieces that became part of a larger one. */
  readonly gatheredCount: number;
  /** Larger ones that were written. */
  readonly writtenCount: number;
  /** Replaced pieces that were deleted. */
  readonly deletedCount: number;
  /** Pieces that were found damaged or missing, in words. */
  readonly damaged: readonly string[];
}

/** Gathers the log of one past. Remembers since when each piece is replaced. */
export class Gatherer {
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
    this.#sizeBytesMax = Math.min(gatheredSizeBytesMax, sizeBytesMax);
  }

  /**
   * Deletes what was replaced an hour ago, and gathers the rest.
   *
   * @param options.position All up to it is archived.
   * @throws {ArchiveError} As the store. @throws {StorageError} `disk_full`, `io` of the scratch folder.
   */
  async run(
    { position, signal }: { readonly position: number; readonly signal?: AbortSignal },
  ): Promise<GatherOutcome> {
    const { pieces, sizes } = await listPast(this.#store, this.#folder);
    const damaged = new Map<Piece, string>();
    let log = pieces.filter(({ job, to }) => job === undefined && to <= position);
    const deletedCount = await this.#deleteReplaced(log, { damaged, signal });
    const outcome = { gatheredCount: 0, writtenCount: 0 };
    for (;;) {
      log = log.filter((piece) => !damaged.has(piece));
      const group = groupsIn(farthest(log), sizes, this.#sizeBytesMax).at(0);
      if (group === undefined) break;
      const whole = await this.#gather(group, { damaged, signal });
      if (whole === undefined) continue;
      log.push(whole);
      outcome.gatheredCount += group.length;
      outcome.writtenCount++;
    }
    return { ...outcome, deletedCount, damaged: [...damaged.values()] };
  }

  /** Deletes pieces that have been replaced for an hour. Adds replacements that cannot be read to `damaged`. */
  async #deleteReplaced(log: readonly Piece[], options: Reading): Promise<number> {
    const nowMs = this.#clock.monotonicMs();
    const whole = farthest(log);
    const before = new Map(this.#replacedAtMs);
    this.#replacedAtMs.clear();
    const ripe = new Map<Piece, Piece[]>();
    let place = 0;
    for (const piece of log.toSorted((left, right) => left.from - right.from)) {
      // The last one that begins there, or before, gets farthest.
      while (place + 1 < whole.length && whole[place + 1].from <= piece.from) place++;
      const by = whole[place];
      if (by === piece || by.to < piece.to) continue;
      const name = pieceName(piece);
      const sinceMs = before.get(name) ?? nowMs;
      this.#replacedAtMs.set(name, sinceMs);
      if (nowMs - sinceMs < replacedMs) continue;
      const replaced = ripe.get(by);
      if (replaced === undefined) ripe.set(by, [piece]);
      else replaced.push(piece);
    }
    let count = 0;
    for (const [by, replaced] of ripe) {
      const fetched = await this.#fetch(by, options);
      if (fetched === undefined) continue;
      fetched.remove();
      for (const piece of replaced) await this.#store.delete(pieceName(piece));
      count += replaced.length;
    }
    return count;
  }

  /** Writes one piece for some. Returns undefined if one of them cannot be read. */
  async #gather(group: readonly Piece[], options: Reading): Promise<Piece | undefined> {
    const fetched: FetchedPiece[] = [];
    try {
      await inParallel(group, fetchCountMax, async (piece) => {
        const found = await this.#fetch(piece, options);
        if (found !== undefined) fetched.push(found);
      });
      if (fetched.length < group.length) return undefined;
      fetched.sort((left, right) => left.piece.to - right.piece.to);
      const last = fetched[fetched.length - 1];
      const whole = { ...group[0], to: last.piece.to };
      let reached = whole.from;
      const steps = fetched.map((one) => {
        const after = reached;
        reached = one.piece.to;
        return { fetched: one, after, to: reached };
      });
      const scratch = this.#scratch;
      const note = { ...last.note, changes: changesOfSteps(steps) };
      const writer = new LogPieceWriter(whole, { scratch, note });
      const bytes = await this.#merge(steps, writer, options.signal);
      await this.#store.put(pieceName(whole), bytes);
      return whole;
    } finally {
      await removePieces(fetched, this.#clock);
    }
  }

  async #merge(
    steps: readonly MergeStep[],
    writer: LogPieceWriter,
    signal: AbortSignal | undefined,
  ): Promise<Uint8Array> {
    const clock = this.#clock;
    try {
      const options = { scratch: this.#scratch, clock, signal, threadShare: jobThreadShare };
      const slices = new Slices(clock, options);
      for (const open of [PieceMerge.open, mergeRecords]) {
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
  async #fetch(piece: Piece, { damaged, signal }: Reading): Promise<FetchedPiece | undefined> {
    try {
      return await fetchPiece(piece, {
        store: this.#store,
        scratch: this.#scratch,
        clock: this.#clock,
        signal,
      });
    } catch (error) {
      if (!(error instanceof ArchiveError) || error.code !== "object_damaged") throw error;
      damaged.set(piece, error.message);
      return undefined;
    }
  }
}

interface Reading {
  readonly damaged: Map<Piece, string>;
  readonly signal?: AbortSignal;
}

/** Returns the pieces that no other one replaces, in order: both ends rise. */
function farthest(log: readonly Piece[]): Piece[] {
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
  pieces: readonly Piece[],
  sizes: ReadonlyMap<string, number>,
  sizeBytesMax: number,
): Piece[][] {
  const groups: Piece[][] = [];
  let sizeBytes = 0;
  for (const piece of pieces) {
    const group = groups.at(-1);
    // One that was just written is not in the listing, and is large enough.
    const ownBytes = sizes.get(pieceName(piece)) ?? gatheredSizeBytesMax;
    const isNext = group !== undefined && piece.from <= group[group.length - 1].to &&
      piece.to - group[0].from <= gatheredMicrosMax &&
      sizeBytes + ownBytes <= sizeBytesMax;
    if (isNext) group.push(piece);
    else groups.push([piece]);
    sizeBytes = isNext ? sizeBytes + ownBytes : ownBytes;
  }
  return groups.filter(({ length }) => length > 1);
}
