/**
 * An archive as answers and the command line show it: what can be restored, and the backups.
 *
 * The same object comes from a node and, with `--from URL`, from the archive itself.
 *
 * @module
 */
import {
  type ListedBackup,
  listRestorePoints,
  type ManifestCache,
  type ObjectStore,
  readInventory,
  type RestorePoint,
  type Span,
  type TimelineInventory,
} from "../node/mod.ts";
import {
  described,
  listSchema,
  nullable,
  objectSchema,
  time,
  versionstamp,
} from "../wire/schemas.ts";
import { timeText, versionstampText } from "../wire/times.ts";

/** A backup. */
export interface BackupView {
  readonly name: string;
  readonly type: "full" | "incremental" | "differential";
  /** The moment to which it leads. */
  readonly time: string;
  readonly versionstamp: string;
  /** The moment from which it leads there; null for a full backup. */
  readonly from: string | null;
  readonly tookMs: number | null;
  readonly sizeBytes: number;
  readonly verified: boolean;
  /** Reason why it cannot be used. */
  readonly flaw: string | null;
  /** True if its moment can be restored, by this backup or another way. */
  readonly restorable: boolean;
}

/** The first and the last moment of a span. */
export interface SpanView {
  readonly from: string;
  readonly to: string;
}

/** One past of the cluster, with its own log and backups. */
export interface PastView {
  readonly past: string;
  /** The oldest and the newest moment that can be restored; null if there is none. */
  readonly from: string | null;
  readonly to: string | null;
  /** Moments in between that cannot be restored. */
  readonly gaps: readonly SpanView[];
  /** Oldest first. */
  readonly backups: readonly BackupView[];
  readonly logSizeBytes: number;
  readonly points: readonly { readonly name: string; readonly time: string }[];
  /** Moments that `keep` has set aside for ever. */
  readonly kept: readonly {
    readonly name: string;
    readonly time: string;
    readonly sizeBytes: number;
  }[];
}

/** An archive: the past of the cluster, or the newest, and all others. */
export interface BackupsView extends PastView {
  readonly target: string;
  /** The complete URL, for `--from`. Nodes of older releases do not send it. */
  readonly url?: string;
  /** Pasts from before a restore or a loss, and those of other clusters, newest first. */
  readonly older: readonly PastView[];
}

/** Survey of an archive, and its restore points by the folder of their past. */
interface ArchiveFindings {
  readonly target: string;
  readonly past: string | undefined;
  readonly pasts: readonly TimelineInventory[];
  readonly points: ReadonlyMap<string, readonly RestorePoint[]>;
}

const keptPattern = /^(.*\/)kept\/([^/]+)\/$/;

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
 * @throws {ArchiveError}
 */
export async function readBackups(
  { store, target, url = target, past }: {
    readonly store: ObjectStore;
    readonly target: string;
    readonly url?: string;
    /** The past of the cluster that shows them (default: the newest). */
    readonly past?: string;
  },
): Promise<Required<BackupsView>> {
  const manifests = manifestsRead.get(store) ?? new Map() as ManifestCache;
  manifestsRead.set(store, manifests);
  const pasts = await readInventory(store, { manifests });
  const named = await Promise.all(
    pasts.map(async ({ folder }) => [folder, await listRestorePoints(store, folder)] as const),
  );
  return { ...backupsView({ target, past, pasts, points: new Map(named) }), url };
}

function backupsView(
  { target, past: own, pasts, points }: ArchiveFindings,
): BackupsView {
  const views = pasts.filter(({ folder }) => !keptPattern.test(folder))
    .map((past) => pastView(past, pasts, points.get(past.folder) ?? []))
    .reverse();
  const [newest = emptyPast] = views;
  const shown = views.find(({ past }) => past === own) ?? newest;
  return { target, ...shown, older: views.filter((view) => view !== shown) };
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

function pastView(
  { folder, backups, restorableSpans, logSizeBytes }: TimelineInventory,
  all: readonly TimelineInventory[],
  points: readonly RestorePoint[],
): PastView {
  const [first, last] = [restorableSpans.at(0), restorableSpans.at(-1)];
  return {
    past: folder.replace(/\/$/, ""),
    from: first === undefined ? null : timeText(first.from),
    to: last === undefined ? null : timeText(last.to),
    gaps: restorableSpans.slice(1).map(({ from }, index) => ({
      from: timeText(restorableSpans[index].to),
      to: timeText(from),
    })),
    backups: backups.map((backup) => backupView(backup, restorableSpans)),
    logSizeBytes,
    points: points.map(({ name, version }) => ({ name, time: timeText(version) })),
    kept: all.flatMap((other) => {
      const [, parent, name] = keptPattern.exec(other.folder) ?? [];
      const to = other.restorableSpans.at(-1)?.to;
      if (parent !== folder || to === undefined) return [];
      const sizeBytes = other.backups.reduce((sum, backup) => sum + backup.sizeBytes, 0);
      return [{ name, time: timeText(to), sizeBytes: sizeBytes + other.logSizeBytes }];
    }),
  };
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
