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
import { checkTable, fetchManifest, fetchPiece } from "./fetched_piece.ts";
import { inParallel } from "./in_parallel.ts";
import { getNote, isNote } from "./note.ts";
import { ArchiveError, type ObjectStore } from "./object_store.ts";
import { parsePieceName, type Piece, pieceName, piecesIn } from "./piece.ts";
import { jobThreadShare } from "./piece_merge.ts";
import { gapsOf, reachOf, type Span } from "./reach.ts";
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
 * @param request.past One past only, or what is kept of it: a folder without "/" at its end.
 * @throws {ArchiveError} As the store, and `key_missing`. @throws {StorageError} As the scratch folder.
 */
export async function verifyArchive(
  request: Omit<VerifyAccess, "onBytes" | "onKey"> & {
    readonly past?: string;
    onProgress?(done: { readonly doneBytes: number; readonly totalBytes: number }): void;
  },
): Promise<VerifyReport> {
  const { store, past, onProgress } = request;
  const prefix = past === undefined ? "" : `${past}/`;
  const objects = await store.list(prefix);
  const names = objects.map(({ name }) => name);
  const pieces = piecesIn(names);
  const complete = new Set(pieces.map(pieceName));
  const totalBytes = objects.filter(({ name }) => complete.has(nameOfPiece(name)))
    .reduce((total, { sizeBytes }) => total + sizeBytes, 0);
  let readBytes = 0;
  const onBytes = (sizeBytes: number) => {
    readBytes += sizeBytes;
    onProgress?.({ doneBytes: Math.min(readBytes, totalBytes), totalBytes });
  };
  const keyIds = new Set<string>();
  const onKey = (keyId: string) => void keyIds.add(keyId);
  let damaged = new Map<Piece, readonly Damage[]>();
  for (const piece of piecesIn(names, "verified")) {
    // A backup that was whole, and is not being deleted: that begins with the mark.
    const folder = pieceName(piece);
    if (complete.has(folder)) continue;
    damaged.set(piece, [{ name: `${folder}manifest.json`, reason: "it is missing" }]);
  }
  await inParallel(pieces, readCountMax, async (piece) => {
    const access = { ...request, piece, onBytes, onKey };
    const { problems, keyId } = piece.job === undefined
      ? await verifyLog(access)
      : { ...await verifyBackup({ ...access, mayOnlyRead: true }), keyId: undefined };
    if (keyId !== undefined) keyIds.add(keyId);
    if (problems.length > 0) damaged.set(piece, problems);
  });
  if (damaged.size > 0) {
    // What was deleted meanwhile is not missing.
    const now = (await store.list(prefix)).map(({ name }) => name);
    const present = new Set([...piecesIn(now), ...piecesIn(now, "verified")].map(pieceName));
    damaged = new Map([...damaged].filter(([piece]) => present.has(pieceName(piece))));
  }
  const damagedNotes: Damage[] = [];
  const notes = past === undefined ? names : [`past/${past}.json`, ...names];
  await inParallel(notes.filter(isNote), readCountMax, async (name) => {
    await unlessDamaged(name, damagedNotes, () => getNote(store, name));
  });
  const whole = Map.groupBy(pieces.filter((piece) => !damaged.has(piece)), ({ folder }) => folder);
  const reaches = new Map([...whole].map(([folder, pieces]) => [folder, reachOf(pieces)]));
  const isCovered = ({ folder, to }: Piece) =>
    reaches.get(folder)?.some((span) => span.from <= to && to <= span.to) ?? false;
  return {
    pieceCount: pieces.length,
    readBytes,
    keyIds: [...keyIds].filter((id) => id !== noKeyId),
    problems: [
      ...[...damaged].flatMap(([piece, found]) =>
        found.map((one) => ({ ...one, version: piece.to, isCovered: isCovered(piece) }))
      ),
      ...damagedNotes.map((one) => ({ ...one, version: undefined, isCovered: false })),
    ],
    gaps: [...whole].flatMap(([folder, pieces]) =>
      gapsOf(pieces).map((gap) => ({ folder, ...gap }))
    ),
    lastGood: [...reaches.values()].map((reach) => reach.at(-1)?.to ?? 0)
      .reduce((newest, to) => Math.max(newest, to), 0) || undefined,
  };
}

/**
 * Reads a backup back, and marks it if it is whole.
 *
 * @param request.mayOnlyRead Set if the result counts also where the store refuses the mark.
 * @throws {ArchiveError} As the store, and `key_missing`.
 */
export async function verifyBackup(
  request: VerifyAccess & { readonly piece: Piece; readonly mayOnlyRead?: boolean },
): Promise<{ readonly problems: readonly Damage[] }> {
  const { store, piece } = request;
  const folder = pieceName(piece);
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
    if (!isRefused || request.mayOnlyRead !== true) throw error;
  }
  return { problems };
}

/** Reads a piece of the log back. */
export async function verifyLog(
  request: VerifyAccess & { readonly piece: Piece },
): Promise<{ readonly problems: readonly Damage[]; readonly keyId?: string }> {
  const { piece, ...access } = request;
  const problems: Damage[] = [];
  const keyId = await unlessDamaged(pieceName(piece), problems, async () => {
    const fetched = await fetchPiece(piece, access);
    fetched.remove();
    request.checkChanges?.(fetched.note.changes);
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

function nameOfPiece(name: string): string {
  const piece = parsePieceName(name)?.piece;
  return piece === undefined ? "" : pieceName(piece);
}
