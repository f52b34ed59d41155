/**
 * Plans and downloads the route to a version through the history of a timeline.
 *
 * If a segment turns out to be missing or corrupt, the rest of the route is planned again without it. That needs a new
 * listing: during a long download, small log segments may have been consolidated into a larger one.
 * A backup that the store refuses to read is avoided too, but only if another route reaches as far.
 *
 * @module
 */
import type { Clock } from "../env/mod.ts";
import { type CatalogChanges, changesOfSteps } from "./catalog_changes.ts";
import {
  type FetchedSegment,
  fetchManifest,
  type FetchOptions,
  fetchSegment,
  overlaps,
  removeSegments,
} from "./fetched_segment.ts";
import { listHistory, readHistory, type SegmentListing } from "./history.ts";
import type { SegmentMetadata } from "./log_segment.ts";
import type { ArchivedCluster } from "./manifest.ts";
import { ArchiveError, asCorruption, type ObjectStore } from "./object_store.ts";
import {
  findRoute,
  isBaseBackup,
  type Route,
  type Segment,
  segmentEnd,
  segmentName,
  versionName,
} from "./segment.ts";
import { type MergeStep, SegmentMerge } from "./segment_merge.ts";

/** The two ends of a route, and preferences for choosing it. */
export interface RouteRequest {
  readonly store: ObjectStore;
  /** The timeline or long-term backup whose history is read, with a trailing "/". */
  readonly folder: string;
  /** The version whose state the caller already has; 0 for none. */
  readonly from: number;
  readonly to: number;
  /** Skips the tables that have no tree key with this prefix. */
  readonly prefix?: string;
  /** Prefers the log, which has every write, to backups, if it is at most this large and reaches `logEndMin`. */
  readonly logBytesMax?: number;
  readonly logEndMin?: number;
  /** Allows the route to start over at a later base backup, if that gets past a gap. */
  readonly mayRestart?: boolean;
  /** A recent listing of the history, which saves the first requests. */
  readonly listing?: SegmentListing;
}

/** A route according to the listing and the manifests. */
export interface PlannedRoute extends Route {
  /** The size of the download. */
  readonly totalBytes: number;
  /** The cluster that took the last backup on the route. */
  readonly cluster: ArchivedCluster | undefined;
  /** A message for each corrupt or missing segment that the route avoids. */
  readonly leftOut: readonly string[];
}

/** A route whose segments are in the scratch directory. */
export interface FetchedRoute extends Pick<PlannedRoute, "reached" | "leftOut"> {
  /** The input for `SegmentMerge.open`. */
  readonly steps: readonly FetchedStep[];
  /** The metadata of the last segment. */
  readonly metadata: Omit<SegmentMetadata, "changes"> | undefined;
  /** The catalog changes along the whole route. */
  readonly changes: CatalogChanges | undefined;
  /** Removes the downloaded files. */
  remove(): Promise<void>;
}

type FetchedStep = MergeStep & { readonly fetched: FetchedSegment };

/** Options of {@linkcode fetchRoute}. */
export interface FetchRouteOptions extends Pick<FetchOptions, "scratch" | "clock" | "signal"> {
  onProgress?(done: { readonly readBytes: number; readonly totalBytes: number }): void;
}

/** The number of log segments that are downloaded at once. */
const downloadCountMax = 4;

/**
 * Plans a route without reading any table.
 *
 * @param unusable The names of segments to avoid. Backups with a corrupt manifest are added.
 * @throws {ArchiveError}
 */
export async function planRoute(
  request: RouteRequest,
  unusable: Set<string> = new Set(),
): Promise<PlannedRoute> {
  const listing = await listingFor(request);
  const segments = listing.segments.filter((segment) => !unusable.has(segmentName(segment)));
  const route = chooseRoute({ ...listing, segments }, request);
  let totalBytes = logBytesOf(route, listing);
  let cluster: ArchivedCluster | undefined;
  for (const name of route.steps.filter(({ job }) => job !== undefined).map(segmentName)) {
    const manifest = await fetchManifest(name, request.store).catch(asAvoidable);
    if (manifest instanceof ArchiveError) {
      const detour = await planRoute({ ...request, listing }, unusable.add(name));
      if (manifest.code === "store_refused" && detour.reached < route.reached) throw manifest;
      return { ...detour, leftOut: [manifest.message, ...detour.leftOut] };
    }
    cluster = manifest.cluster;
    for (const { meta } of manifest.tables) {
      if (overlaps(meta, request.prefix)) totalBytes += meta.sizeBytes;
    }
  }
  return { ...route, totalBytes, cluster, leftOut: [] };
}

/**
 * Downloads a route and verifies all its checksums. It ends early at a gap. Failed requests are not retried.
 *
 * @throws {ArchiveError} @throws {StorageError} `disk_full` or `io` in the scratch directory.
 */
export async function fetchRoute(
  request: RouteRequest,
  { scratch, clock, signal, onProgress }: FetchRouteOptions,
): Promise<FetchedRoute> {
  const { store, prefix } = request;
  const unusable = new Set<string>();
  const plan = await planRoute(request, unusable);
  const leftOut = [...plan.leftOut];
  let readBytes = 0;
  const onBytes = (sizeBytes: number): void => {
    readBytes += sizeBytes;
    onProgress?.({ readBytes, totalBytes: Math.max(plan.totalBytes, readBytes) });
  };
  await using downloads = new Downloads({ store, scratch, clock, prefix, signal, onBytes });
  const steps: FetchedStep[] = [];
  const remove = (): Promise<void> => removeSegments(steps.map(({ fetched }) => fetched), clock);
  let ahead = [...plan.steps];
  let reached = request.from;
  try {
    for (let segment = ahead.shift(); segment !== undefined; segment = ahead.shift()) {
      const fetched = await downloads.take(segment, ahead).catch(
        segment.job === undefined ? asCorruption : asAvoidable,
      );
      if (fetched instanceof ArchiveError) {
        const name = segmentName(segment);
        const rest = { ...request, from: reached, listing: undefined };
        const next = await planRoute(rest, unusable.add(name));
        if (fetched.code === "store_refused" && next.reached < plan.reached) throw fetched;
        ahead = [...next.steps];
        leftOut.push(...next.leftOut);
        // A segment that is no longer listed was consolidated, which is not worth reporting.
        if ((await store.list(name)).length > 0) leftOut.push(fetched.message);
        continue;
      }
      // A base backup replaces everything before it.
      const after = isBaseBackup(segment) ? 0 : reached;
      const replaced = after === 0 ? steps.splice(0) : [];
      reached = Math.min(segmentEnd(segment), request.to);
      steps.push({ fetched, after, to: reached });
      await removeSegments(replaced.map((step) => step.fetched), clock);
    }
  } catch (error) {
    await remove();
    throw error;
  }
  const metadata = steps.at(-1)?.fetched.metadata;
  return { steps, reached, leftOut, metadata, changes: changesOfSteps(steps), remove };
}

/** Checks that a route has reached its target. @throws {ArchiveError} `not_covered` */
export function checkReached(
  { reached, leftOut }: Pick<PlannedRoute, "reached" | "leftOut">,
  target: number,
): void {
  if (reached >= target) return;
  const end = reached === 0
    ? "nothing before it is restorable"
    : `the archive ends at ${versionName(reached)}`;
  const skipped = leftOut.length === 0 ? "" : `; skipped: ${leftOut.join("; ")}`;
  throw new ArchiveError("not_covered", `Cannot restore ${versionName(target)}: ${end}${skipped}`);
}

/**
 * Tells whether (from, to] has a write or a catalog change, or cannot be read. The names of the segments do not show
 * that, because an idle primary archives empty ones.
 */
export async function hasWrites(
  request: RouteRequest,
  options: FetchRouteOptions & { readonly clock: Clock },
): Promise<boolean> {
  const listing = await listingFor(request);
  let { from } = request;
  // One segment at a time, because the search ends at the first write.
  for (const segment of findRoute(listing.segments, request).steps) {
    const to = Math.min(segmentEnd(segment), request.to);
    const route = await fetchRoute({ ...request, listing, from, to }, options);
    try {
      using merge = await SegmentMerge.open(route.steps, { ...options, keeps: "newest" });
      if (route.reached < to || route.changes || merge.cursor) return true;
    } finally {
      await route.remove();
    }
    from = to;
  }
  return from < request.to;
}

/** A `catch` handler that returns the error about a backup which another route may avoid, and rethrows any other. */
function asAvoidable(error: unknown): ArchiveError {
  return error instanceof ArchiveError && error.code === "store_refused"
    ? error
    : asCorruption(error);
}

async function listingFor({ store, folder, from, listing }: RouteRequest): Promise<SegmentListing> {
  return listing ?? await listHistory(store, await readHistory(store, folder), { above: from });
}

/** Applies the preferences of a request. They matter only to a caller that already has a state. */
function chooseRoute(listing: SegmentListing, request: RouteRequest): Route {
  const { from, to, logBytesMax, logEndMin = 0, mayRestart = false } = request;
  if (from > 0 && logBytesMax !== undefined) {
    const log = findRoute(listing.segments.filter(({ job }) => job === undefined), request);
    const isLongEnough = log.steps.length > 0 && log.reached >= logEndMin;
    if (isLongEnough && logBytesOf(log, listing) <= logBytesMax) return log;
  }
  const direct = findRoute(listing.segments, request);
  const restarted = mayRestart ? findRoute(listing.segments, { from: 0, to }) : direct;
  return restarted.reached > direct.reached ? restarted : direct;
}

function logBytesOf({ steps }: Route, { sizes }: SegmentListing): number {
  return steps.filter(({ job }) => job === undefined)
    .reduce((total, segment) => total + (sizes.get(segmentName(segment)) ?? 0), 0);
}

/** Downloads log segments before they are needed. Disposing of it removes those that were never taken. */
class Downloads {
  readonly #options: FetchOptions;
  readonly #started = new Map<string, Promise<FetchedSegment>>();

  constructor(options: FetchOptions) {
    this.#options = options;
  }

  /** Returns a segment, which the caller must remove, and starts on those that follow it. */
  take(segment: Segment, following: readonly Segment[]): Promise<FetchedSegment> {
    const download = this.#start(segment);
    this.#started.delete(segmentName(segment));
    for (const next of following.slice(0, downloadCountMax - 1)) {
      // A backup already downloads several tables at once.
      if (segment.job !== undefined || next.job !== undefined) break;
      // A failure is reported when that segment is taken.
      this.#start(next).catch(() => {});
    }
    return download;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const unused of this.#started.values()) (await unused.catch(() => undefined))?.remove();
  }

  #start(segment: Segment): Promise<FetchedSegment> {
    const name = segmentName(segment);
    return this.#started.getOrInsertComputed(name, () => fetchSegment(segment, this.#options));
  }
}
