/**
 * A survey of an archive: its backups with what they lack, and the moments that can be restored.
 *
 * It reads listing and manifests, and no table: `verify` looks at every byte.
 *
 * @module
 */
import { type Backup, decodeManifest } from "./manifest.ts";
import { ArchiveError, type ObjectStore } from "./object_store.ts";
import { isBaseBackup, parseSegmentName, type Segment, segmentName } from "./segment.ts";
import { restorableSpansOf, type Span } from "./restorable_spans.ts";

/** A backup as the listing shows it. */
export interface ListedBackup {
  readonly segment: Segment;
  /** Name of its folder, without those above. */
  readonly name: string;
  readonly kind: Backup["kind"];
  /** Of all its objects. */
  readonly sizeBytes: number;
  /** Wall clock, in milliseconds since the Unix epoch; undefined without a readable manifest. */
  readonly startedAtMs: number | undefined;
  readonly tookMs: number | undefined;
  /** True once every byte was read back. */
  readonly isVerified: boolean;
  /** Reason why it cannot be used; undefined for a whole one. */
  readonly flaw: string | undefined;
}

/** One past of a cluster, or what `keep` has set aside of it. */
export interface TimelineInventory {
  /** Folder with a "/" at its end. */
  readonly folder: string;
  /** Oldest first. */
  readonly backups: readonly ListedBackup[];
  /** All versions that can be restored, oldest first. */
  readonly restorableSpans: readonly Span[];
  /** The newest version in the log; 0 without one. Beyond the reach if a gap lies before it. */
  readonly logEnd: number;
  /** Objects of the log. */
  readonly logCount: number;
  readonly logSizeBytes: number;
}

/** Manifests that were read, by the folder of their backup. */
export type ManifestCache = Map<string, Backup>;

/** Manifests that are read at once. */
const readCountMax = 16;

/**
 * Surveys an archive.
 *
 * @param options.manifests Manifests of before, to which those read now are added. They never change, so a
 * caller that surveys often hands in the same map.
 * @param options.prefix Only folders that begin with it.
 * @param options.damaged Names of backups that were found damaged: they lead nowhere.
 * @returns All pasts, the newest last: their names begin with their beginnings. What was kept comes first, so that
 * whoever looks for a moment from the end finds it in a past that goes on.
 * @throws {ArchiveError} `store_unavailable`, `store_refused`, `key_missing`.
 */
export async function readInventory(
  store: ObjectStore,
  options: {
    readonly manifests?: ManifestCache;
    readonly prefix?: string;
    readonly damaged?: ReadonlySet<string>;
  } = {},
): Promise<readonly TimelineInventory[]> {
  const { manifests = new Map(), prefix = "", damaged } = options;
  const found = new Map<string, PastParts>();
  for (const { name, sizeBytes } of await store.list(prefix)) {
    const parsed = parseSegmentName(name);
    if (parsed === undefined) continue;
    const { segment, part } = parsed;
    let timeline = found.get(segment.folder);
    if (timeline === undefined) {
      found.set(segment.folder, timeline = { log: [], logSizeBytes: 0, jobs: new Map() });
    }
    if (part === undefined) {
      timeline.log.push(segment);
      timeline.logSizeBytes += sizeBytes;
      continue;
    }
    const folder = segmentName(segment);
    let job = timeline.jobs.get(folder);
    if (job === undefined) {
      timeline.jobs.set(folder, job = { segment, parts: new Set(), sizeBytes: 0 });
    }
    job.parts.add(part);
    job.sizeBytes += sizeBytes;
  }
  await readManifests(store, found, manifests);
  const isLongTerm = (folder: string) => folder.includes("/kept/");
  const ordered = [...found].sort(([left], [right]) =>
    Number(isLongTerm(right)) - Number(isLongTerm(left))
  );
  return ordered.map(([folder, { log, logSizeBytes, jobs }]): TimelineInventory => {
    const backups = [...jobs].map(([name, job]) => surveyed(name, job, manifests.get(name)))
      .sort((left, right) => left.segment.to - right.segment.to);
    const usable = backups.filter(({ flaw, name }) =>
      flaw === undefined && damaged?.has(name) !== true
    )
      .map(({ segment }) => segment);
    const restorableSpans = restorableSpansOf([...usable, ...log]);
    const logEnd = log.reduce((end, { to }) => Math.max(end, to), 0);
    return { folder, backups, restorableSpans, logEnd, logCount: log.length, logSizeBytes };
  });
}

interface PastParts {
  readonly log: Segment[];
  logSizeBytes: number;
  /** Backups by their folder. */
  readonly jobs: Map<string, JobParts>;
}

interface JobParts {
  readonly segment: Segment;
  readonly parts: Set<string>;
  sizeBytes: number;
}

/** Reads the manifests that are not known yet, and forgets those of backups that are gone. */
async function readManifests(
  store: ObjectStore,
  found: ReadonlyMap<string, PastParts>,
  manifests: ManifestCache,
): Promise<void> {
  const jobs = [...found.values()].flatMap((timeline) => [...timeline.jobs]);
  const complete = new Set(
    jobs.filter(([, { parts }]) => parts.has("manifest.json")).map(([folder]) => folder),
  );
  for (const folder of manifests.keys()) if (!complete.has(folder)) manifests.delete(folder);
  const wanted = [...complete].filter((folder) => !manifests.has(folder));
  const readNext = async (): Promise<void> => {
    for (let folder = wanted.pop(); folder !== undefined; folder = wanted.pop()) {
      const name = `${folder}manifest.json`;
      try {
        const bytes = await store.get(name);
        if (bytes !== undefined) manifests.set(folder, decodeManifest(name, bytes));
      } catch (error) {
        if (!(error instanceof ArchiveError) || error.code !== "object_damaged") throw error;
      }
    }
  };
  await Promise.all(Array.from({ length: readCountMax }, readNext));
}

function surveyed(folder: string, job: JobParts, manifest: Backup | undefined): ListedBackup {
  const { segment, parts, sizeBytes } = job;
  return {
    segment,
    name: folder.split("/").at(-2) ?? folder,
    kind: manifest?.kind ?? (isBaseBackup(segment) ? "full" : "incremental"),
    sizeBytes,
    startedAtMs: manifest?.startedAtMs,
    tookMs: manifest?.tookMs,
    isVerified: parts.has("verified"),
    flaw: flawOf(parts, manifest),
  };
}

function flawOf(parts: ReadonlySet<string>, manifest: Backup | undefined): string | undefined {
  if (!parts.has("manifest.json")) return "incomplete: it is still running, or was interrupted";
  if (manifest === undefined) return "its manifest is corrupt";
  const missing = manifest.tables.filter(({ name }) => !parts.has(name));
  if (missing.length === 0) return undefined;
  return `${missing.length} of its ${manifest.tables.length} tables are missing`;
}
