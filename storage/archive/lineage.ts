/**
 * Descent between the timelines of an archive.
 *
 * A node that restarts with an empty data folder founds a new cluster, and begins a new timeline in its old archive.
 * That timeline is the newest, but it does not continue the one that has the data.
 *
 * A timeline continues an earlier one if both have the same cluster id, or if its backups hold writes from before
 * its own start and the other's end: a restore and a promotion preserve versions.
 *
 * @module
 */
import { type KnownManifests, surveyArchive, type SurveyedPast } from "./archive_survey.ts";
import type { ObjectStore } from "./object_store.ts";
import { parseVersionName, pieceName } from "./piece.ts";

/** Returns the restorable timelines that began earlier than one, with no sign that it continues them. */
export async function unrelatedTimelines(
  store: ObjectStore,
  folder: string,
): Promise<readonly SurveyedPast[]> {
  const manifests: KnownManifests = new Map();
  const timelines = await surveyArchive(store, { manifests });
  const manifestsOf = ({ backups }: SurveyedPast) =>
    backups.flatMap(({ piece }) => manifests.get(pieceName(piece)) ?? []);
  const own = timelines.filter((one) => one.folder === folder).flatMap(manifestsOf);
  const oldest = own.flatMap(({ tables }) => tables)
    .reduce((oldest, { meta }) => Math.min(oldest, meta.oldestVersion), Infinity);
  const start = startOf(folder);
  return timelines.filter((other) => {
    const end = other.reach.at(-1)?.to;
    if (end === undefined || other.folder.includes("/kept/")) return false;
    if (startOf(other.folder) > start || (oldest < start && oldest <= end)) return false;
    return manifestsOf(other)[0]?.cluster.clusterId !== own[0]?.cluster.clusterId;
  });
}

/** Returns the second in which a timeline began, from its name. */
function startOf(folder: string): number {
  return parseVersionName(`${folder.split("-")[0]}.000000`);
}
