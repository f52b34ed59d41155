/**
 * The way through an archive, with the pieces at hand.
 *
 * A piece that is missing or damaged is left out, and the way found anew from where it was reached. What came
 * before stays: the way takes the piece that gets farthest, and that one was not it. The archive is listed again for
 * it: while a large backup is fetched, the pieces behind it may become part of a larger one.
 *
 * @module
 */
import type { Clock } from "../env/mod.ts";
import type { RetentionRule } from "../model/key_space.ts";
import { type CatalogChanges, changesOfSteps } from "./catalog_changes.ts";
import {
  type FetchedPiece,
  fetchManifest,
  fetchPiece,
  overlaps,
  removePieces,
} from "./fetched_piece.ts";
import type { ArchivedCluster, Backup } from "./manifest.ts";
import { ArchiveError, type ObjectStore, type StoredObject } from "./object_store.ts";
import {
  findRoute,
  parsePieceName,
  type Piece,
  pieceName,
  piecesIn,
  versionName,
} from "./piece.ts";
import type { MergeStep } from "./piece_merge.ts";
import type { PieceNote } from "./piece_table.ts";
import type { Scratch } from "./scratch.ts";

/** A way that is wanted. */
export interface RouteRequest {
  readonly store: ObjectStore;
  /** The folder of a past, or of what `keep` has set aside, with a "/" at its end. */
  readonly folder: string;
  /** The version whose state the caller has; 0 for none. */
  readonly from: number;
  readonly to: number;
  /** Leaves out tables without tree keys that begin so. */
  readonly prefix?: string;
  /** Avoids backups, which lack history, if log segments of at most this size continue from `from`. */
  readonly logBytesMax?: number;
  /** The version that those segments must reach. */
  readonly logEndMin?: number;
}

/** A way as listing and manifests show it. */
export interface PlannedRoute {
  readonly steps: readonly Piece[];
  /** The version that it leads to: `to`, or the last one before it that can be had. */
  readonly reached: number;
  /** Bytes to be fetched. */
  readonly totalBytes: number;
  /** The cluster and its retention rules, as of the last backup on the way; undefined without one. */
  readonly cluster: ArchivedCluster | undefined;
  readonly rules: readonly RetentionRule[];
  /** Reasons why pieces are left out: they are damaged or missing. */
  readonly leftOut: readonly string[];
}

/** A way whose pieces are in the scratch folder. */
export interface FollowedRoute {
  /** For `PieceMerge.open`. */
  readonly steps: readonly (MergeStep & { readonly fetched: FetchedPiece })[];
  /** As in {@linkcode PlannedRoute}. */
  readonly reached: number;
  readonly leftOut: readonly string[];
  /** That of the last piece; undefined if there is none. */
  readonly note: Omit<PieceNote, "changes"> | undefined;
  /** Those on the whole way; undefined if there is none. */
  readonly changes: CatalogChanges | undefined;
  /** Bytes that were fetched. */
  readonly readBytes: number;
  /** Removes the files. */
  remove(): Promise<void>;
}

/** Means to follow a way. */
export interface FollowOptions {
  readonly scratch: Scratch;
  /** As in `FetchOptions`. */
  readonly clock?: Clock;
  readonly signal?: AbortSignal;
  onProgress?(done: { readonly readBytes: number; readonly totalBytes: number }): void;
}

/** Pieces of the log that are fetched at once. */
const fetchCountMax = 4;

/** The pieces of a past that seem complete, and the sizes of the log's. */
export interface ListedPast {
  readonly pieces: readonly Piece[];
  /** Bytes of all objects of a piece, by its name. */
  readonly sizes: ReadonlyMap<string, number>;
}

/** Lists the pieces of a past that end above a version. @throws {ArchiveError} As the store. */
export async function listPast(
  store: ObjectStore,
  folder: string,
  { above = 0 }: { readonly above?: number } = {},
): Promise<ListedPast> {
  let objects: readonly StoredObject[] = [];
  for (const kind of ["backup/", "log/"]) {
    const prefix = folder + kind;
    // Names begin with the end of their piece, and "~" is behind all that may follow it.
    const after = above === 0 ? undefined : `${prefix}${versionName(above)}~`;
    // Two days of log that was not gathered are more than a call takes as arguments.
    objects = objects.concat(await store.list(prefix, { after }));
  }
  const sizes = new Map<string, number>();
  for (const { name, sizeBytes } of objects) {
    const piece = parsePieceName(name)?.piece;
    if (piece === undefined) continue;
    const whole = pieceName(piece);
    sizes.set(whole, (sizes.get(whole) ?? 0) + sizeBytes);
  }
  return { pieces: piecesIn(objects.map(({ name }) => name)), sizes };
}

/**
 * Finds a way. Reads listing and manifests only.
 *
 * @param lost Names of pieces that cannot be used. Those that are found are added.
 * @throws {ArchiveError} As the store.
 */
export async function planRoute(
  request: RouteRequest,
  lost: Set<string> = new Set(),
): Promise<PlannedRoute> {
  const { store, folder, prefix } = request;
  const { pieces, sizes } = await listPast(store, folder, { above: request.from });
  const leftOut: string[] = [];
  for (;;) {
    const usable = pieces.filter((piece) => !lost.has(pieceName(piece)));
    const { steps, reached } = preferredRoute(usable, { ...request, sizes });
    let totalBytes = 0;
    let newest: Backup | undefined;
    const lostCount = lost.size;
    for (const piece of steps) {
      const name = pieceName(piece);
      if (piece.job === undefined) {
        totalBytes += sizes.get(name) ?? 0;
        continue;
      }
      try {
        newest = await fetchManifest(name, store);
      } catch (error) {
        leftOut.push(damageOf(error));
        lost.add(name);
        break;
      }
      const wanted = newest.tables.filter(({ meta }) => overlaps(meta, prefix));
      totalBytes += wanted.reduce((total, { meta }) => total + meta.sizeBytes, 0);
    }
    if (lost.size > lostCount) continue;
    const { cluster, rules = [] } = newest ?? {};
    return { steps, reached, totalBytes, cluster, rules, leftOut };
  }
}

/**
 * Finds a way and fetches its pieces, all checksums verified. Failed calls of the store are not repeated.
 *
 * @throws {ArchiveError} As the store. @throws {StorageError} `disk_full`, `io` of the scratch folder.
 */
export async function followRoute(
  request: RouteRequest,
  { scratch, clock, signal, onProgress }: FollowOptions,
): Promise<FollowedRoute> {
  const { store, from, to, prefix } = request;
  const lost = new Set<string>();
  const planned = await planRoute(request, lost);
  const leftOut = [...planned.leftOut];
  let ahead = [...planned.steps];
  let reached = from;
  let readBytes = 0;
  const onBytes = (sizeBytes: number) => {
    readBytes += sizeBytes;
    onProgress?.({ readBytes, totalBytes: Math.max(planned.totalBytes, readBytes) });
  };
  const fetching = new Map<string, Promise<FetchedPiece>>();
  const begin = (piece: Piece): Promise<FetchedPiece> => {
    const name = pieceName(piece);
    const begun = fetching.get(name);
    if (begun !== undefined) return begun;
    const fetched = fetchPiece(piece, { store, scratch, clock, prefix, signal, onBytes });
    // Reported once it is its turn.
    fetched.catch(() => {});
    fetching.set(name, fetched);
    return fetched;
  };
  const steps: FollowedRoute["steps"][number][] = [];
  const remove = () => removePieces(steps.map(({ fetched }) => fetched), clock);
  try {
    for (let piece = ahead.shift(); piece !== undefined; piece = ahead.shift()) {
      const name = pieceName(piece);
      const begun = begin(piece);
      // A backup fetches several tables at once by itself.
      const backup = ahead.slice(0, fetchCountMax).findIndex(({ job }) => job !== undefined);
      const logCount = Math.min(fetchCountMax - 1, backup < 0 ? Infinity : backup);
      if (piece.job === undefined) ahead.slice(0, logCount).forEach(begin);
      try {
        const fetched = await begun;
        steps.push({ fetched, after: reached, to: Math.min(piece.to, to) });
        reached = Math.min(piece.to, to);
      } catch (error) {
        const reason = damageOf(error);
        lost.add(name);
        const next = await planRoute({ ...request, from: reached }, lost);
        ahead = [...next.steps];
        leftOut.push(...next.leftOut);
        // One that has become part of a larger piece is gone for good.
        if ((await store.list(name)).length > 0) leftOut.push(reason);
      }
      fetching.delete(name);
    }
  } catch (error) {
    await remove();
    throw error;
  } finally {
    // Those that were begun for a way that was given up.
    for (const unused of fetching.values()) (await unused.catch(() => undefined))?.remove();
  }
  const note = steps.at(-1)?.fetched.note;
  return { steps, reached, leftOut, note, changes: changesOfSteps(steps), readBytes, remove };
}

function preferredRoute(
  pieces: readonly Piece[],
  { logBytesMax, logEndMin = 0, sizes, ...span }: RouteRequest & Pick<ListedPast, "sizes">,
): ReturnType<typeof findRoute> {
  const shortest = findRoute(pieces, span);
  if (logBytesMax === undefined || span.from === 0) return shortest;
  const log = findRoute(pieces.filter(({ job }) => job === undefined), span);
  const sizeBytes = log.steps.reduce((sum, piece) => sum + (sizes.get(pieceName(piece)) ?? 0), 0);
  // A backup may be archived just before the segment that covers its end.
  const isLongEnough = log.steps.length > 0 && log.reached >= logEndMin;
  return isLongEnough && sizeBytes <= logBytesMax ? log : shortest;
}

/** Returns the message of an error that says that an object is damaged or missing. Throws any other one. */
function damageOf(error: unknown): string {
  if (error instanceof ArchiveError && error.code === "object_damaged") return error.message;
  throw error;
}
