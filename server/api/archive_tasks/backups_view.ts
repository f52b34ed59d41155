/**
 * The response of `GET /v1/admin/backups`: the restorable times and the backups of each timeline. With `--from`, the
 * command line builds the same object from the archive itself.
 *
 * @module
 */
import {
  type ArchiveObserver,
  covers,
  type ListedBackup,
  listHistoryPoints,
  listRestorePoints,
  longTermNameOf,
  type ManifestCache,
  type ObjectDamage,
  type ObjectStore,
  type OpenedArchive,
  readDamageNotices,
  readInventory,
  type RestorePoint,
  type Span,
  type TimelineInventory,
  timelineOf,
  withObserver,
} from "../../node/mod.ts";
import {
  described,
  listSchema,
  nullable,
  objectSchema,
  time,
  versionstamp,
} from "../../formats/schemas.ts";
import type { TypeOf } from "../../formats/schema_types.ts";
import { timeText, versionstampText } from "../../formats/times.ts";

/** A timeline. Its restorable times include those that it has inherited through promotions. */
export type PastView = Pick<TypeOf<typeof backupsSchema>, keyof typeof pastProperties>;

/** A backup. A timeline lists them oldest first. */
export type BackupView = PastView["backups"][number];

/** An archive: the cluster's timeline, or else the newest, and all others. */
export interface BackupsView extends PastView {
  readonly target: string;
  /** The complete URL, for `--from`. */
  readonly url?: string;
  /** The other timelines, newest first. */
  readonly older: readonly PastView[];
}

const spanSchema = objectSchema("Span", { from: time, to: time });
const nullableTime = nullable(time);
const pastProperties = {
  past: described(
    "string",
    "Timeline directory in the archive; a restore or data loss starts a new one",
  ),
  from: described(nullableTime, "Earliest restorable time; null if there is none"),
  to: described(nullableTime, "Latest restorable time; null if there is none"),
  gaps: described(listSchema(spanSchema), "Intervals in between that cannot be restored"),
  backups: listSchema(objectSchema("Backup", {
    name: "string",
    type: { type: "string", enum: ["full", "incremental", "differential"] },
    time: described(time, "Point in time that the backup restores"),
    versionstamp,
    from: described(
      nullableTime,
      "Point in time on which the backup is based; null for a full backup",
    ),
    tookMs: "number|null",
    sizeBytes: "integer",
    verified: described("boolean", "True once the entire backup has been verified"),
    flaw: described("string|null", "Reason why it cannot be used"),
    restorable: described(
      "boolean",
      "True if its point in time can be restored, from this backup or otherwise",
    ),
  })),
  logSizeBytes: "integer",
  points: listSchema(objectSchema("RestorePoint", { name: "string", time })),
  kept: listSchema(objectSchema("KeptMoment", { name: "string", time, sizeBytes: "integer" })),
} as const;

/** Schema of {@linkcode BackupsView}. */
export const backupsSchema = objectSchema("Backups", {
  target: "string",
  url: described("string", "With endpoint, region and addressing style"),
  ...pastProperties,
  older: listSchema(objectSchema("Past", pastProperties)),
});

/** Manifests that were read before. They never change, and whoever watches an archive reads it often. */
const manifestsRead = new WeakMap<ObjectStore, ManifestCache>();

/**
 * Reads what an archive has.
 *
 * @param archive.past The timeline to show first; the newest by default.
 * @param options.isOwn Set if a cluster writes that timeline. It is then shown first even if the archive lacks it.
 * @param options.damaged The objects that are known to be damaged; by default those that have a notice.
 * @throws {ArchiveError}
 */
export async function readBackups(
  { store, target, url = target, past }: OpenedArchive & { readonly target: string },
  { damaged, observer, isOwn }: {
    readonly isOwn?: boolean;
    readonly damaged?: readonly ObjectDamage[];
    readonly observer?: ArchiveObserver;
  } = {},
): Promise<Required<BackupsView>> {
  const manifests = manifestsRead.getOrInsertComputed(store, () => new Map() as ManifestCache);
  const inventory = await readInventory(observer ? withObserver(store, observer) : store, {
    manifests,
    damagedObjects: damaged ?? await readDamageNotices(store),
  });
  const points = new Map(
    await Promise.all(
      inventory.map(async ({ folder }) =>
        [folder, await listRestorePoints(store, folder)] as const
      ),
    ),
  );
  // A timeline that has expired is still shown while it has long-term backups.
  const views = [...new Set(inventory.map(({ folder }) => timelineOf(folder)))].sort().reverse()
    .flatMap((name) => {
      const timeline = inventory.find(({ folder }) => folder === `${name}/`);
      const kept = longTermBackups(name, inventory, points);
      if (timeline === undefined) {
        return kept.length === 0 ? [] : { ...emptyPast, past: name, kept };
      }
      const usable = withoutExpired(points.get(timeline.folder) ?? [], name, inventory);
      return { ...timelineView(timeline, usable), kept };
    });
  // Another timeline's window would be taken for the cluster's.
  const substitute = isOwn && past ? { ...emptyPast, past } : views.at(0) ?? emptyPast;
  const shown = views.find((view) => view.past === past) ?? substitute;
  return { target, ...shown, older: views.filter((view) => view !== shown), url };
}

/** Reads the restore points of a timeline's history whose times have not expired. @throws {ArchiveError} */
export async function readUsablePoints(
  store: ObjectStore,
  timeline: string,
): Promise<readonly RestorePoint[]> {
  const points = await listHistoryPoints(store, timeline);
  if (points.length === 0) return points;
  return withoutExpired(points, timeline, await readInventory(store, { examined: [] }));
}

/** A long-term backup can keep a point's time restorable. A point beyond the listed log is merely newer than the listing. */
function withoutExpired(
  points: readonly RestorePoint[],
  timeline: string,
  inventory: readonly TimelineInventory[],
): readonly RestorePoint[] {
  const { history = [], restorableSpans = [] } =
    inventory.find(({ folder }) => folder === `${timeline}/`) ?? {};
  const spans = inventory.filter(({ folder }) =>
    history.some((part) => folder.startsWith(part.folder))
  )
    .flatMap((one) => one.restorableSpans);
  const unbrokenFrom = restorableSpans.at(-1)?.from ?? 0;
  return points.filter(({ version }) => version >= unbrokenFrom || covers(spans, version));
}

const emptyPast: PastView = {
  past: "",
  from: null,
  to: null,
  gaps: [],
  backups: [],
  logSizeBytes: 0,
  points: [],
  kept: [],
};

function timelineView(
  { folder, backups, restorableSpans, inaccessible, logSizeBytes }: TimelineInventory,
  points: readonly RestorePoint[],
): Omit<PastView, "kept"> {
  const [first, last] = [restorableSpans.at(0), restorableSpans.at(-1)];
  return {
    past: folder.replace(/\/$/, ""),
    from: first === undefined ? null : timeText(first.from),
    to: last === undefined ? null : timeText(last.to),
    gaps: restorableSpans.slice(1).map(({ from }, index) => ({
      from: timeText(restorableSpans[index].to),
      to: timeText(from),
    })),
    backups: backups.map((backup) => {
      const { to, job } = backup.segment;
      const flaw = inaccessible.find(({ segment }) => segment.to === to && segment.job === job)
        ?.reason;
      return { ...backupView(backup, restorableSpans), ...flaw && { flaw, restorable: false } };
    }),
    logSizeBytes,
    points: points.map(({ name, version }) => ({ name, time: timeText(version) })),
  };
}

/** Describes the long-term backups of a timeline. One that crosses a promotion also has folders in the ancestors. */
function longTermBackups(
  timeline: string,
  inventory: readonly TimelineInventory[],
  points: ReadonlyMap<string, readonly RestorePoint[]>,
): PastView["kept"] {
  const ancestors = inventory.flatMap(({ history }) =>
    history.slice(0, -1).map(({ folder }) => folder)
  );
  return inventory.flatMap(({ folder, history, restorableSpans }) => {
    const name = longTermNameOf(folder);
    const end = restorableSpans.at(-1)?.to;
    if (name === undefined || end === undefined) return [];
    if (timelineOf(folder) !== timeline || ancestors.includes(folder)) return [];
    const sizeBytes = inventory.filter((one) => history.some((part) => part.folder === one.folder))
      .flatMap((
        { backups, logSizeBytes },
      ) => [logSizeBytes, ...backups.map((one) => one.sizeBytes)])
      .reduce((sum, size) => sum + size, 0);
    return {
      name,
      time: timeText(Math.min(end, points.get(folder)?.at(0)?.version ?? end)),
      sizeBytes,
    };
  });
}

function backupView(backup: ListedBackup, restorableSpans: readonly Span[]): BackupView {
  const { segment: { from, to }, name, kind, tookMs = null, sizeBytes, isVerified, flaw } = backup;
  return {
    name,
    type: kind,
    time: timeText(to),
    versionstamp: versionstampText(to),
    from: from === 0 ? null : timeText(from),
    tookMs,
    sizeBytes,
    verified: isVerified,
    flaw: flaw ?? null,
    restorable: restorableSpans.some((span) => span.from <= to && to <= span.to),
  };
}
