/**
 * Reading an archive back: every byte is fetched and checked by the code that a restore uses.
 *
 * A backup that is whole gets the mark `verified` beside it, and one that is not loses it. `expire` relies on
 * backups with the mark only.
 *
 * @module
 */
import { type Clock, noKeyId } from "../env/mod.ts";
import type { CatalogChanges } from "./catalog_changes.ts";
import { checkTable, fetchManifest, fetchSegment } from "./fetched_segment.ts";
import { inParallel } from "./in_parallel.ts";
import { getMetadata, isMetadataObject } from "./metadata_object.ts";
import { ArchiveError, type ObjectStore } from "./object_store.ts";
import { parseSegmentName, type Segment, segmentName, segmentsIn } from "./segment.ts";
import { jobThreadShare } from "./segment_merge.ts";
import { gapsOf, restorableSpansOf, type Span } from "./restorable_spans.ts";
import type { Scratch } from "./scratch.ts";

/** The means to read pieces back. */
export interface VerifyAccess {
  readonly store: ObjectStore;
  readonly clock: Clock;
  /** Holds a few tables at a time while they are checked. */
  readonly scratch: Scratch;
  readonly signal?: AbortSignal;
  /** Called with the bytes of each object. */
  onBytes?(sizeBytes: number): void;
  /** Called with the key of each sound table of a backup. */
  onKey?(keyId: string): void;
  /** Reads the catalog changes of a piece as a restore does. @throws {ArchiveError} `invalid_archive` */
  checkChanges?(changes: CatalogChanges | undefined): unknown;
}

/** An object that is damaged or missing. */
export interface ArchiveProblem {
  readonly name: string;
  readonly reason: string;
  /** The newest version of its piece; undefined for a note. */
  readonly version: number | undefined;
  /** True if another way leads to that version. */
  readonly isCovered: boolean;
}

/** The result of reading an archive back. */
export interface VerifyReport {
  /** Pieces of the log, and backups. */
  readonly pieceCount: number;
  readonly readBytes: number;
  readonly problems: readonly ArchiveProblem[];
  /** Moments inside the log to which nothing leads. */
  readonly gaps: readonly (Span & { readonly folder: string })[];
  /** The newest version that can be restored from what was found whole. */
  readonly lastGood: number | undefined;
  /** The keys of its tables, which are encrypted as they were on their disk. The store may need more. */
  readonly keyIds: readonly string[];
}

/** An object that is damaged or missing, and why. */
type Damage = Pick<ArchiveProblem, "name" | "reason">;

const readCountMax = 4;
/** A table is fetched into memory as a whole: one is verified while the next one arrives. */
const tableCountMax = 2;

/**
 * Reads an archive back.
 *
 * @param request.timeline One past only, or what is kept of it: a folder without "/" at its end.
 * @throws {ArchiveError} As the store, and `key_missing`. @throws {StorageError} As the scratch folder.
 */
export async function verifyArchive(
  request: Omit<VerifyAccess, "onBytes" | "onKey"> & {
    readonly timeline?: string;
    onProgress?(done: { readonly doneBytes: number; readonly totalBytes: number }): void;
  },
): Promise<VerifyReport> {
  const { store, timeline, onProgress } = request;
  const prefix = timeline === undefined ? "" : `${timeline}/`;
  const objects = await store.list(prefix);
  const names = objects.map(({ name }) => name);
  const segments = segmentsIn(names);
  const complete = new Set(segments.map(segmentName));
  const totalBytes = objects.filter(({ name }) => complete.has(nameOfSegment(name)))
    .reduce((total, { sizeBytes }) => total + sizeBytes, 0);
  let readBytes = 0;
  const onBytes = (sizeBytes: number) => {
    readBytes += sizeBytes;
    onProgress?.({ doneBytes: Math.min(readBytes, totalBytes), totalBytes });
  };
  const keyIds = new Set<string>();
  const onKey = (keyId: string) => void keyIds.add(keyId);
  let damaged = new Map<Segment, readonly Damage[]>();
  for (const segment of segmentsIn(names, "verified")) {
    // A backup that was whole, and is not being deleted: that begins with the mark.
    const folder = segmentName(segment);
    if (complete.has(folder)) continue;
    damaged.set(segment, [{ name: `${folder}manifest.json`, reason: "it is missing" }]);
  }
  await inParallel(segments, readCountMax, async (segment) => {
    const access = { ...request, segment, onBytes, onKey };
    const { problems, keyId } = segment.job === undefined
      ? await verifyLog(access)
      : { ...await verifyBackup({ ...access, allowsReadOnlyStore: true }), keyId: undefined };
    if (keyId !== undefined) keyIds.add(keyId);
    if (problems.length > 0) damaged.set(segment, problems);
  });
  if (damaged.size > 0) {
    // What was deleted meanwhile is not missing.
    const now = (await store.list(prefix)).map(({ name }) => name);
    const present = new Set([...segmentsIn(now), ...segmentsIn(now, "verified")].map(segmentName));
    damaged = new Map([...damaged].filter(([segment]) => present.has(segmentName(segment))));
  }
  const damagedNotes: Damage[] = [];
  const notes = timeline === undefined ? names : [`past/${timeline}.json`, ...names];
  await inParallel(notes.filter(isMetadataObject), readCountMax, async (name) => {
    await unlessDamaged(name, damagedNotes, () => getMetadata(store, name));
  });
  const whole = Map.groupBy(
    segments.filter((segment) => !damaged.has(segment)),
    ({ folder }) => folder,
  );
  const reaches = new Map(
    [...whole].map(([folder, segments]) => [folder, restorableSpansOf(segments)]),
  );
  const isCovered = ({ folder, to }: Segment) =>
    reaches.get(folder)?.some((span) => span.from <= to && to <= span.to) ?? false;
  return {
    pieceCount: segments.length,
    readBytes,
    keyIds: [...keyIds].filter((id) => id !== noKeyId),
    problems: [
      ...[...damaged].flatMap(([segment, found]) =>
        found.map((one) => ({ ...one, version: segment.to, isCovered: isCovered(segment) }))
      ),
      ...damagedNotes.map((one) => ({ ...one, version: undefined, isCovered: false })),
    ],
    gaps: [...whole].flatMap(([folder, segments]) =>
      gapsOf(segments).map((gap) => ({ folder, ...gap }))
    ),
    lastGood: [...reaches.values()].map((restorableSpans) => restorableSpans.at(-1)?.to ?? 0)
      .reduce((newest, to) => Math.max(newest, to), 0) || undefined,
  };
}

/**
 * Reads a backup back, and marks it if it is whole.
 *
 * @param request.allowsReadOnlyStore Set if the result counts also where the store refuses the mark.
 * @throws {ArchiveError} As the store, and `key_missing`.
 */
export async function verifyBackup(
  request: VerifyAccess & { readonly segment: Segment; readonly allowsReadOnlyStore?: boolean },
): Promise<{ readonly problems: readonly Damage[] }> {
  const { store, segment } = request;
  const folder = segmentName(segment);
  const problems: Damage[] = [];
  const tables = await unlessDamaged(
    `${folder}manifest.json`,
    problems,
    async () => {
      const { tables, changes } = await fetchManifest(folder, store);
      request.checkChanges?.(changes);
      return tables;
    },
  );
  const options = { ...request, threadShare: jobThreadShare };
  await inParallel(tables ?? [], tableCountMax, async (table) => {
    const check = () => checkTable(folder, table, options);
    const keyId = await unlessDamaged(folder + table.name, problems, check);
    if (keyId !== undefined) request.onKey?.(keyId);
  });
  const mark = `${folder}verified`;
  try {
    if (problems.length === 0) await store.put(mark, new Uint8Array(0));
    else await store.delete(mark);
  } catch (error) {
    const isRefused = error instanceof ArchiveError && error.code === "store_refused";
    if (!isRefused || request.allowsReadOnlyStore !== true) throw error;
  }
  return { problems };
}

/** Reads a piece of the log back. */
export async function verifyLog(
  request: VerifyAccess & { readonly segment: Segment },
): Promise<{ readonly problems: readonly Damage[]; readonly keyId?: string }> {
  const { segment, ...access } = request;
  const problems: Damage[] = [];
  const keyId = await unlessDamaged(segmentName(segment), problems, async () => {
    const fetched = await fetchSegment(segment, access);
    fetched.remove();
    request.checkChanges?.(fetched.metadata.changes);
    return fetched.tables[0].keyId;
  });
  return { problems, ...keyId !== undefined && keyId !== noKeyId && { keyId } };
}

/** Runs a read. Notes an object that is damaged or missing, and then returns undefined. */
async function unlessDamaged<Result>(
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

function nameOfSegment(name: string): string {
  const segment = parseSegmentName(name)?.segment;
  return segment === undefined ? "" : segmentName(segment);
}
