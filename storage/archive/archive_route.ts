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
  type FetchedSegment,
  fetchManifest,
  fetchSegment,
  overlaps,
  removeSegments,
} from "./fetched_segment.ts";
import type { ArchivedCluster, Backup } from "./manifest.ts";
import { ArchiveError, type ObjectStore, type StoredObject } from "./object_store.ts";
import {
  findRoute,
  parseSegmentName,
  type Segment,
  segmentName,
  segmentsIn,
  versionName,
} from "./segment.ts";
import type { MergeStep } from "./segment_merge.ts";
import type { SegmentMetadata } from "./log_segment.ts";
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
  readonly steps: readonly Segment[];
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
export interface FetchedRoute {
  /** For `SegmentMerge.open`. */
  readonly steps: readonly (MergeStep & { readonly fetched: FetchedSegment })[];
  /** As in {@linkcode PlannedRoute}. */
  readonly reached: number;
  readonly leftOut: readonly string[];
  /** That of the last piece; undefined if there is none. */
  readonly metadata: Omit<SegmentMetadata, "changes"> | undefined;
  /** Those on the whole way; undefined if there is none. */
  readonly changes: CatalogChanges | undefined;
  /** Bytes that were fetched. */
  readonly readBytes: number;
  /** Removes the files. */
  remove(): Promise<void>;
}

/** Means to follow a way. */
export interface FetchRouteOptions {
  readonly scratch: Scratch;
  /** As in `FetchOptions`. */
  readonly clock?: Clock;
  readonly signal?: AbortSignal;
  onProgress?(done: { readonly readBytes: number; readonly totalBytes: number }): void;
}

/** Pieces of the log that are fetched at once. */
const fetchCountMax = 4;

/** The pieces of a past that seem complete, and the sizes of the log's. */
export interface SegmentListing {
  readonly segments: readonly Segment[];
  /** Bytes of all objects of a piece, by its name. */
  readonly sizes: ReadonlyMap<string, number>;
}

/** Lists the pieces of a past that end above a version. @throws {ArchiveError} As the store. */
export async function listSegments(
  store: ObjectStore,
  folder: string,
  { above = 0 }: { readonly above?: number } = {},
): Promise<SegmentListing> {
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
    const segment = parseSegmentName(name)?.segment;
    if (segment === undefined) continue;
    const whole = segmentName(segment);
    sizes.set(whole, (sizes.get(whole) ?? 0) + sizeBytes);
  }
  return { segments: segmentsIn(objects.map(({ name }) => name)), sizes };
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
  const { segments, sizes } = await listSegments(store, folder, { above: request.from });
  const leftOut: string[] = [];
  for (;;) {
    const usable = segments.filter((segment) => !lost.has(segmentName(segment)));
    const { steps, reached } = preferredRoute(usable, { ...request, sizes });
    let totalBytes = 0;
    let newest: Backup | undefined;
    const lostCount = lost.size;
    for (const segment of steps) {
      const name = segmentName(segment);
      if (segment.job === undefined) {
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
export async function fetchRoute(
  request: RouteRequest,
  { scratch, clock, signal, onProgress }: FetchRouteOptions,
): Promise<FetchedRoute> {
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
  const fetching = new Map<string, Promise<FetchedSegment>>();
  const begin = (segment: Segment): Promise<FetchedSegment> => {
    const name = segmentName(segment);
    const begun = fetching.get(name);
    if (begun !== undefined) return begun;
    const fetched = fetchSegment(segment, { store, scratch, clock, prefix, signal, onBytes });
    // Reported once it is its turn.
    fetched.catch(() => {});
    fetching.set(name, fetched);
    return fetched;
  };
  const steps: FetchedRoute["steps"][number][] = [];
  const remove = () => removeSegments(steps.map(({ fetched }) => fetched), clock);
  try {
    for (let segment = ahead.shift(); segment !== undefined; segment = ahead.shift()) {
      const name = segmentName(segment);
      const begun = begin(segment);
      // A backup fetches several tables at once by itself.
      const backup = ahead.slice(0, fetchCountMax).findIndex(({ job }) => job !== undefined);
      const logCount = Math.min(fetchCountMax - 1, backup < 0 ? Infinity : backup);
      if (segment.job === undefined) ahead.slice(0, logCount).forEach(begin);
      try {
        const fetched = await begun;
        steps.push({ fetched, after: reached, to: Math.min(segment.to, to) });
        reached = Math.min(segment.to, to);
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
  const metadata = steps.at(-1)?.fetched.metadata;
  return { steps, reached, leftOut, metadata, changes: changesOfSteps(steps), readBytes, remove };
}

function preferredRoute(
  segments: readonly Segment[],
  { logBytesMax, logEndMin = 0, sizes, ...span }: RouteRequest & Pick<SegmentListing, "sizes">,
): ReturnType<typeof findRoute> {
  const shortest = findRoute(segments, span);
  if (logBytesMax === undefined || span.from === 0) return shortest;
  const log = findRoute(segments.filter(({ job }) => job === undefined), span);
  const sizeBytes = log.steps.reduce(
    (sum, segment) => sum + (sizes.get(segmentName(segment)) ?? 0),
    0,
  );
  // A backup may be archived just before the segment that covers its end.
  const isLongEnough = log.steps.length > 0 && log.reached >= logEndMin;
  return isLongEnough && sizeBytes <= logBytesMax ? log : shortest;
}

/** Returns the message of an error that says that an object is damaged or missing. Throws any other one. */
function damageOf(error: unknown): string {
  if (error instanceof ArchiveError && error.code === "object_damaged") return error.message;
  throw error;
}
