/**
 * Deleting what no promised moment needs. It may run anywhere, twice at once, and end at any step.
 *
 *  1. The window is counted back from the newest moment in the archive: so the backups of a dead cluster stay. Or
 *     from the clock here, or the store's, if that is earlier: versions that ran ahead for a moment would make all
 *     else old. A leap of time is believed only a day later: a node may have started with a wrong clock.
 *  2. The way to the window's start is taken over backups that were read back, and of which all tables are listed.
 *     Without such a way nothing is deleted.
 *  3. Pieces of the log that end at or before its last backup go, and backups that end **before** its first one, the
 *     full one. Others as of the same version stay: another node may rely on them.
 *
 * The rest is always a history without its beginning. So two nodes that see different listings do no harm.
 * The mark `verified` goes first, then the manifest: nothing is listed of which a part is gone. Kept moments are not
 * touched.
 *
 * @module
 */
import type { Clock } from "../env/mod.ts";
import { listConfigurations } from "./configuration_objects.ts";
import { fetchManifest } from "./fetched_segment.ts";
import { inParallel } from "./in_parallel.ts";
import { ArchiveError, ifIntact, type ObjectStore, type StoredObject } from "./object_store.ts";
import { deleteTimelineRecord, listTimelineRecords } from "./timeline.ts";
import { listPendingLogs } from "./pending_log.ts";
import {
  findRoute,
  isBaseBackup,
  parseSegmentName,
  type Route,
  type Segment,
  segmentName,
} from "./segment.ts";

/** A past, and the moments that are to stay in it. */
export interface ExpireRequest {
  readonly store: ObjectStore;
  readonly clock: Clock;
  /** Its folder, without "/" (default: the newest). */
  readonly timeline?: string;
  /** Every moment of this span can be restored. */
  readonly keepMs: number;
  /** Full backups that stay at least. */
  readonly keepFullCount: number;
  /** The log after this version stays, whatever its age. */
  readonly keepFrom?: number;
  /** The end of the window, if a later timeline determines it. */
  readonly nowMicros?: number;
  /** Only tells what would be deleted. */
  readonly isDryRun?: boolean;
  readonly signal?: AbortSignal;
}

/** The result of {@linkcode expireArchive}. */
export interface ExpireOutcome {
  /** Objects that were deleted, or would be. */
  readonly deletedCount: number;
  readonly deletedBytes: number;
  /** Every moment from this version on stays; undefined if nothing may be deleted. */
  readonly start: number | undefined;
  /** Why nothing was deleted, in words. */
  readonly reason: string | undefined;
}

const leapText =
  "the clock has jumped: for one day, the recovery window is measured from before the jump";
const callCountMax = 8;
/** The archive of a cluster that runs has a newer piece: an idle one puts one a minute. */
export const liveMicros = 600_000_000;
/** The pieces of a cluster that runs are no longer, also after gathering. */
const dayMicros = 86_400_000_000;

/** Deletes what is older than the window. @throws {ArchiveError} As the store, and `invalid_archive`. */
export async function expireArchive(request: ExpireRequest): Promise<ExpireOutcome> {
  const { store, isDryRun = false, signal } = request;
  const folder = `${request.timeline ?? await newestTimeline(store)}/`;
  const objects = [...await store.list(`${folder}backup/`), ...await store.list(`${folder}log/`)];
  const listed = new Set(objects.map(({ name }) => name));
  const found = await findStart(request, listed);
  if (typeof found === "string") {
    return { deletedCount: 0, deletedBytes: 0, start: undefined, reason: found };
  }
  const { steps: [full], reached: start, hasClockJumped } = found;
  const isGone = ({ job, to }: Segment) => job === undefined ? to <= start : to < full.to;
  const gone = objects.filter(({ name }) => {
    const segment = parseSegmentName(name)?.segment;
    return segment !== undefined && isGone(segment);
  });
  // The last snapshot before the oldest backup is the configuration of that backup.
  const snapshots = await listConfigurations(store, folder);
  for (const old of snapshots.filter(({ version }) => version <= full.to).slice(0, -1)) {
    gone.push(old);
  }
  for (const log of await listPendingLogs(store, folder.slice(0, -1))) {
    if (Math.max(log.start, log.end) <= start) gone.push(...log.objects);
  }
  if (!isDryRun) {
    await deleteSegments(store, gone.map(({ name }) => name), signal);
  }
  const needed = "nothing is older than the full backup that the window needs";
  const reason = gone.length > 0 ? undefined : hasClockJumped ? `${needed}; ${leapText}` : needed;
  return { deletedCount: gone.length, deletedBytes: sizeOf(gone), start, reason };
}

/**
 * Deletes a whole past, or a moment that was kept, as `PAST/kept/NAME`. Moments that were kept of a past stay.
 *
 * @throws {ArchiveError} `invalid_archive` if there is none, or a cluster still writes into it.
 */
export async function dropTimeline(
  request: Pick<ExpireRequest, "store" | "clock" | "isDryRun" | "signal"> & {
    readonly timeline: string;
  },
): Promise<{ readonly deletedCount: number; readonly deletedBytes: number }> {
  const { store, clock, timeline, isDryRun = false } = request;
  const refuse = (why: string) =>
    new ArchiveError("invalid_archive", `Cannot delete the timeline ${timeline}: ${why}`);
  const listing = await listTimeline(store, timeline);
  if (listing.objects.length === 0) throw refuse("it does not exist");
  if (!timeline.includes("/kept/") && listing.end > clock.wallMicros() - liveMicros) {
    throw refuse("a cluster has written into it in the last ten minutes");
  }
  // First its names: nobody looks for it any more.
  if (!isDryRun) await deleteTimelineRecord(store, timeline);
  return await deleteTimelineObjects(request, listing);
}

/** The objects of a timeline, without its kept backups. */
export interface TimelineListing {
  readonly objects: readonly StoredObject[];
  /** The last versions of its segments and backups. */
  readonly ends: readonly number[];
  /** Its newest version, including pending logs. */
  readonly end: number;
}

/** Lists a timeline. @throws {ArchiveError} */
export async function listTimeline(store: ObjectStore, timeline: string): Promise<TimelineListing> {
  const objects = (await store.list(`${timeline}/`))
    .filter(({ name }) => !name.startsWith(`${timeline}/kept/`));
  const ends = objects.flatMap(({ name }) => parseSegmentName(name)?.segment.to ?? []);
  const end = (await listPendingLogs(store, timeline)).flatMap(({ start, end }) => [start, end])
    .concat(ends).reduce((newest, to) => Math.max(newest, to), 0);
  return { objects, ends, end };
}

/** Deletes the listed objects of a timeline, its restore points first. @throws {ArchiveError} */
export async function deleteTimelineObjects(
  { store, timeline, isDryRun, signal }: Parameters<typeof dropTimeline>[0],
  { objects }: TimelineListing,
): ReturnType<typeof dropTimeline> {
  const names = isDryRun === true ? [] : objects.map(({ name }) => name);
  await deleteAll(store, names.filter((name) => name.startsWith(`${timeline}/point/`)), signal);
  await deleteSegments(store, names, signal);
  return { deletedCount: objects.length, deletedBytes: sizeOf(objects) };
}

/** Returns the time from which the window is counted back, at most `idleMicros` after the last of some versions. */
export function recoveryWindowEnd(
  { store, clock }: Pick<ExpireRequest, "store" | "clock">,
  { ends, idleMicros = 0 }: { readonly ends: readonly number[]; readonly idleMicros?: number },
): { readonly nowMicros: number; readonly hasClockJumped: boolean } {
  const newest = ends.reduce((newest, to) => Math.max(newest, to), 0) + idleMicros;
  const seen = Math.min(newest, clock.wallMicros(), (store.respondedAtMs ?? Infinity) * 1_000);
  const nowMicros = beforeLeap(seen, ends);
  return { nowMicros, hasClockJumped: nowMicros < seen };
}

/** Returns the way to the window's start, or why there is none. */
async function findStart(
  request: ExpireRequest,
  listed: ReadonlySet<string>,
): Promise<Route & { readonly hasClockJumped: boolean } | string> {
  const { store, keepMs, keepFullCount, keepFrom = Infinity } = request;
  const parsed = [...listed].map(parseSegmentName).filter((one) => one !== undefined);
  const log = parsed.filter(({ segment }) => segment.job === undefined).map(({ segment }) =>
    segment
  );
  let backups = parsed.filter(({ part }) => part === "verified").map(({ segment }) => segment);
  const fullEnds = [...new Set(backups.filter(isBaseBackup).map(({ to }) => to))]
    .sort((left, right) => left - right);
  if (fullEnds.length === 0) return "no full backup has been verified yet: verify the archive";
  const ends = [...log, ...backups].map(({ to }) => to);
  const { nowMicros, hasClockJumped } = request.nowMicros === undefined
    ? recoveryWindowEnd(request, { ends })
    : { nowMicros: request.nowMicros, hasClockJumped: false };
  const keptFullEnd = keepFullCount === 0 ? Infinity : fullEnds.at(-keepFullCount) ?? 0;
  const to = Math.min(nowMicros - keepMs * 1_000, keptFullEnd, keepFrom);
  for (;;) {
    const route = findRoute(backups, { from: 0, to });
    if (route.steps.length === 0) {
      const reason = "no verified full backup is older than the data that must be retained";
      return hasClockJumped ? `${reason}; ${leapText}` : reason;
    }
    const flawed = await findFlawed(route.steps, { store, listed });
    if (flawed === undefined) return { ...route, hasClockJumped };
    backups = backups.filter((segment) => segment !== flawed);
  }
}

/** Returns now, or the last moment before a leap if no piece has ended between two days and one day ago. */
function beforeLeap(nowMicros: number, ends: readonly number[]): number {
  const last = ends.filter((end) => end <= nowMicros - dayMicros)
    .reduce((last, end) => Math.max(last, end), 0);
  return last > 0 && last < nowMicros - 2 * dayMicros ? last : nowMicros;
}

/** Returns the first backup that lacks something in the listing. */
async function findFlawed(
  steps: readonly Segment[],
  { store, listed }: { readonly store: ObjectStore; readonly listed: ReadonlySet<string> },
): Promise<Segment | undefined> {
  for (const segment of steps) {
    const folder = segmentName(segment);
    const manifest = await ifIntact(fetchManifest(folder, store));
    if (!manifest?.tables.every(({ name }) => listed.has(folder + name))) return segment;
  }
  return undefined;
}

/** Returns the name of the newest timeline. @throws {ArchiveError} */
export async function newestTimeline(store: ObjectStore): Promise<string> {
  const [newest] = await listTimelineRecords(store);
  if (newest !== undefined) return newest.name;
  throw new ArchiveError(
    "invalid_archive",
    "Cannot find an archive: nothing was archived here yet",
  );
}

/** Deletes objects, and of their backups first the marks and manifests, also those that no listing shows. */
async function deleteSegments(
  store: ObjectStore,
  names: readonly string[],
  signal?: AbortSignal,
): Promise<void> {
  const folders = new Set<string>();
  for (const name of names) {
    const segment = parseSegmentName(name)?.segment;
    if (segment?.job !== undefined) folders.add(segmentName(segment));
  }
  for (const part of ["verified", "manifest.json"]) {
    await deleteAll(store, [...folders].map((folder) => folder + part), signal);
  }
  await deleteAll(store, names, signal);
}

async function deleteAll(
  store: ObjectStore,
  names: Iterable<string>,
  signal?: AbortSignal,
): Promise<void> {
  await inParallel(names, callCountMax, async (name) => {
    signal?.throwIfAborted();
    await store.delete(name);
  });
}

function sizeOf(objects: readonly StoredObject[]): number {
  return objects.reduce((total, { sizeBytes }) => total + sizeBytes, 0);
}
