/**
 * Keeping a moment: the way to it is copied into a folder that `expire` does not touch.
 *
 * ```
 * <past>/kept/<name>/log/…, backup/…    the pieces, under their names
 * <past>/kept/<name>/point/<name>       the version, written last
 * ```
 *
 * The folder is a past in small: it is restored and verified like every other one.
 *
 * @module
 */
import type { Clock } from "../env/mod.ts";
import { listSegments } from "./history.ts";
import { configurationName, listConfigurations } from "./configuration_objects.ts";
import { fetchManifest } from "./fetched_segment.ts";
import { inParallel } from "./in_parallel.ts";
import { ArchiveError, ifIntact, type ObjectStore } from "./object_store.ts";
import { checkPointName, getRestorePoint, putRestorePoint } from "./restore_points.ts";
import { listTimelineRecords } from "./timeline.ts";
import { findRoute, type Segment, segmentName, versionName } from "./segment.ts";
import type { Scratch } from "./scratch.ts";
import { verifySegment } from "./verify.ts";

/** A moment that is to stay. */
export interface LongTermBackupRequest {
  readonly store: ObjectStore;
  readonly clock: Clock;
  /** Holds pieces of the log while their copies are checked. */
  readonly scratch: Scratch;
  readonly name: string;
  /** The version (default: the newest one in the archive). */
  readonly at?: number;
  /** Folder of a past, without "/" (default: the newest that has the version). */
  readonly timeline?: string;
  /** The past of the cluster that asks. It comes before newer ones: those may be of a copy. */
  readonly own?: string;
  readonly signal?: AbortSignal;
}

/** A moment that was kept. */
export interface LongTermBackup {
  readonly name: string;
  readonly version: number;
  /** The folder with its pieces, with a "/" at its end. */
  readonly folder: string;
  readonly sizeBytes: number;
}

const copyCountMax = 4;

/**
 * Keeps a moment. After a failure the same call goes on.
 *
 * @throws {ArchiveError} `not_covered` if nothing leads to it, `invalid_archive` if the name is taken, and as the
 * store.
 */
export async function createLongTermBackup(
  request: LongTermBackupRequest,
): Promise<LongTermBackup> {
  const { store, name } = request;
  checkPointName(name);
  const { timeline, version } = await findMoment(request);
  const folder = `${timeline}/kept/${name}/`;
  const taken = await getRestorePoint(store, folder, name);
  if (taken !== undefined && taken.version !== version) {
    const message = `Cannot keep ${name}: the name is taken by ${versionName(taken.version)}`;
    throw new ArchiveError("invalid_archive", message);
  }
  const copied = new Set<string>();
  for (const lost = new Set<string>();;) {
    // A piece that was lost may have become part of a larger one meanwhile.
    const { segments } = await listSegments(store, `${timeline}/`);
    const usable = segments.filter((segment) => !lost.has(segmentName(segment)));
    const { steps, reached } = findRoute(usable, { from: 0, to: version });
    if (reached !== version) throw notCovered(version, reached);
    const damaged = await copyRoute(steps, { ...request, folder, copied });
    if (damaged === undefined) break;
    lost.add(segmentName(damaged));
  }
  const snapshot = (await listConfigurations(store, `${timeline}/`))
    .findLast((listed) => listed.version <= version);
  const bytes = snapshot && await ifIntact(store.get(snapshot.name));
  if (snapshot && bytes) await store.put(configurationName(folder, snapshot.version), bytes);
  await putRestorePoint(store, folder, { name, version });
  const sizeBytes = (await store.list(folder)).reduce((sum, object) => sum + object.sizeBytes, 0);
  return { name, version, folder, sizeBytes };
}

/** Finds a past that has the moment: the own one, or else the newest. */
async function findMoment(
  { store, at, timeline, own }: LongTermBackupRequest,
): Promise<{ readonly timeline: string; readonly version: number }> {
  let nearest = 0;
  // The newest moment of a cluster is in no other past.
  const only = timeline ?? (at === undefined ? own : undefined);
  const names = only === undefined
    ? (await listTimelineRecords(store)).map(({ name }) => name)
    : [only];
  for (const name of names.sort((left, right) => Number(right === own) - Number(left === own))) {
    const { segments } = await listSegments(store, `${name}/`);
    const { reached } = findRoute(segments, { from: 0, to: at ?? Infinity });
    if (reached > 0 && reached === (at ?? reached)) return { timeline: name, version: reached };
    nearest = Math.max(nearest, reached);
  }
  throw notCovered(at, nearest);
}

/** Copies the pieces that are not among `copied`, and adds them. Returns the first one that is damaged. */
async function copyRoute(
  steps: readonly Segment[],
  request: LongTermBackupRequest & { readonly folder: string; readonly copied: Set<string> },
): Promise<Segment | undefined> {
  for (const segment of steps) {
    if (request.copied.has(segmentName(segment))) continue;
    if (!await copyPiece(segment, request)) return segment;
    request.copied.add(segmentName(segment));
  }
  return undefined;
}

/** Copies a piece and reads the copy back. False if it is damaged: then no copy stays. */
async function copyPiece(
  segment: Segment,
  request: LongTermBackupRequest & { readonly folder: string },
): Promise<boolean> {
  const { store, signal, folder } = request;
  const name = segmentName(segment);
  const copy = { ...segment, folder };
  const names = segment.job === undefined ? [""] : await partNames(name, store);
  // Reading the copy back finds what it lacks.
  const copyPart = async (part: string) => {
    signal?.throwIfAborted();
    const target = segmentName(copy) + part;
    if (store.copy !== undefined) return await store.copy(name + part, target);
    const bytes = await ifIntact(store.get(name + part));
    if (bytes !== undefined) await store.put(target, bytes);
  };
  const [last, ...others] = names.toReversed();
  await inParallel(others, copyCountMax, copyPart);
  if (last !== undefined) await copyPart(last);
  const access = { ...request, segment: copy };
  const problems = await verifySegment(access);
  if (problems.length === 0) return true;
  for (const part of names.toReversed()) await store.delete(segmentName(copy) + part);
  return false;
}

/** Returns the names of a backup's objects, the manifest last; none if that is damaged. */
async function partNames(folder: string, store: ObjectStore): Promise<string[]> {
  const manifest = await ifIntact(fetchManifest(folder, store));
  return manifest ? [...manifest.tables.map(({ name }) => name), "manifest.json"] : [];
}

function notCovered(version: number | undefined, reached: number): ArchiveError {
  const wanted = version === undefined ? "a point in time" : versionName(version);
  const found = reached === 0
    ? "no full backup covers it"
    : `the closest earlier restorable time is ${versionName(reached)}`;
  return new ArchiveError("not_covered", `Cannot keep ${wanted}: ${found}`);
}
