/**
 * The command `import`: brings writes of an archive into a shard that follows it, at their own versions.
 *
 * ```
 * u64 worker | u64 number | u64 from | u64 to | [u8 7, if the catalog has an index on whole values]
 * | u8 end: 0 none, 1 cut, 2 step, 3 release, 4 takeover;
 * + 8 with `historyFrom`; + 128 with a catalog
 * (+ 64 if that has exact indexes, so that an older release stops instead of misreading them)
 * | [u64 historyFrom] | [catalog] | each write, to the end: varint length, tree key | u64 version | u8 kind | varint length, value
 * ```
 *
 * The tree key is that of a user key or of an entry of links. Kind and value are those of the tree.
 *
 * From the first import with `historyFrom` on, the shard maintains its indexes, and the worker also sends change
 * records, claims and the entries of backfills. A restore, or a standby below peer protocol 17, has none of these: it
 * builds its indexes once it is released.
 *
 * Invariants:
 *
 *  1. The imports of a worker are applied in their order, each once. Those of an earlier worker do nothing.
 *  2. The versions of a key arrive in rising order. A later worker may bring some again: they count once.
 *  3. What is imported lies below the version of its command, and above nothing that clients of this cluster have
 *     written: only a shard in which no key was ever written begins to follow.
 *
 * @module
 */
import { MalformedBytesError, type Steps } from "../../../storage/env/mod.ts";
import {
  arrayPathsFlag,
  type Catalog,
  changeSpace,
  claimSpace,
  compoundUniqueFlag,
  decodeCatalog,
  encodeCatalog,
  EntryKind,
  exactIndexFlag,
  hasArrayPathIndexes,
  hasCompoundUnique,
  hasExactIndexes,
  hasWholeValueIndexes,
  indexSpace,
  linkSpace,
  mergeCatalogChanges,
  requestSpace,
  userSpace,
  versionMax,
} from "../../../storage/mod.ts";
import type { AppliedResult } from "../model/command_result.ts";
import type { Commit } from "./commit.ts";
import { expiryTreeKey } from "../model/expiry_index.ts";
import type { Following } from "./following.ts";
import { noKeys } from "./footprint.ts";
import { carriedKeyOf, encodeUserKey, encodeVersion, treeKeyOf } from "../model/key_codec.ts";
import { valueBodyStart, valueExpiry } from "../model/value.ts";
import { indexWrite, isIndexed } from "../indexes/maintenance.ts";
import { withOwnProgress, withRestartedBuilds } from "../indexes/replayed_catalog.ts";
import { firstKeyOfRequest } from "../model/request_memory.ts";
import type { CommandKind } from "./kind.ts";
import { policies } from "./policies.ts";

/** A write of an archive. */
export interface ImportedWrite {
  readonly key: string;
  /** Of a link entry or an idempotency record that belongs to the key: its tree key. */
  readonly entry?: string;
  readonly version: number;
  readonly kind: EntryKind;
  /** The envelope or the tombstone, as it stands in the tree. */
  readonly value: Uint8Array;
}

/**
 * The end that an import brings about.
 *
 *  - `none`: more of the step follows.
 *  - `cut`: the step did not bring every write, so that history begins at its end. Retention rules go: the next
 *    ones count from there.
 *  - `step`: the shard has everything up to `to`.
 *  - `release`: the cluster does not follow any more. It begins above the version `to`.
 *  - `takeover`: as `release`, but nothing was written after the position. No version is abandoned, and history stays.
 */
export type ImportEnd = typeof ends[number];

/** Brings writes into a shard that follows an archive. */
export interface Import {
  readonly kind: "import";
  readonly worker: number;
  /** The number of this import among those of its worker, from 1. */
  readonly number: number;
  /** The step begins here: all shards have everything up to it. */
  readonly from: number;
  /** No write of the step lies above it. */
  readonly to: number;
  readonly end: ImportEnd;
  /** Raises `Following.historyFrom`. */
  readonly historyFrom?: number;
  /** Takes the place of the shard's own. Its drops are added to those that the shard has. */
  readonly catalog?: Catalog;
  /** Of each key in the order of versions. */
  readonly writes: readonly ImportedWrite[];
}

// On disk since format 1: never renumber.
const ends = ["none", "cut", "step", "release", "takeover"] as const;
/** An invalid end before peer protocol 19, so an older replica stops. The byte of the end has no free bit. */
const wholeValuePrefix = 7;
const historyFlag = 0x08;
const catalogFlag = 0x80;
/** The key spaces whose entries the worker derives from the archived writes. */
const derivedSpaces: readonly string[] = [changeSpace, claimSpace, indexSpace];
const noBytes = new Uint8Array(0);
/** The shard does not take it: it does not follow, or follows a later worker. */
const refused: AppliedResult = { outcome: "condition_failed", current: undefined };

export const importing: CommandKind<Import> = {
  code: 12,
  policy: policies.write,

  encode(out, { worker, number, from, to, end, historyFrom, catalog, writes }) {
    for (const value of [worker, number, from, to]) encodeVersion(out, value);
    if (hasWholeValueIndexes(catalog)) out.u8(wholeValuePrefix);
    out.u8(
      ends.indexOf(end) | (catalog === undefined ? 0 : catalogFlag) |
        (historyFrom === undefined ? 0 : historyFlag) |
        (hasExactIndexes(catalog) ? exactIndexFlag : 0) |
        (hasCompoundUnique(catalog) ? compoundUniqueFlag : 0) |
        (hasArrayPathIndexes(catalog) ? arrayPathsFlag : 0),
    );
    if (historyFrom !== undefined) encodeVersion(out, historyFrom);
    if (catalog !== undefined) encodeCatalog(catalog, out);
    for (const { key, entry, version, kind, value } of writes) {
      if (entry === undefined) encodeUserKey(out, key);
      else out.latin1Prefixed(entry);
      encodeVersion(out, version);
      out.u8(kind);
      out.bytesPrefixed(value);
    }
  },

  decode(reader) {
    const worker = reader.u64();
    const number = reader.u64();
    const from = reader.u64();
    const to = reader.u64();
    const first = reader.u8();
    const code = first === wholeValuePrefix ? reader.u8() : first;
    const end = ends[code & (historyFlag - 1)];
    if (end === undefined) throw new MalformedBytesError("An import has an invalid end marker");
    const history = (code & historyFlag) !== 0 && { historyFrom: reader.u64() };
    const given = (code & catalogFlag) !== 0 && { catalog: decodeCatalog(reader) };
    const writes: ImportedWrite[] = [];
    while (reader.remaining > 0) {
      const treeKey = reader.latin1Prefixed();
      const isDerived = history && derivedSpaces.includes(treeKey[0]);
      const name = isDerived ? { key: "", entry: treeKey } : importedName(treeKey);
      const version = reader.u64();
      const kind = reader.u8() === EntryKind.value ? EntryKind.value : EntryKind.tombstone;
      const value = reader.bytesPrefixed();
      // Throws unless it is an envelope.
      if (kind === EntryKind.value && name.entry === undefined) {
        valueBodyStart(value, 0, value.length);
      }
      writes.push({ ...name, version, kind, value });
    }
    return { kind: "import", worker, number, from, to, end, ...history, ...given, writes };
  },

  footprint: () => ({ reads: noKeys, writes: noKeys }),

  apply(command, commit) {
    const { following } = commit;
    if (following === undefined || command.worker < following.worker) return refused;
    const lastNumber = command.worker === following.worker ? following.importCount : 0;
    // It has come before.
    if (command.number <= lastNumber) return commit.committed();
    if (command.number > lastNumber + 1) return refused;
    // Its versions are still to come, or a transaction of before holds keys.
    if (command.to >= commit.version || commit.locks.size > 0) return { outcome: "blocked" };
    return command.end === "release" || command.end === "takeover"
      ? release(command, following, commit)
      : take(command, following, commit);
  },
};

/** Returns the names that the write of a tree key has. @throws {MalformedBytesError} */
export function importedName(treeKey: string): Pick<ImportedWrite, "key" | "entry"> {
  if (treeKey[0] === requestSpace) return { key: firstKeyOfRequest(treeKey), entry: treeKey };
  const key = carriedKeyOf(treeKey);
  if (treeKey[0] === linkSpace) return { key, entry: treeKey };
  if (treeKey[0] === userSpace && key !== "") return { key };
  throw new MalformedBytesError("An import has a key that is not valid in an archive");
}

/** Yields the tree keys that applying an import looks up. */
export function* treeKeysOfImport({ writes }: Import): Generator<string, void, undefined> {
  for (const { key, entry, kind, value } of writes) {
    yield entry ?? treeKeyOf(key);
    if (entry !== undefined || kind !== EntryKind.value) continue;
    const expiry = valueExpiry(value, 0, value.length);
    if (expiry !== Infinity) yield expiryTreeKey(expiry, key);
  }
}

function* take(
  { worker, number, from, to, end, historyFrom, catalog, writes }: Import,
  following: Following,
  commit: Commit,
): Steps<AppliedResult> {
  commit.following = {
    ...following,
    // Earlier imports have left no change records.
    ...historyFrom !== undefined &&
      { historyFrom: Math.max(following.historyFrom ?? following.target, historyFrom) },
    whole: Math.max(following.whole, from),
    position: end === "step" ? Math.max(following.position, to) : following.position,
    target: Math.max(following.target, to),
    worker,
    importCount: number,
  };
  if (maintainsIndexes(commit)) commit.catalog = withRestartedBuilds(commit.catalog);
  for (const write of writes) {
    takeWrite(write, commit);
    if (commit.meter.isDue(write.value.length)) yield;
  }
  takeCatalog(catalog, commit);
  if (end === "cut") {
    const { horizons } = commit;
    const userVersion = Math.max(horizons.userVersion, to);
    const rules = horizons.rules.filter(({ version }) => version > userVersion);
    commit.horizons = { ...horizons, userVersion, rules };
  }
  return commit.committed();
}

function release(
  { to, end, catalog }: Import,
  { position, target, historyFrom = position }: Following,
  commit: Commit,
): AppliedResult {
  // A part of a step is here: it would show.
  if (target > position) return refused;
  if (position > 0) takeCatalog(catalog, commit);
  commit.following = undefined;
  if (position === 0) return commit.committed();
  const isLossless = end === "takeover";
  commit.abandoned = { after: position, before: (isLossless ? position : to) + 1 };
  const { horizons } = commit;
  // No watch may begin where change records are missing, or continue across abandoned versions.
  const oldest = isLossless ? Math.min(historyFrom, position) : position;
  commit.horizons = { ...horizons, userVersion: Math.max(horizons.userVersion, oldest) };
  return commit.committed();
}

function maintainsIndexes({ following }: Commit): boolean {
  return following?.historyFrom !== undefined;
}

function takeCatalog(imported: Catalog | undefined, commit: Commit): void {
  if (imported === undefined) return;
  const catalog = maintainsIndexes(commit) ? withOwnProgress(imported, commit) : imported;
  commit.catalog = {
    ...catalog,
    drops: mergeCatalogChanges([commit.catalog, catalog])?.drops ?? [],
  };
}

function takeWrite({ key, entry, version, kind, value }: ImportedWrite, commit: Commit): void {
  if (entry === undefined && maintainsIndexes(commit)) {
    // An earlier worker has imported it and cut the history, so VACUUM may have removed it.
    if (version <= commit.horizons.userVersion) return;
    indexOnce({ key, version, kind, value }, commit);
  }
  const isNew = writeOnce(entry ?? treeKeyOf(key), { version, kind, value }, commit);
  if (!isNew || entry !== undefined) return;
  const due = kind === EntryKind.value ? valueExpiry(value, 0, value.length) : Infinity;
  if (due === Infinity) return;
  writeOnce(expiryTreeKey(due, key), { version, kind, value: noBytes }, commit);
  if (due < commit.earliestDue) commit.earliestDue = due;
}

/** Changes the index entries of a key that is about to be written, unless an earlier worker has. */
function indexOnce({ key, version, kind, value }: ImportedWrite, commit: Commit): void {
  const { store, catalog } = commit;
  const treeKey = treeKeyOf(key);
  if (!isIndexed(catalog, treeKey)) return;
  if ((store.entry(treeKey, versionMax)?.version ?? 0) >= version) return;
  const envelope = kind === EntryKind.value ? value : undefined;
  commit.catalog = indexWrite(store, catalog, { key, envelope, version });
  // The work depends on the old value too.
  commit.meter.add(Infinity);
}

/** Writes an entry unless the key has it, or a newer one, from an earlier worker. */
function writeOnce(
  treeKey: string,
  { version, kind, value }: Omit<ImportedWrite, "key">,
  { store }: Commit,
): boolean {
  const newest = store.entry(treeKey, versionMax);
  if (newest !== undefined && newest.version >= version) return false;
  store.writeLate(treeKey, version, kind, value, 0, value.length);
  return true;
}
