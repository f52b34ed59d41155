/**
 * Builds new trees with the state of an archive at a version.
 *
 *  1. The pieces on the way to the version are fetched, and all checksums verified.
 *  2. The deep levels of the full backup are installed as they are, below level 1, if the new trees have the
 *     same shards. Of a table with more than what counts only that is copied: a lock whose tombstone lies
 *     beyond the version would come back.
 *  3. All else is merged: the newest write of each key becomes a run above them.
 *  4. The index of expiries is made anew for what was merged. So are the entries of declared indexes: if there are
 *     any, all is merged.
 *  5. A manifest for each tree puts its tables in force. Before that there is no tree.
 *
 * Entries that a drop hides are left out everywhere, so the new trees have no drops.
 *
 * A build that was broken off leaves files that no manifest names. The next one begins anew, but need not fetch
 * again what is in its scratch folder, if that is kept.
 *
 * @module
 */
import type { AppliedState } from "../mvcc/applied_state.ts";
import type { Drop } from "../model/catalog.ts";
import { levelFor } from "../merge/picker.ts";
import { EntryKind } from "../model/cursor.ts";
import { type Clock, DiskError, noKeyId, Slices } from "../env/mod.ts";
import { attempt, syncNames, syncNewFile } from "../model/errors.ts";
import { carriedKeys, expirySpace, type RetentionRule, userSpace } from "../model/key_space.ts";
import { Manifest } from "../lsm/manifest.ts";
import { tableFileName, type TableMeta } from "../sstable/table_footer.ts";
import type { LeveledTable } from "../lsm/version_edit.ts";
import { dropsInside } from "../mvcc/drops.ts";
import { expiringKeyOf, expiryOf } from "../mvcc/expiry.ts";
import { endOfPrefix } from "../mvcc/retention.ts";
import { levelCount, type TreeOptions } from "../model/options.ts";
import { folderLayouts, removeFolderSync } from "../model/own_files.ts";
import { fetchRoute, type FetchRouteOptions, type RouteRequest } from "./archive_route.ts";
import type { CatalogChanges } from "./catalog_changes.ts";
import { EntrySorter } from "./entry_sorter.ts";
import type { FetchedSegment, FetchedTable } from "./fetched_segment.ts";
import { inParallel } from "./in_parallel.ts";
import type { ArchivedCluster } from "./manifest.ts";
import { ArchiveError } from "./object_store.ts";
import { versionName as nameOf } from "./segment.ts";
import {
  copyEntries,
  entriesPerStep,
  type MergeStep,
  SegmentMerge,
  type TreeKeyRange,
} from "./segment_merge.ts";
import { RunWriter } from "./run_writer.ts";
import type { Scratch } from "./scratch.ts";

/** New trees, and the state that they are to have. */
export interface BuildRequest extends Omit<RouteRequest, "from">, FetchRouteOptions {
  /** On the disk of the new trees. */
  readonly scratch: Scratch;
  readonly clock: Clock;
  /** The part of the time that the build may take from other work; all by default. */
  readonly threadShare?: number;
  /** The folders of the trees. Earlier trees in them are removed. */
  readonly directories: readonly string[];
  /** The layout of the new cluster. If the full backup has the same, its tree n becomes directory n. */
  readonly cluster: Pick<ArchivedCluster, "shardCount" | "partition">;
  /** Takes only the key that equals `prefix`. */
  readonly isExactKey?: boolean;
  /** Options of the trees, with the flag of values that expire. */
  readonly options: TreeOptions;
  /** Returns the place in `directories` of a user key, an entry of links, or a derived entry. */
  treeOf(treeKey: string): number;
  /** Returns the key in the index of expiries for a tree key whose value expires. */
  indexKeyOf(due: number, treeKey: string): string;
  /** Tells whether a value is left out. Requires a `prefix`, with which every value is merged. */
  isOmitted?(envelope: Uint8Array): boolean;
  /** Changes each value that expires. */
  envelopeOf?(envelope: Uint8Array, treeKey: string): Uint8Array;
  /** Is told the changes of the catalog up to `to`. Returns undefined if values have no derived entries. */
  derive?(changes: CatalogChanges | undefined): Deriving | undefined;
  /** Is called with the keys of derived entries in order. Returns the key to store, or undefined to omit the entry. */
  storedKeyOf?(sortKey: string): string | undefined;
  /** Returns the state for the manifests. Its last version is at or above all in the trees. */
  appliedOf(found: { readonly rules: readonly RetentionRule[] }): AppliedState;
}

/** An entry that is made of a value, at its version. Its key space lies between those of expiries and user keys. */
export interface DerivedEntry {
  /** Distinct from that of every other entry. */
  readonly key: string;
  readonly value: Uint8Array;
}

/** Returns the derived entries of a value. The envelope is valid during the call. */
type Deriving = (treeKey: string, envelope: Uint8Array) => readonly DerivedEntry[];

/** A request, with what the way to its version has shown. */
interface Building extends BuildRequest {
  readonly drops: readonly Drop[];
  readonly entriesOf: Deriving | undefined;
}

/** The result of a build. */
export interface BuildOutcome {
  /** Entries in the trees, older versions too. */
  readonly entryCount: number;
  /** Bytes of the tables. */
  readonly sizeBytes: number;
  /** Bytes that were fetched. */
  readonly readBytes: number;
  /** Reasons why pieces were left out: they are damaged or missing. */
  readonly leftOut: readonly string[];
}

const noBytes = new Uint8Array(0);

/** Tables that are synced at once. */
const syncCountMax = 8;

/** All entries of the index of expiries. */
const indexKeys: TreeKeyRange = {
  start: expirySpace,
  end: String.fromCharCode(expirySpace.charCodeAt(0) + 1),
};

/** Those, and all derived entries. */
const madeKeys: TreeKeyRange = { start: expirySpace, end: userSpace };

/**
 * Builds trees. They are durable when it resolves.
 *
 * @throws {ArchiveError} `not_covered` if the archive leads to an earlier version only, and as the store.
 * @throws {StorageError} `disk_full`, `io`, `sync_failed`.
 */
export async function buildTrees(given: BuildRequest): Promise<BuildOutcome> {
  const { directories, to, appliedOf } = given;
  const followed = await fetchRoute({ ...given, from: 0 }, given);
  const trees: NewTree[] = [];
  try {
    const { steps, reached, metadata, changes, leftOut, readBytes } = followed;
    if (reached < to) {
      const found = reached === 0
        ? "nothing before it is restorable"
        : `the archive ends at ${nameOf(reached)}`;
      const why = leftOut.length === 0 ? "" : `; skipped: ${leftOut.join("; ")}`;
      throw new ArchiveError("not_covered", `Cannot restore ${nameOf(to)}: ${found}${why}`);
    }
    const request = { ...given, drops: changes?.drops ?? [], entriesOf: given.derive?.(changes) };
    const deep = deepTables(steps[0]?.fetched, request);
    const lastSeed = deep.reduce((last, { meta }) => Math.max(last, meta.seed), 0);
    for (const directory of directories) {
      trees.push(new NewTree(directory, { ...request, firstNumber: lastSeed + 1 }));
    }
    await inParallel(deep, syncCountMax, (table) => trees[table.tree].install(table, steps[0].to));
    const upper = without(steps, deep);
    const index = new EntrySorter(request.scratch, request.options);
    try {
      await mergeInto(trees, { steps: upper, index, request });
      // An entry may stand above its value.
      await addSorted(trees, {
        sorter: index,
        others: deep.length === 0 ? [] : [upper[0]],
        request,
      });
    } finally {
      index.remove();
    }
    const applied = appliedOf({ rules: metadata?.rules ?? [] });
    const tables: TableMeta[] = [];
    for (const tree of trees) tables.push(...await tree.finish(applied));
    return {
      entryCount: tables.reduce((total, { entryCount }) => total + entryCount, 0),
      sizeBytes: tables.reduce((total, { sizeBytes }) => total + sizeBytes, 0),
      readBytes,
      leftOut,
    };
  } catch (error) {
    for (const tree of trees) await tree.abandon();
    throw error;
  } finally {
    await followed.remove();
  }
}

/** Returns the tables of a full backup that can stand below all that is merged, with their new levels; or none. */
function deepTables(
  fetched: FetchedSegment | undefined,
  { prefix, envelopeOf, entriesOf, cluster, treeOf }: Building,
): readonly FetchedTable[] {
  const found = fetched?.backup?.cluster;
  if (fetched === undefined || found === undefined) return [];
  const isSame = found.isResharded !== true && found.shardCount === cluster.shardCount &&
    (cluster.shardCount === 1 ||
      found.partition.kind === cluster.partition.kind &&
        found.partition.count === cluster.partition.count);
  if (!isSame || prefix !== undefined || envelopeOf !== undefined) return [];
  if (entriesOf !== undefined) return [];
  // The merged run needs level 1. A tree that has no free level at the bottom has its level 1 merged too.
  const fullTrees = new Set(
    fetched.tables.filter(({ level }) => level === levelCount - 1).map(({ tree }) => tree),
  );
  const tables = fetched.tables
    .map((table) => fullTrees.has(table.tree) ? table : { ...table, level: table.level + 1 })
    .filter(({ level }) => level > 1);
  const fits = ({ tree, meta: { largestKey } }: FetchedTable) =>
    largestKey[0] !== userSpace || treeOf(largestKey) === tree;
  return tables.every(fits) ? tables : [];
}

/** Returns the steps without tables of the first one. */
function without(
  steps: readonly MergeStep[],
  tables: readonly FetchedTable[],
): readonly MergeStep[] {
  if (tables.length === 0) return steps;
  const taken = new Set(tables.map(({ meta }) => meta));
  const [first, ...later] = steps;
  const runs = first.fetched.runs.filter(([meta]) => !taken.has(meta));
  return [{ ...first, fetched: { runs } }, ...later];
}

/** Merges the newest write of each key into the trees, and notes its entries in indexes. */
async function mergeInto(
  trees: readonly NewTree[],
  { steps, index, request }: {
    readonly steps: readonly MergeStep[];
    readonly index: EntrySorter;
    readonly request: Building;
  },
): Promise<void> {
  const { clock, prefix, signal, treeOf, indexKeyOf, envelopeOf, entriesOf } = request;
  const { expiryFlag } = request.options.table;
  const range = prefix === undefined
    ? carriedKeys
    : { start: prefix, end: request.isExactKey === true ? `${prefix}\0` : endOfPrefix(prefix) };
  using merge = await SegmentMerge.open(steps, { ...request, keeps: "newest", range });
  const slices = new Slices(clock, request);
  for (let count = 1; merge.cursor !== undefined; merge.next(), count++) {
    if (count % entriesPerStep === 0) {
      signal?.throwIfAborted();
      await slices.next();
    }
    if (merge.isDropped) continue;
    const { key, version, kind, source, valueStart, valueEnd } = merge.cursor;
    const tree = trees[treeOf(key)];
    if (kind === EntryKind.tombstone && !tree.isLayered) continue;
    if (request.isOmitted?.(source.subarray(valueStart, valueEnd))) continue;
    const { users } = tree;
    if (users.isFullBefore(key)) await users.endTable();
    const due = expiryOf(key, kind, source, valueStart, valueEnd, expiryFlag);
    if (due === Infinity && entriesOf === undefined) {
      users.add(key, version, kind, source, valueStart, valueEnd);
      continue;
    }
    const found = source.subarray(valueStart, valueEnd);
    const envelope = due === Infinity ? found : envelopeOf?.(found, key) ?? found;
    users.add(key, version, kind, envelope, 0, envelope.length);
    const end = expiryOf(key, kind, envelope, 0, envelope.length, expiryFlag);
    if (end !== Infinity) index.add({ key: indexKeyOf(end, key), value: noBytes }, version);
    for (const entry of entriesOf?.(key, envelope) ?? []) index.add(entry, version);
    if (index.isFull) await index.writeRun();
  }
}

/** A tree that is being built. */
class NewTree {
  /** The merged user keys, and their entries in indexes. */
  readonly users: RunWriter;
  readonly index: RunWriter;
  readonly #request: Building;
  readonly #directory: string;
  /** Tables of the full backup, one level below their old one. */
  readonly #deep: LeveledTable[] = [];
  #nextNumber: number;

  /** Makes its folder, or empties it. @throws {StorageError} `disk_full`, `io`. */
  constructor(directory: string, request: Building & { readonly firstNumber: number }) {
    const { options, scratch: { disk }, firstNumber } = request;
    this.#request = request;
    this.#directory = directory;
    this.#nextNumber = firstNumber;
    attempt(() => {
      removeFolderSync({ disk, directory, layout: folderLayouts.group });
      disk.createDirectory(directory);
    });
    this.users = this.#writer(options);
    this.index = this.#writer(options);
  }

  /** True if there are tables below those that are merged. */
  get isLayered(): boolean {
    return this.#deep.length > 0;
  }

  /** Takes over a table of a full backup, or what counts of it. */
  async install({ level, meta, keyId }: FetchedTable, to: number): Promise<void> {
    const { options, drops, scratch: { disk } } = this.#request;
    const { smallestKey, largestKey, oldestVersion, newestVersion } = meta;
    const mayHaveDropped = dropsInside(drops, { start: smallestKey, end: largestKey + "\0" })
      .some(({ version }) => version >= oldestVersion);
    const isWhole = !mayHaveDropped && newestVersion <= to && smallestKey[0] === largestKey[0] &&
      (smallestKey[0] === userSpace || smallestKey[0] === expirySpace);
    // The new tree needs no other key than the first.
    if (isWhole && keyId === (disk.keys?.firstId ?? noKeyId)) {
      const number = this.#nextNumber++;
      await this.#take(meta, number);
      this.#deep.push({ level, meta: { ...meta, number } });
      return;
    }
    const writer = this.#writer(options);
    try {
      for (const range of [indexKeys, carriedKeys]) {
        const step = { fetched: { runs: [[meta]] }, after: -1, to };
        using merge = await SegmentMerge.open([step], { ...this.#request, keeps: "all", range });
        await copyEntries(merge, writer, this.#request);
      }
      for (const copied of await writer.finish()) {
        this.#deep.push({ level, meta: copied });
      }
    } catch (error) {
      await writer.abandon();
      throw error;
    }
  }

  /** Puts all tables in force. */
  async finish(applied: AppliedState): Promise<readonly TableMeta[]> {
    const { scratch: { disk }, options } = this.#request;
    const merged = [...await this.index.finish(), ...await this.users.finish()];
    const sizeBytes = merged.reduce((total, meta) => total + meta.sizeBytes, 0);
    const level = this.isLayered ? 1 : levelFor(sizeBytes, options);
    const added = [...this.#deep, ...merged.map((meta) => ({ level, meta }))];
    const slash = this.#directory.lastIndexOf("/");
    if (slash > 0) await syncNames(disk, this.#directory.slice(0, slash));
    const manifest = new Manifest({ disk, directory: this.#directory, lastNumber: 0 });
    try {
      const nextTableNumber = this.#nextNumber;
      const full = { isFull: true, nextTableNumber, applied, pointers: [], removed: [], added };
      // It syncs the names of the tables too.
      await manifest.rewrite(full);
    } finally {
      manifest.close();
    }
    return added.map(({ meta }) => meta);
  }

  async abandon(): Promise<void> {
    await this.users.abandon();
    await this.index.abandon();
  }

  #writer(options: TreeOptions): RunWriter {
    const place = { disk: this.#request.scratch.disk, directory: this.#directory };
    return new RunWriter(place, { nextNumber: () => this.#nextNumber++, options });
  }

  /** Takes a table out of the scratch folder and makes it durable. */
  async #take({ number }: TableMeta, newNumber: number): Promise<void> {
    const { disk, directory } = this.#request.scratch;
    const source = `${directory}/${tableFileName(number)}`;
    const path = `${this.#directory}/${tableFileName(newNumber)}`;
    const file = attempt(() => {
      try {
        // So it is still there if the build is broken off.
        disk.link(source, path);
      } catch (error) {
        if (!(error instanceof DiskError)) throw error;
        disk.rename(source, path);
      }
      return disk.open(path, "modify");
    });
    try {
      await syncNewFile(file);
    } finally {
      file.close();
    }
  }
}

/** Gives each tree its entries in the index of expiries and its derived entries, including those of some pieces. */
async function addSorted(trees: readonly NewTree[], { sorter, others, request }: {
  readonly sorter: EntrySorter;
  readonly others: readonly MergeStep[];
  readonly request: BuildRequest;
}): Promise<void> {
  const { clock, treeOf, storedKeyOf = (key: string) => key } = request;
  const slices = new Slices(clock, request);
  const own = await sorter.finish();
  using merge = await SegmentMerge.open([...others, own], {
    ...request,
    keeps: "all",
    // Other pieces have entries of declared indexes too, which do not count.
    range: others.length > 0 ? indexKeys : madeKeys,
  });
  for (let count = 1; merge.cursor !== undefined; merge.next(), count++) {
    if (count % entriesPerStep === 0) await slices.next();
    const { version, kind, source, valueStart, valueEnd } = merge.cursor;
    const key = storedKeyOf(merge.cursor.key);
    if (key === undefined) continue;
    const { index } = trees[treeOf(key[0] === expirySpace ? expiringKeyOf(key) : key)];
    if (index.isFullBefore(key)) await index.endTable();
    index.add(key, version, kind, source, valueStart, valueEnd);
  }
}
