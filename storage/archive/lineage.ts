/**
 * Descent between the timelines of an archive.
 *
 * A node that restarts with an empty data folder founds a new cluster, and begins a new timeline in its old archive.
 * That timeline is the newest, but it does not continue the one that has the data.
 *
 * A timeline continues an earlier one if promotions lead from that one to it, if both have the same cluster id, or if
 * its backups hold writes from before its own start and the other's end: a restore and a promotion preserve versions.
 *
 * @module
 */
import { listSegments } from "./history.ts";
import { type ManifestCache, readInventory, type TimelineInventory } from "./inventory.ts";
import type { ObjectStore } from "./object_store.ts";
import { listTimelineRecords, type TimelineRecord } from "./timeline.ts";
import { parseVersionName, segmentName } from "./segment.ts";

/** Returns the restorable timelines that began earlier than one, with no sign that it continues them. */
export async function unrelatedTimelines(
  store: ObjectStore,
  folder: string,
): Promise<readonly TimelineInventory[]> {
  const manifests: ManifestCache = new Map();
  const timelines = await readInventory(store, { manifests });
  const manifestsOf = ({ backups }: TimelineInventory) =>
    backups.flatMap(({ segment }) => manifests.get(segmentName(segment)) ?? []);
  const own = timelines.filter((one) => one.folder === folder).flatMap(manifestsOf);
  const oldest = own.flatMap(({ tables }) => tables)
    .reduce((oldest, { meta }) => Math.min(oldest, meta.oldestVersion), Infinity);
  const start = startOf(folder);
  const ancestors = new Set([folder]);
  for (const { name, parent } of timelines.length > 1 ? await recordsOf(store) : []) {
    if (parent !== undefined && ancestors.has(`${name}/`)) ancestors.add(`${parent.timeline}/`);
  }
  return timelines.filter((other) => {
    const end = other.restorableSpans.at(-1)?.to;
    if (end === undefined || other.folder.includes("/kept/")) return false;
    if (ancestors.has(other.folder)) return false;
    if (startOf(other.folder) > start || (oldest < start && oldest <= end)) return false;
    return manifestsOf(other)[0]?.cluster.clusterId !== own[0]?.cluster.clusterId;
  });
}

/**
 * Explains why the last restorable version of a timeline is not the latest: the timeline of its successor has a log,
 * which a restore cannot read without a full backup there. Returns undefined if there is no such timeline.
 */
export async function whyNotLatest(
  store: ObjectStore,
  { folder, end }: { readonly folder: string; readonly end: number },
): Promise<string | undefined> {
  for (const { name, parent } of await recordsOf(store)) {
    if (parent === undefined || `${parent.timeline}/` !== folder || end > parent.promotedAt) {
      continue;
    }
    const { segments } = await listSegments(store, `${name}/`, { above: end });
    if (segments.length === 0) continue;
    return `The latest writes are in timeline ${name}, which has no full backup yet. Wait for one, ` +
      `or start a standby with --follow ARCHIVE/${parent.timeline}, and promote it once it has ` +
      `replayed the new timeline. To omit those writes, restore from ARCHIVE/${parent.timeline}`;
  }
  return undefined;
}

/** Returns the records of all timelines, newest first. */
function recordsOf(
  store: ObjectStore,
): Promise<readonly Pick<TimelineRecord, "name" | "parent">[]> {
  return listTimelineRecords(store, { isLenient: true });
}

/** Returns the second in which a timeline began, from its name. */
function startOf(folder: string): number {
  return parseVersionName(`${folder.split("-")[0]}.000000`);
}
