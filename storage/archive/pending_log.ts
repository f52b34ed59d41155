/**
 * Pending logs, and the choice of the one that a restore reads.
 *
 * After a restart of all its nodes, a cluster cannot know whether it is a clone of one that still writes its timeline.
 * While it checks, it archives into a pending log, a folder that no other cluster uses:
 *
 * ```
 * <timeline>/pending/<start>-<base>-<id>/<to>-<from>.sst        log segments
 * <timeline>/pending/<start>-<base>-<id>/config/<version>.json  configuration snapshots
 * <timeline>/pending/<start>-<base>-<id>/clock/<version>.json   clock offsets
 * ```
 *
 * If it finds no clone, it writes the same data to the timeline. A pending log therefore matters only if the cluster was
 * lost before that. A reader takes the timeline up to the log's base and that one log after it, so it never mixes the
 * writes of two clones.
 *
 * @module
 */
import { ArchiveError, type ObjectStore, type StoredObject } from "./object_store.ts";
import { listTimelineRecords, timelineNames, timelineOf } from "./timeline.ts";
import {
  parseSegmentName,
  parseVersionName,
  type Segment,
  segmentsIn,
  versionName,
} from "./segment.ts";

/** A pending log, as listed. */
export interface PendingLog {
  readonly timeline: string;
  readonly name: string;
  /** The version at which its writer started. */
  readonly start: number;
  /** The version up to which its writer had the same data as the timeline. */
  readonly base: number;
  /** The newest version in it. */
  readonly end: number;
  readonly objects: readonly StoredObject[];
}

/** The pending logs that extend beyond their timelines. */
export interface PendingSelection {
  /** The logs to read: at most one per timeline. */
  readonly selected: readonly PendingLog[];
  /** Logs that conflict with their timeline or with each other. Only an operator can select one. */
  readonly ambiguous: readonly PendingLog[];
}

const time = String.raw`(?:0|\d{8}T\d{6}\.\d{6})`;
const objectPattern = new RegExp(
  String.raw`^[^/]+/pending/(${time}-${time}-[0-9a-f]{8})/` +
    String.raw`(?:(${time})-${time}\.sst|(?:config|clock)/${time}\.json)$`,
);

/** Parses the name of a segment in a pending log. Returns undefined for any other object. */
export function parsePendingSegment(name: string): Segment | undefined {
  const match = /^(.+\/)pending\/([^/]+)\/([^/]+)$/.exec(name);
  if (match === null) return undefined;
  const [, folder, pendingLog, file] = match;
  const segment = parseSegmentName(`${folder}log/${file}`)?.segment;
  return segment && { ...segment, pendingLog };
}

/** Returns the base of a pending log from its name. */
export function pendingBase(name: string): number {
  return parseVersionName(name.split("-")[1]);
}

/** Lists the pending logs of a timeline, oldest first. @throws {ArchiveError} */
export async function listPendingLogs(store: ObjectStore, timeline: string): Promise<PendingLog[]> {
  return pendingLogsIn(await store.list(`${timeline}/pending/`));
}

/** Returns the pending logs among the objects of one timeline. */
export function pendingLogsIn(all: readonly StoredObject[]): PendingLog[] {
  const listed = all.filter(({ name }) => objectPattern.test(name));
  return [...Map.groupBy(listed, ({ name }) => name.split("/")[2])].map(([name, objects]) => {
    const end = objects.reduce((end, object) => Math.max(end, endOf(object)), 0);
    const start = parseVersionName(name.split("-")[0]);
    const timeline = timelineOf(objects[0].name);
    return { timeline, name, start, base: pendingBase(name), end, objects };
  });
}

/**
 * Selects the pending logs that continue their timelines.
 *
 * @param options.timeline Limits the search to one timeline.
 * @param options.choice An operator's choice: the name of a log, or `none`.
 * @throws {ArchiveError} `not_covered` for an unknown name, and the store's errors.
 */
export async function selectPendingLogs(
  store: ObjectStore,
  { timeline, choice }: { readonly timeline?: string; readonly choice?: string } = {},
): Promise<PendingSelection> {
  const selected: PendingLog[] = [];
  const ambiguous: PendingLog[] = [];
  if (choice === "none") return { selected, ambiguous };
  for (const name of timeline === undefined ? await timelineNames(store) : [timeline]) {
    const logs = await listPendingLogs(store, name);
    const found = choice === undefined
      ? await selectAmong(store, logs)
      : { selected: logs.filter((log) => log.name === choice), ambiguous: [] };
    selected.push(...found.selected);
    ambiguous.push(...found.ambiguous);
  }
  if (choice !== undefined && selected.length === 0) {
    throw new ArchiveError("not_covered", `Cannot find the pending log ${choice} in the archive`);
  }
  return { selected, ambiguous };
}

/** Selects among the pending logs of one timeline. */
async function selectAmong(
  store: ObjectStore,
  logs: readonly PendingLog[],
): Promise<PendingSelection> {
  if (logs.length === 0) return { selected: [], ambiguous: [] };
  const [{ timeline }] = logs;
  const prefix = `${timeline}/log/`;
  const after = prefix + versionName(Math.min(...logs.map(({ base }) => base)));
  const shared = segmentsIn((await store.list(prefix, { after })).map(({ name }) => name));
  // A log continues the timeline if every later segment of the timeline came from its writer. That writer ends each of
  // them where one of its pending segments ends, which a clone would not.
  const continues = ({ base, objects }: PendingLog): boolean => {
    const ends = new Set(objects.map(endOf));
    return shared.every(({ to }) => to <= base || ends.has(to));
  };
  // Only the logs that extend beyond the timeline add anything.
  let ahead = logs.filter(({ base, end }) => end > base && shared.every(({ to }) => to < end));
  if (!ahead.every(continues)) {
    // A cluster that has moved to a timeline of its own no longer competes for this one.
    const all = await listTimelineRecords(store);
    const hasMoved = ({ start }: PendingLog): boolean =>
      all.some(({ origin, beganAt }) => origin === timeline && beganAt >= start);
    ahead = ahead.filter((log) => continues(log) || !hasMoved(log));
  }
  const newest = ahead.toSorted((left, right) => left.end - right.end).at(-1);
  if (newest === undefined) return { selected: [], ambiguous: [] };
  // Successive restarts leave logs that were written one after the other; those of clones overlap in time.
  const rivals = ahead.filter((log) =>
    log !== newest && log.end > newest.start && log.start < newest.end
  );
  return rivals.length === 0 && continues(newest)
    ? { selected: [newest], ambiguous: [] }
    : { selected: [], ambiguous: [...rivals, newest] };
}

/** Returns a view of a store in which a pending log, if one is named, replaces all segments of its timeline after the base. */
export function withPendingLog(
  store: ObjectStore,
  { timeline, name: logName }: { readonly timeline: string; readonly name: string | undefined },
): ObjectStore {
  if (logName === undefined) return store;
  const base = pendingBase(logName);
  const logFolder = `${timeline}/log/`;
  const folder = `${timeline}/pending/${logName}/`;
  const isReplaced = (name: string): boolean => {
    const segment = parseSegmentName(name)?.segment;
    return segment?.folder === `${timeline}/` && segment.to > base;
  };
  const storedName = (name: string): string =>
    name.startsWith(logFolder) && isReplaced(name) ? folder + name.slice(logFolder.length) : name;
  return {
    pendingFolders: [...store.pendingFolders ?? [], folder],
    observer: store.observer,
    get: (name) => store.get(storedName(name)),
    put: (name, bytes) => store.put(name, bytes),
    delete: (name) => store.delete(storedName(name)),
    async list(prefix, options) {
      const shared = (await store.list(prefix, options)).filter(({ name }) => !isReplaced(name));
      if (!logFolder.startsWith(prefix) && !prefix.startsWith(logFolder)) return shared;
      const own = (await store.list(folder)).filter((object) => endOf(object) > base)
        .map((object) => ({ ...object, name: logFolder + object.name.slice(folder.length) }))
        .filter(({ name }) => name.startsWith(prefix) && name > (options?.after ?? ""));
      return [...shared, ...own].sort((left, right) => left.name < right.name ? -1 : 1);
    },
  };
}

/** Returns the end of a pending segment; 0 for any other object. */
function endOf({ name }: StoredObject): number {
  return parseVersionName(objectPattern.exec(name)?.[2] ?? "0");
}

/** Returns the view that a restore reads by default. @throws {ArchiveError} */
export async function withSelectedLogs(store: ObjectStore): Promise<ObjectStore> {
  return (await selectPendingLogs(store)).selected.reduce(withPendingLog, store);
}
