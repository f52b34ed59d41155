/**
 * Passes what a reader finds in an archive on to the clusters that write there. The reader may be a command, a standby
 * or another cluster, so it uses the notices of `storage/archive/damage_notices.ts`, and needs no connection.
 *
 * @module
 */
import {
  isSurveyRequested,
  listLogAfter,
  type ObjectDamage,
  type ObjectStore,
  putDamageNotice,
  requestSurvey,
  timelineNames,
} from "../../storage/mod.ts";

/** Only the newest timelines can have an archiver. */
const timelineCountMax = 8;
/** A timeline that was written within this time gets a request. A starting archiver lists the archive anyway. */
const recentMicros = 3_600_000_000;
/** A running archiver uploads at least once a minute. */
const liveMicros = 120_000_000;

/**
 * Writes notices, and asks the archivers to list the archive.
 *
 * @returns The timelines whose archivers can be expected to respond, oldest first.
 * @throws {ArchiveError}
 */
export async function notifyArchivers(
  store: ObjectStore,
  { damaged, nowMicros }: { readonly damaged: readonly ObjectDamage[]; readonly nowMicros: number },
): Promise<string[]> {
  for (const one of damaged) await putDamageNotice(store, one);
  const live: string[] = [];
  for (const timeline of (await timelineNames(store)).slice(-timelineCountMax)) {
    const folder = `${timeline}/`;
    const last = (await listLogAfter({ store, folder }, nowMicros - recentMicros)).segments.at(-1);
    if (last === undefined) continue;
    // An open request shows that nobody serves them.
    if (await isSurveyRequested(store, timeline)) continue;
    await requestSurvey(store, timeline);
    if (last.to > nowMicros - liveMicros) live.push(timeline);
  }
  return live;
}
