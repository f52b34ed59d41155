/**
 * Long-term backups (`ankylo backup keep`): copies of the route to one version, in a folder that expiry never touches.
 *
 * ```
 * <timeline>/kept/<name>/log/…, backup/…, config/…   the copies, laid out like a timeline
 * <timeline>/kept/<name>/point/<name>                the version, written last
 * ```
 *
 * A segment's checksums depend on the name of its timeline. If the route crosses a promotion, each segment is
 * therefore copied to `kept/<name>/` in its own timeline, and the restore point lists the promotions.
 *
 * @module
 */
import { checkReached, planRoute } from "./archive_route.ts";
import { configurationName, getConfiguration } from "./configuration_objects.ts";
import { fetchManifest } from "./fetched_segment.ts";
import { type History, listHistoryConfigurations, readHistory } from "./history.ts";
import { inParallel } from "./in_parallel.ts";
import { listArchive } from "./inventory.ts";
import { putMetadata } from "./metadata_object.ts";
import { ArchiveError, ifIntact } from "./object_store.ts";
import { checkPointName, getRestorePoint, putRestorePoint } from "./restore_points.ts";
import { type Segment, segmentName, versionName } from "./segment.ts";
import { timelineOf } from "./timeline.ts";
import { type VerifyOptions, verifySegment } from "./verify.ts";

/** A version to keep, and the name for it. */
export interface LongTermBackupRequest extends VerifyOptions {
  readonly name: string;
  /** The timeline whose history has the version. */
  readonly timeline: string;
  readonly version: number;
  onProgress?(done: { readonly doneBytes: number; readonly totalBytes: number }): void;
}

/** A completed long-term backup. */
export interface LongTermBackup {
  /** The folder with its restore point, with a trailing "/". */
  readonly folder: string;
  readonly sizeBytes: number;
}

/** The number of tables that are copied at once. */
const copyCountMax = 4;

/**
 * Creates a long-term backup. After a failure, the same request can be repeated.
 *
 * @throws {ArchiveError} `not_covered` if no route leads to the version, `invalid_archive` if the name is taken.
 */
export async function createLongTermBackup(
  request: LongTermBackupRequest,
): Promise<LongTermBackup> {
  const { store, name, timeline, version } = request;
  checkPointName(name);
  const folder = keptFolder(timeline, name);
  const history = await readHistory(store, timeline);
  const parts = await copyRoute(history, request);
  const snapshot = (await listHistoryConfigurations(store, history, version))
    .findLast((listed) => listed.version <= version);
  const content = snapshot && await ifIntact(getConfiguration(store, snapshot));
  if (content) await putMetadata(store, configurationName(folder, snapshot.version), content);
  const parents = parts.slice(1).map(({ parent }) => parent).reverse();
  await putRestorePoint(store, folder, { name, version, ...parents.length > 0 && { parents } });
  let sizeBytes = 0;
  for (const part of parts) {
    for (const object of await store.list(keptFolder(part.folder, name))) {
      sizeBytes += object.sizeBytes;
    }
  }
  return { folder, sizeBytes };
}

function keptFolder(path: string, name: string): string {
  return `${timelineOf(path)}/kept/${name}/`;
}

/** Copies a route, avoiding segments that turn out to be corrupt. Returns the parts of the history that it spans. */
async function copyRoute(history: History, request: LongTermBackupRequest): Promise<History> {
  const { store, timeline, version } = request;
  const copied = new Set<string>();
  const unusable = new Set<string>();
  let doneBytes = 0;
  for (;;) {
    const route = await planRoute(
      { store, folder: `${timeline}/`, from: 0, to: version },
      unusable,
    );
    checkReached(route, version);
    const parts = history.slice(
      history.findIndex(({ folder }) => folder === route.steps[0].folder),
    );
    await checkNameIsFree(parts, request);
    // A table counts once for its copy, and once for the verification.
    const onBytes = (sizeBytes: number): void => {
      doneBytes += sizeBytes;
      request.onProgress?.({ doneBytes, totalBytes: Math.max(doneBytes, 2 * route.totalBytes) });
    };
    for (const segment of route.steps.filter((step) => !copied.has(segmentName(step)))) {
      const outcome = await copySegment(segment, { ...request, onBytes }) ? copied : unusable;
      outcome.add(segmentName(segment));
    }
    if (route.steps.every((step) => copied.has(segmentName(step)))) return parts;
  }
}

/** Refuses to share a folder with another long-term backup, because dropping one would then damage the other. */
async function checkNameIsFree(parts: History, request: LongTermBackupRequest): Promise<void> {
  const { store, name, timeline, version } = request;
  const folders = parts.map(({ folder }) => keptFolder(folder, name));
  for (const [other, history] of (await listArchive(store)).histories) {
    if (!history.some(({ folder }) => folders.includes(folder))) continue;
    const point = await getRestorePoint(store, other, name);
    const isRepetition = other === keptFolder(timeline, name) && point?.version === version;
    if (point === undefined || isRepetition) continue;
    const message = `Cannot keep ${name}: the name is taken by ${versionName(point.version)}`;
    throw new ArchiveError("invalid_archive", message);
  }
}

/** Copies a segment and verifies the copy. If the copy is corrupt, deletes it and returns false. */
async function copySegment(segment: Segment, request: LongTermBackupRequest): Promise<boolean> {
  const { store, signal, name } = request;
  const copy = { ...segment, folder: keptFolder(segment.folder, name) };
  const [source, target] = [segmentName(segment), segmentName(copy)];
  // A repeated request may find that only its own copy still has the version.
  if (source === target) return true;
  // A missing or corrupt file is skipped here, and noticed by the verification.
  const copyFile = async (file: string): Promise<void> => {
    signal?.throwIfAborted();
    if (store.copy !== undefined) return await store.copy(source + file, target + file);
    const bytes = await ifIntact(store.get(source + file));
    if (bytes !== undefined) await store.put(target + file, bytes);
  };
  const isLog = segment.job === undefined;
  const manifest = isLog ? undefined : await ifIntact(fetchManifest(source, store));
  const tables = manifest?.tables.map((table) => table.name) ?? [];
  // A log segment is a single object. A backup becomes visible with its manifest, so that comes last.
  const lastFile = isLog ? "" : "manifest.json";
  await inParallel(manifest?.tables ?? [], copyCountMax, async (table) => {
    await copyFile(table.name);
    request.onBytes?.(table.meta.sizeBytes);
  });
  await copyFile(lastFile);
  const problems = await verifySegment({ ...request, segment: copy });
  if (problems.length === 0) return true;
  for (const file of [lastFile, ...tables]) await store.delete(target + file);
  return false;
}
