/**
 * Deletes what the recovery window no longer needs, from the current timeline and the ended ones before it.
 *
 *  1. The _horizon_ is the start of the window, or earlier if more base backups must be kept.
 *  2. Each timeline that extends beyond the horizon needs an _oldest backup_: the last verified one in its history
 *     that is no later than the horizon, or than the position of a standby that has yet to replay it.
 *  3. The backups on which that one builds stay, and so does everything after it. Without one, the whole history stays.
 *  4. What no timeline needs is deleted. Long-term backups are never touched.
 *
 * A history only ever loses its beginning. Expiry may therefore be interrupted at any step, see a stale listing, or
 * run twice at once.
 *
 * @module
 */
import type { Clock } from "../env/mod.ts";
import { configurationsIn, supersededConfigurations } from "./configuration_objects.ts";
import { readDamageNotices } from "./damage_notices.ts";
import { earlierTimelines, type RelatedTimeline } from "./ended_timelines.ts";
import { fetchManifest } from "./fetched_segment.ts";
import { type History, listHistory, readHistory, segmentsOfHistory } from "./history.ts";
import { predecessorOf } from "./lineage.ts";
import {
  ArchiveError,
  type ObjectDamage,
  type ObjectStore,
  type StoredObject,
} from "./object_store.ts";
import { pendingLogsIn } from "./pending_log.ts";
import { deleteRestoreTraces } from "./restore_traces.ts";
import {
  findRoute,
  isBaseBackup,
  newestEndOf,
  parseSegmentName,
  type Route,
  type Segment,
  segmentName,
  segmentsIn,
} from "./segment.ts";
import { silenceMicrosMax, type StandbyPosition, standbyPositions } from "./standby_positions.ts";
import {
  deleteTimelineRecord,
  ifReadable,
  type ListedTimeline,
  listTimelineRecords,
} from "./timeline.ts";
import {
  deleteObjects,
  type DeleteOptions,
  type Deletion,
  listTimeline,
} from "./timeline_objects.ts";

/** A timeline and its retention policy. */
export interface ExpireRequest extends DeleteOptions {
  readonly clock: Clock;
  /** The current timeline; the newest by default. */
  readonly timeline?: string;
  /** The timeline from which its cluster has its data. Records of earlier releases do not name it. */
  readonly source?: string;
  /** Leaves all other timelines alone. */
  readonly isSingleTimeline?: boolean;
  /** The length of the recovery window, which may be `Infinity`. */
  readonly keepMs: number;
  /** The minimum number of verified base backups. */
  readonly keepFullCount: number;
  /** Damage that may have no notice. A backup with known damage does not count as verified. */
  readonly damaged?: readonly ObjectDamage[];
}

/** The result of {@linkcode expireTimelines}. */
export interface ExpireOutcome extends Deletion {
  /** The version of the current timeline's oldest backup, since which everything stays. */
  readonly start: number | undefined;
  /** Why nothing was deleted. */
  readonly reason: string | undefined;
  /** The timelines that were deleted entirely. */
  readonly expiredTimelines: readonly string[];
  /** Why data from before the window stays. */
  readonly retained: readonly string[];
}

/** What expiry knows about the archive. */
interface Survey {
  readonly store: ObjectStore;
  readonly records: readonly ListedTimeline[];
  /** The current timeline, and then the earlier ones, newest first. */
  readonly timelines: readonly RelatedTimeline[];
  /** The names of all their objects. */
  readonly names: ReadonlySet<string>;
  readonly verifiedBackups: readonly Segment[];
  readonly standbys: readonly StandbyPosition[];
  readonly windowStart: number;
  readonly hasClockJumped: boolean;
}

/** The route to an oldest backup, and the folders whose later segments depend on it. */
interface Need {
  readonly route: Route;
  readonly folders: readonly string[];
}

const minuteMicros = 60_000_000;
const dayMicros = 86_400_000_000;

/** Applies the retention policy. @throws {ArchiveError} */
export async function expireTimelines(request: ExpireRequest): Promise<ExpireOutcome> {
  const survey = await surveyArchive(request);
  const horizon = Math.min(survey.windowStart, oldestCountedBackup(survey, request.keepFullCount));
  const { needs, retained } = await findNeeds(survey, horizon);
  let obsolete: readonly StoredObject[] = [];
  const expiredTimelines: string[] = [];
  /** The oldest consecutive timelines that have expired, whose records can be deleted. Oldest first. */
  let emptied: readonly string[] = [];
  /** By timeline, the version up to which its log is deleted. */
  const logStarts = new Map<string, number>();
  for (const timeline of survey.timelines) {
    const { name, objects, whyInUse } = timeline;
    const routes = needs.filter(({ folders }) => folders.includes(`${name}/`)).map((need) =>
      need.route
    );
    const isExpired = whyInUse === undefined && routes.length === 0;
    emptied = isExpired ? [name, ...emptied] : [];
    if (!whyInUse) logStarts.set(name, Math.min(...routes.map(({ reached }) => reached)));
    if (objects.length === 0) continue;
    if (isExpired) expiredTimelines.push(name);
    if (whyInUse) retained.push(`timeline ${name} may belong to a running cluster: ${whyInUse}`);
    else obsolete = obsolete.concat(isExpired ? objects : objectsBefore(timeline, routes));
  }
  const deletion = await deleteObjects(obsolete, request);
  if (!request.isDryRun) {
    const goneIds = survey.records.filter(({ name }) => emptied.includes(name))
      .map(({ clusterId }) => clusterId);
    await deleteRestoreTraces(
      survey.store,
      ({ timeline, at, clusterId }) =>
        at <= (logStarts.get(timeline) ?? 0) || goneIds.includes(clusterId),
    );
  }
  // Records go last, because the next run finds a timeline only through the records of all later ones.
  for (const name of request.isDryRun ? [] : emptied) {
    await deleteTimelineRecord(survey.store, name);
  }
  const start = needs[0].route.reached || undefined;
  const reason = obsolete.length > 0 ? undefined : whyNothingExpires(survey, start);
  return { ...deletion, start, reason, expiredTimelines, retained };
}

async function surveyArchive(request: ExpireRequest): Promise<Survey> {
  const { store, timeline, source, isSingleTimeline = false } = request;
  // To choose the newest timeline, all records must be decrypted.
  const records = await listTimelineRecords(store, { isLenient: timeline !== undefined });
  const name = timeline ?? records.at(0)?.name;
  if (name === undefined) {
    throw new ArchiveError(
      "invalid_archive",
      "Cannot find an archive: nothing was archived here yet",
    );
  }
  const current = { source, name, beganAt: 0, ...records.find((one) => one.name === name) };
  const { segments } = await listHistory(store, await readHistory(store, name, { records }));
  // An idle cluster archives only once a minute. That must not keep an ended timeline within the window.
  const idleMicros = records.length > 1 && !isSingleTimeline ? minuteMicros : 0;
  const { nowMicros, hasClockJumped } = findWindowEnd(request, { segments, idleMicros });
  const timelines = [
    { ...await listTimeline(store, `${name}/`), name, end: Infinity, inheritedThrough: Infinity },
    ...isSingleTimeline ? [] : await earlierTimelines({ store, current, records, nowMicros }),
  ];
  const names = new Set(timelines.flatMap(({ objects }) => objects.map((object) => object.name)));
  const damaged = [...request.damaged ?? [], ...await readDamageNotices(store, request.damaged)];
  const verifiedBackups = segmentsIn(names, "verified").filter((backup) =>
    backup.job !== undefined && !damaged.some(({ name }) => name.startsWith(segmentName(backup)))
  );
  const isPromoted = ({ clusterId, timeline }: StandbyPosition): boolean =>
    [current, ...records].some((one) =>
      one.clusterId === clusterId && predecessorOf(one) === timeline
    );
  const standbys = (await standbyPositions(store))
    .filter((standby) =>
      nowMicros - standby.publishedAt < silenceMicrosMax && !isPromoted(standby)
    );
  const windowStart = nowMicros - request.keepMs * 1_000;
  return {
    store,
    records,
    timelines,
    names,
    verifiedBackups,
    standbys,
    windowStart,
    hasClockJumped,
  };
}

/**
 * Returns the time from which the window is counted back. That is the end of the archive, so that the backups of a
 * dead cluster stay, but never later than the local clock or the store's.
 */
function findWindowEnd(
  { store, clock }: ExpireRequest,
  { segments, idleMicros }: { readonly segments: readonly Segment[]; readonly idleMicros: number },
): { readonly nowMicros: number; readonly hasClockJumped: boolean } {
  const newest = newestEndOf(segments) + idleMicros;
  const apparent = Math.min(newest, clock.wallMicros(), (store.respondedAtMs ?? Infinity) * 1_000);
  // A node may have started with a wrong clock, so a jump is trusted only a day later. Without a jump, some segment
  // has ended between two days and one day ago, because even a consolidated one spans at most a day.
  const dayOld = newestEndOf(segments.filter(({ to }) => to <= apparent - dayMicros));
  const hasClockJumped = dayOld > 0 && dayOld < apparent - 2 * dayMicros;
  return { nowMicros: hasClockJumped ? dayOld : apparent, hasClockJumped };
}

/** Returns the version of the oldest among the last `count` base backups, or 0 if there are fewer. */
function oldestCountedBackup({ timelines, verifiedBackups }: Survey, count: number): number {
  const versions = timelines.flatMap(({ name, inheritedThrough }) =>
    verifiedBackups.filter(isBaseBackup)
      .filter(({ folder, to }) => folder === `${name}/` && to <= inheritedThrough)
      .map(({ to }) => to).reverse()
  );
  const counted = [...new Set(versions)].slice(0, count);
  return counted.length < count ? 0 : Math.min(...counted);
}

/** Finds the oldest backup of each timeline that must stay restorable. The current timeline comes first. */
async function findNeeds(
  survey: Survey,
  horizon: number,
): Promise<{ readonly needs: readonly Need[]; readonly retained: string[] }> {
  const { store, records, windowStart } = survey;
  const needs: Need[] = [];
  const retained: string[] = [];
  // The history of a restored cluster does not reach back to the horizon at first. Until then, its source stays.
  let isHorizonCovered = false;
  for (const timeline of survey.timelines.filter(({ whyInUse }) => whyInUse === undefined)) {
    const history = await readHistory(store, timeline.name, { records });
    const standbys = survey.standbys.filter((standby) => willReplay(standby, timeline, history));
    if (isHorizonCovered && timeline.end < horizon && standbys.length === 0) continue;
    for (const { clusterId } of standbys.filter(({ position }) => position < windowStart)) {
      retained.push(`the standby ${clusterId} has yet to replay timeline ${timeline.name}`);
    }
    const version = Math.min(horizon, ...standbys.map(({ position }) => position));
    const route = await routeToOldestBackup(survey, history, version);
    const folders = history.map(({ folder }) => folder);
    const base = route.steps.at(0);
    needs.push({ route, folders: base ? folders.slice(folders.indexOf(base.folder)) : folders });
    isHorizonCovered ||= base !== undefined && timeline.inheritedThrough > 0;
  }
  return { needs, retained };
}

/** Tells whether a standby depends on the log of a timeline. */
function willReplay(
  { timeline: followed, position, isHeld }: StandbyPosition,
  { name, end }: RelatedTimeline,
  history: History,
): boolean {
  // A standby that has merely fallen behind on the current timeline can start again from a base backup.
  if (followed === name) return end === Infinity ? isHeld : position < end;
  const branch = history.find(({ parent }) => parent?.timeline === followed)?.parent;
  // A standby that has replayed the writes which a failover abandoned never follows the new timeline.
  return branch !== undefined &&
    (position <= branch.version || branch.cause === "switchover" || isHeld);
}

/** Returns the route that gets closest to a version through verified backups that still have all their tables. */
async function routeToOldestBackup(
  { store, names, verifiedBackups }: Survey,
  history: History,
  version: number,
): Promise<Route> {
  // Of two backups of one version, `findRoute` takes the later in the list, which should be the descendant's.
  const usable = new Set(history.flatMap((part) => segmentsOfHistory([part], verifiedBackups)));
  for (;;) {
    const route = findRoute([...usable], { from: 0, to: version });
    for (const backup of route.steps) {
      const folder = segmentName(backup);
      const manifest = await ifReadable(fetchManifest(folder, store));
      if (!manifest?.tables.every(({ name }) => names.has(folder + name))) usable.delete(backup);
    }
    if (route.steps.every((backup) => usable.has(backup))) return route;
  }
}

/** Returns the objects of a timeline that are older than all of the given routes need. */
function objectsBefore(
  { name, objects }: RelatedTimeline,
  routes: readonly Route[],
): StoredObject[] {
  const logStart = Math.min(...routes.map(({ reached }) => reached));
  const baseVersion = Math.min(...routes.map(({ steps }) => steps.at(0)?.to ?? 0));
  const segments = objects.filter((object) => {
    const { job, to = Infinity } = parseSegmentName(object.name)?.segment ?? {};
    // Other backups of the base's own version stay, because a concurrent expiry may have chosen one of them.
    return job === undefined ? to <= logStart : to < baseVersion;
  });
  const own = configurationsIn(objects).filter((one) => one.name.startsWith(`${name}/config/`));
  const snapshots = supersededConfigurations(own, baseVersion);
  const pending = pendingLogsIn(objects).filter(({ start, end }) =>
    Math.max(start, end) <= logStart
  );
  return [...segments, ...snapshots, ...pending.flatMap((log) => log.objects)];
}

function whyNothingExpires(survey: Survey, start: number | undefined): string {
  if (!survey.verifiedBackups.some(isBaseBackup)) {
    return "no full backup has been verified yet: verify the archive";
  }
  const reason = start === undefined
    ? "no verified full backup is older than the data that must be retained"
    : "nothing is older than the full backup that the window needs";
  const jump =
    "the clock has jumped: for one day, the recovery window is measured from before the jump";
  return survey.hasClockJumped ? `${reason}; ${jump}` : reason;
}
