/**
 * Verifies an archive: downloads every byte, and checks it with the code that a restore uses.
 *
 * An intact backup gets the marker object `verified`, and a corrupt one loses it. Expiry relies only on backups that
 * have the marker.
 *
 * @module
 */
import { type Clock, noKeyId } from "../env/mod.ts";
import type { CatalogChanges } from "./catalog_changes.ts";
import { segmentOfObject, timelineOfObject } from "./damage_notices.ts";
import { checkTable, fetchManifest, type FetchOptions, fetchSegment } from "./fetched_segment.ts";
import { listHistory, readHistory, segmentsOfHistory } from "./history.ts";
import { inParallel } from "./in_parallel.ts";
import { type ArchiveListing, listArchive } from "./inventory.ts";
import { compareCopies, isNeeded } from "./lost_metadata.ts";
import { readCopyState } from "./metadata_copies.ts";
import { copyName, getMetadata, isCopied, isMetadataObject } from "./metadata_object.ts";
import {
  ArchiveError,
  asCorruption,
  corrupt,
  type ObjectDamage as Damage,
  type ObjectStore,
} from "./object_store.ts";
import type { RestorePoint } from "./restore_points.ts";
import { covers, gapsOf, restorableSpansOf, type Span } from "./restorable_spans.ts";
import { findRoute, type Segment, segmentName, segmentsIn } from "./segment.ts";
import { jobSlices } from "./segment_merge.ts";
import { gapMarkerName, longTermNameOf } from "./timeline.ts";

/** Options of a verification. */
export interface VerifyOptions extends Omit<FetchOptions, "prefix"> {
  readonly clock: Clock;
  /** Receives the ID of the encryption key of each intact table. */
  onKey?(keyId: string): void;
  /** Decodes catalog changes as a restore does. @throws {ArchiveError} `invalid_archive` */
  checkChanges?(changes: CatalogChanges | undefined): unknown;
}

interface SegmentRequest extends VerifyOptions {
  readonly segment: Segment;
  /** Ignores the store's refusal to change a backup's marker. */
  readonly allowsReadOnlyStore?: boolean;
}

/** A corrupt or missing object, and its effect. */
export interface ArchiveProblem extends Damage {
  /** The end of its segment; undefined for a metadata object. */
  readonly version: number | undefined;
  /** True if another route leads to that version. */
  readonly isCovered: boolean;
  /** Set if the store or the keys do not let this reader open it. It then counts as intact for the gaps. */
  readonly isInaccessible?: true;
}

/** The result of {@linkcode verifyArchive}. */
export interface VerifyReport {
  /** The number of segments that were read. */
  readonly pieceCount: number;
  readonly readBytes: number;
  readonly problems: readonly ArchiveProblem[];
  /** `isDiscarded` is set if a discarded backlog explains all of a gap, and a later backup has closed it. */
  readonly gaps: readonly (Span & { readonly folder: string; readonly isDiscarded?: true })[];
  /** The newest version that the intact segments can restore. */
  readonly lastGood: number | undefined;
  /** The keys with which the nodes had encrypted the tables. The store's own encryption may use others. */
  readonly keyIds: readonly string[];
}

/** The number of segments that are verified at once. */
const readCountMax = 4;
/** A table is downloaded into memory as a whole: one is verified while the next one arrives. */
const tableCountMax = 2;

/**
 * Verifies a whole archive, or one timeline or long-term backup.
 *
 * @throws {ArchiveError} Also `key_missing`. @throws {StorageError} If the scratch directory fails.
 */
export async function verifyArchive(
  request: Omit<VerifyOptions, "onBytes" | "onKey"> & {
    readonly timeline?: string;
    /** Reports an object that may not be read as a problem, instead of failing. */
    readonly toleratesInaccessible?: boolean;
    onProgress?(done: { readonly doneBytes: number; readonly totalBytes: number }): void;
  },
): Promise<VerifyReport> {
  const { store, timeline, onProgress } = request;
  const prefix = timeline === undefined ? "" : `${timeline}/`;
  const listing = await listArchive(store, prefix);
  const segments = segmentsToVerify(listing, prefix);
  const totalBytes = segments.keys().reduce((sum, name) => sum + (listing.sizes.get(name) ?? 0), 0);
  let readBytes = 0;
  const onBytes = (sizeBytes: number): void => {
    readBytes += sizeBytes;
    onProgress?.({ doneBytes: Math.min(readBytes, totalBytes), totalBytes });
  };
  const keyIds = new Set<string>();
  const onKey = (keyId: string): void => void keyIds.add(keyId);
  const damaged = new Map<Segment, readonly Damage[]>();
  const inaccessible: ArchiveProblem[] = [];
  const tolerate = (name: string, version?: number) => (error: unknown): readonly Damage[] => {
    if (!request.toleratesInaccessible || !(error instanceof ArchiveError)) throw error;
    if (error.code !== "key_missing" && error.code !== "store_refused") throw error;
    const reason = error.message;
    inaccessible.push({ name, reason, version, isCovered: false, isInaccessible: true });
    return [];
  };
  await inParallel(segments.values(), readCountMax, async (segment) => {
    const options = { ...request, segment, onBytes, onKey, allowsReadOnlyStore: true };
    const problems = await verifySegment(options).catch(tolerate(segmentName(segment), segment.to));
    if (problems.length > 0) damaged.set(segment, problems);
  });
  const names = [...listing.names].filter((name) => name.startsWith(prefix));
  // A deletion removes the marker before the manifest, so a marker without a manifest means that the manifest was lost.
  for (const segment of segmentsIn(names, "verified")) {
    const name = `${segmentName(segment)}manifest.json`;
    if (!segments.has(segmentName(segment))) {
      damaged.set(segment, [{ name, reason: "it is missing" }]);
    }
  }
  if (damaged.size > 0) {
    // A segment that was expired or consolidated in the meantime is not missing.
    const remaining = (await listArchive(store, prefix)).names;
    for (const segment of damaged.keys()) {
      const files = segment.job === undefined ? [""] : ["manifest.json", "verified"];
      if (!files.some((file) => remaining.has(segmentName(segment) + file))) {
        damaged.delete(segment);
      }
    }
  }
  const metadataDamage: Damage[] = [];
  const { present, lost } = await compareCopies(store, { listing, isListed: () => true });
  const isSelected = (name: string): boolean =>
    name.startsWith(prefix) || timelineOfObject(name) === timeline;
  const metadata = [...present.filter(isMetadataObject), ...lost].filter(isSelected);
  await inParallel(metadata, readCountMax, async (name) => {
    await recordDamage(name, metadataDamage, () => checkMetadata(name, request)).catch(
      tolerate(name),
    );
  });
  const intact = [...segments.values()].filter((segment) => !damaged.has(segment));
  const { spans, gaps } = coverageOf(listing, intact);
  const problems = [...damaged].flatMap(([{ folder, to: version }, damage]) =>
    damage.map((one) => ({ ...one, version, isCovered: covers(spans.get(folder) ?? [], version) }))
  );
  return {
    pieceCount: segments.size,
    readBytes,
    keyIds: [...keyIds].filter((id) => id !== noKeyId),
    problems: [
      ...problems,
      ...metadataDamage.map((one) => ({ ...one, version: undefined, isCovered: false })),
      ...inaccessible,
    ],
    gaps,
    lastGood: Math.max(0, ...spans.values().map((own) => own.at(-1)?.to ?? 0)) || undefined,
  };
}

/** Verifies a log segment or a backup, and returns its corrupt or missing objects. @throws {ArchiveError} Also `key_missing`. */
export async function verifySegment(request: SegmentRequest): Promise<readonly Damage[]> {
  const { segment } = request;
  if (segment.job !== undefined) return await verifyBackup(request);
  const problems: Damage[] = [];
  await recordDamage(segmentName(segment), problems, async () => {
    const fetched = await fetchSegment(segment, request);
    fetched.remove();
    request.checkChanges?.(fetched.metadata.changes);
    request.onKey?.(fetched.tables[0].keyId ?? noKeyId);
  });
  return problems;
}

/**
 * Reads one object, and returns why it is damaged. An object is intact if it was deleted with all that refers to it.
 *
 * @throws {ArchiveError} Also `key_missing`. @throws {StorageError} If the scratch directory fails.
 */
export async function checkObject(
  name: string,
  options: VerifyOptions,
): Promise<string | undefined> {
  const { store } = options;
  const segment = segmentOfObject(name);
  const problems: Damage[] = [];
  if (segment === undefined) {
    if (isCopied(name)) await recordDamage(name, problems, () => checkMetadata(name, options));
    return problems.at(0)?.reason;
  }
  const folder = segmentName(segment);
  const manifest = `${folder}manifest.json`;
  if (segment.job === undefined) problems.push(...await verifySegment({ ...options, segment }));
  else {
    await recordDamage(name, problems, async () => {
      const { tables, changes } = await fetchManifest(folder, store);
      options.checkChanges?.(changes);
      const table = tables.find((one) => folder + one.name === name);
      if (table !== undefined) await checkTable(folder, table, { ...options, ...jobSlices });
    });
  }
  if (problems.length === 0) return undefined;
  for (const mark of segment.job === undefined ? [name] : [manifest, `${folder}verified`]) {
    // A listing could be stale. An object that cannot be decrypted exists too.
    if (await store.get(mark).catch(asCorruption) !== undefined) return problems[0].reason;
  }
  return undefined;
}

/**
 * Reads a metadata object and its copy. The restore point of a long-term backup also needs a route to its version: nothing else
 * shows that the end of that log is missing.
 *
 * @throws {ArchiveError}
 */
async function checkMetadata(
  name: string,
  { store }: Pick<VerifyOptions, "store">,
): Promise<void> {
  if (await isDismissed(store, name)) return;
  const point = isMetadataObject(name)
    ? await getMetadata<RestorePoint>(store, name).catch(asCorruption)
    : undefined;
  const remedy = `put it back, or ${remedyFor(name)}`;
  if (point instanceof ArchiveError) {
    throw new ArchiveError("object_damaged", `${point.message}; ${remedy}`);
  }
  const isMissing = point === undefined && await readCopyState(store, name) === "missing";
  const copy = await readCopyState(store, copyName(name));
  if (isMissing && copy !== "missing") {
    const listing = await listArchive(store, `${timelineOfObject(name)}/`);
    if (!isNeeded(name, listing)) return;
    throw corrupt(name, `it is missing; ${remedy}`);
  }
  if (copy === "unreadable") throw corrupt(name, `its copy is corrupt; delete ${copyName(name)}`);
  const keptName = longTermNameOf(name);
  const suffix = `/point/${keptName}`;
  if (point === undefined || keptName === undefined || !name.endsWith(suffix)) return;
  const path = name.slice(0, -suffix.length);
  const { segments } = await listHistory(store, await readHistory(store, path));
  if (covers(restorableSpansOf(segments), point.version)) return;
  throw new ArchiveError(
    "object_damaged",
    `the kept backup ${path} cannot be restored: put its missing objects back, or delete it ` +
      "with `ankylo backup expire --drop-timeline`",
  );
}

/** Tells whether an object is a promotion record without an intact copy that an operator has dismissed. */
async function isDismissed(store: ObjectStore, name: string): Promise<boolean> {
  return name.startsWith("promoted/") && name.endsWith(".json") &&
    await readCopyState(store, name.replace(/json$/, "named")) !== "missing" &&
    await readCopyState(store, name) === "unreadable" &&
    !(await readCopyState(store, copyName(name)) instanceof Uint8Array);
}

/** Returns what an operator can do about a metadata object that the archiver cannot write again. */
function remedyFor(name: string): string {
  const [timeline, keptName] = [timelineOfObject(name), longTermNameOf(name)];
  const drop = (path: string): string => `run \`ankylo backup expire --drop-timeline ${path}\``;
  if (keptName !== undefined) return drop(`${timeline}/kept/${keptName}`);
  const record = /^promoted\/(.+)\.json$/.exec(name)?.[1];
  // Deleting it would lift a fence.
  if (record !== undefined) {
    return "make sure that only one cluster accepts writes, and run " +
      `\`ankylo fencing dismiss --cluster ${record}\``;
  }
  if (name.startsWith("past/")) return `restart the timeline's archiver, or ${drop(timeline)}`;
  if (name.includes("/point/")) {
    return `run \`ankylo restore-point delete ${name.split("/").at(-1)}\``;
  }
  return name.includes("/config/")
    ? "run `ankylo backup full`, and give up the earlier times with `ankylo backup expire --keep DURATION`"
    : "delete it and its copy";
}

/** Verifies a backup, and sets or removes its marker. */
async function verifyBackup(request: SegmentRequest): Promise<readonly Damage[]> {
  const { store, segment } = request;
  const folder = segmentName(segment);
  const problems: Damage[] = [];
  const tables = await recordDamage(`${folder}manifest.json`, problems, async () => {
    const { tables, changes } = await fetchManifest(folder, store);
    request.checkChanges?.(changes);
    return tables;
  });
  await inParallel(tables ?? [], tableCountMax, async (table) => {
    await recordDamage(folder + table.name, problems, async () => {
      const keyId = await checkTable(folder, table, { ...request, ...jobSlices });
      request.onKey?.(keyId);
    });
  });
  const marker = `${folder}verified`;
  try {
    if (problems.length === 0) await store.put(marker, new Uint8Array(0));
    else await store.delete(marker);
  } catch (error) {
    const isRefused = error instanceof ArchiveError && error.code === "store_refused";
    if (!isRefused || request.allowsReadOnlyStore !== true) throw error;
  }
  return problems;
}

/** Returns, by name, the segments under a prefix and those of ancestors on which the latest state depends. */
function segmentsToVerify(listing: ArchiveListing, prefix: string): ReadonlyMap<string, Segment> {
  const selected = new Set<Segment>();
  for (const history of listing.histories.values()) {
    const segments = segmentsOfHistory(history, listing.segments);
    for (const one of segments) if (one.folder.startsWith(prefix)) selected.add(one);
    for (const one of findRoute(segments, { from: 0, to: Infinity }).steps) selected.add(one);
  }
  // Where a segment is cut depends on the history, and several histories may share it.
  return new Map(selected.values().map((one) => [segmentName(one), { ...one, cutAt: undefined }]));
}

/** Returns the versions that the intact segments can restore, by folder, and the gaps in each folder's log. */
function coverageOf(
  { histories, names }: ArchiveListing,
  intact: readonly Segment[],
): { readonly spans: ReadonlyMap<string, readonly Span[]>; readonly gaps: VerifyReport["gaps"] } {
  const spans = new Map<string, readonly Span[]>();
  const gaps: VerifyReport["gaps"][number][] = [];
  for (const [folder, history] of histories) {
    const segments = segmentsOfHistory(history, intact);
    const restorable = restorableSpansOf(segments);
    const log = segments.filter((one) => one.folder === folder && one.job === undefined);
    spans.set(folder, restorable);
    for (const gap of gapsOf(log, restorable)) {
      const isDiscarded = covers(restorable, gap.to) && names.has(gapMarkerName(folder, gap));
      gaps.push({ folder, ...gap, ...isDiscarded && { isDiscarded } });
    }
  }
  return { spans, gaps };
}

/** Runs a read. If the object is corrupt or missing, adds it to `problems` and returns undefined. */
async function recordDamage<Result>(
  name: string,
  problems: Damage[],
  read: () => Promise<Result>,
): Promise<Result | undefined> {
  try {
    return await read();
  } catch (error) {
    if (!(error instanceof ArchiveError)) throw error;
    if (error.code !== "object_damaged" && error.code !== "invalid_archive") throw error;
    problems.push({ name, reason: error.message });
    return undefined;
  }
}
