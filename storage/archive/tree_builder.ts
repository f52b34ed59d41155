/**
 * Builds the LSM trees of a restored data directory directly from an archive, without replaying writes one by one.
 *
 *  1. Download the route to the target version.
 *  2. If possible, _reuse_ the base backup's tables as the lower levels of the new trees. That is much faster than
 *     rewriting them, but requires the same shard layout, and that no value has to be inspected or changed.
 *  3. Merge everything else, and write the newest version of each key as one run above the reused tables.
 *  4. Sort and add the entries that are derived from the merged values: the expiry index and secondary indexes.
 *  5. Write each tree's manifest. Until then the tree does not exist, and an interrupted build simply starts again.
 *
 * A download is removed once it has been rewritten, so that a build needs space for little more than one copy.
 *
 * Dropped keys are left out, so the new trees have no drops. The storage layer knows neither shards nor the format of
 * values, so the caller supplies those rules as a {@linkcode TreeContent}.
 *
 * @module
 */
import type { AppliedState } from "../mvcc/applied_state.ts";
import type { Drop } from "../model/catalog.ts";
import { levelFor } from "../merge/picker.ts";
import { EntryKind } from "../model/cursor.ts";
import { type Clock, DiskError, noKeyId, removeQuietly, Slices } from "../env/mod.ts";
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
import {
  checkReached,
  fetchRoute,
  type FetchRouteOptions,
  type RouteRequest,
} from "./archive_route.ts";
import type { CatalogChanges } from "./catalog_changes.ts";
import { EntrySorter, type SortedEntry } from "./entry_sorter.ts";
import type { FetchedSegment, FetchedTable } from "./fetched_segment.ts";
import { inParallel } from "./in_parallel.ts";
import type { ArchivedCluster } from "./manifest.ts";
import { copyEntries, entriesPerStep, type MergeStep, SegmentMerge } from "./segment_merge.ts";
import { RunWriter } from "./run_writer.ts";
import type { Scratch } from "./scratch.ts";
import type { Bounds } from "../reads/range_size.ts";

/** The trees to build, and the version to restore. */
export interface BuildRequest extends Omit<RouteRequest, "from">, FetchRouteOptions, TreeContent {
  /** The scratch directory must be on the same file system as the trees, because reused tables are hard-linked. */
  readonly scratch: Scratch;
  readonly clock: Clock;
  /** The fraction of the thread's time that the build may use; all of it by default. */
  readonly threadShare?: number;
  /** The folders of the trees. Earlier trees in them are removed. */
  readonly directories: readonly string[];
  /** The layout of the new cluster. */
  readonly cluster: Pick<ArchivedCluster, "shardCount" | "partition">;
  /** Takes only the key that equals `prefix`. */
  readonly isExactKey?: boolean;
  /** The options of the new trees, including `table.expiryFlag`. */
  readonly options: TreeOptions;
  /** Receives the progress after the download; see `MergeOptions`. */
  onMerged?(sizeBytes: number): void;
}

/** The rules for placing and transforming entries. An _envelope_ is a stored value with its header. */
export interface TreeContent {
  /** Returns the index in `directories` of the tree to which a key belongs. */
  treeOf(treeKey: string): number;
  /** Returns the key of the expiry index entry for a value that expires at `due`. */
  indexKeyOf(due: number, treeKey: string): string;
  /** Tells whether to leave a value out. It requires a `prefix`, because otherwise tables may be reused unread. */
  isOmitted?(envelope: Uint8Array): boolean;
  /** Returns the replacement for a value that has a TTL. */
  envelopeOf?(envelope: Uint8Array, treeKey: string): Uint8Array;
  /** Receives the catalog changes up to `to`. Returns the function that derives index entries, if there are indexes. */
  derive?(changes: CatalogChanges | undefined): DeriveEntries | undefined;
  /** Receives the keys of the derived entries in order. Returns the key to store, or undefined to omit the entry. */
  storedKeyOf?(sortKey: string): string | undefined;
  /** Returns the applied state for the trees' manifests. Its last version must be at least `to`. */
  appliedOf(found: { readonly rules: readonly RetentionRule[] }): AppliedState;
}

/** A secondary index entry or a uniqueness claim. Its key sorts between the expiry index and the user keys. */
export type DerivedEntry = Omit<SortedEntry, "version">;

/** Returns the derived entries of a value. The envelope is valid during the call. */
type DeriveEntries = (treeKey: string, envelope: Uint8Array) => readonly DerivedEntry[];

/** A request, with the catalog information from its route. */
interface BuildContext extends BuildRequest {
  readonly drops: readonly Drop[];
  readonly entriesOf: DeriveEntries | undefined;
}

/** The result of a build. */
export interface BuildOutcome {
  /** The number of entries in the trees, including older versions in reused tables. */
  readonly entryCount: number;
  /** Bytes of the tables. */
  readonly sizeBytes: number;
  /** A message for each corrupt or missing segment that the route has avoided. */
  readonly leftOut: readonly string[];
}

const noBytes = new Uint8Array(0);

/** The number of reused tables that are installed at once. */
const syncCountMax = 8;

/** The key range of the expiry index. */
const expiryIndexKeys: Bounds = {
  start: expirySpace,
  end: String.fromCharCode(expirySpace.charCodeAt(0) + 1),
};

/** The key range of the expiry index and all derived entries. */
const derivedKeys: Bounds = { start: expirySpace, end: userSpace };

/**
 * Builds the trees, and makes them durable.
 *
 * @throws {ArchiveError} `not_covered` if no route reaches the version.
 * @throws {StorageError} `disk_full`, `io`, `sync_failed`.
 */
export async function buildTrees(given: BuildRequest): Promise<BuildOutcome> {
  const { directories, to, appliedOf } = given;
  const route = await fetchRoute({ ...given, from: 0 }, given);
  const trees: NewTree[] = [];
  try {
    const { steps, metadata, changes, leftOut } = route;
    checkReached(route, to);
    const request = { ...given, drops: changes?.drops ?? [], entriesOf: given.derive?.(changes) };
    const reused = reusableTables(steps[0]?.fetched, request);
    // A table's number seeds its checksums, so new tables are numbered above the seeds of the reused ones.
    const lastSeed = reused.reduce((last, { meta }) => Math.max(last, meta.seed), 0);
    for (const directory of directories) {
      trees.push(new NewTree(directory, { ...request, firstNumber: lastSeed + 1 }));
    }
    await inParallel(
      reused,
      syncCountMax,
      (table) => trees[table.tree].install(table, steps[0].to),
    );
    const merged = withoutTables(steps, reused);
    const index = new EntrySorter(request.scratch, request.options);
    try {
      // The expiry index entry of a reused value may be in one of the base backup's other tables.
      const others = reused.length === 0 ? [] : [merged[0]];
      await mergeInto(trees, { steps: merged, kept: others, index, request });
      await addDerivedEntries(trees, { sorter: index, others, request });
    } finally {
      index.remove();
    }
    const applied = appliedOf({ rules: metadata?.rules ?? [] });
    const tables: TableMeta[] = [];
    for (const tree of trees) tables.push(...await tree.finish(applied));
    return {
      entryCount: tables.reduce((total, { entryCount }) => total + entryCount, 0),
      sizeBytes: tables.reduce((total, { sizeBytes }) => total + sizeBytes, 0),
      leftOut,
    };
  } catch (error) {
    for (const tree of trees) await tree.abandon();
    throw error;
  } finally {
    await route.remove();
  }
}

/** Returns the tables of the base backup that can be reused, with their levels in the new trees. */
function reusableTables(
  fetched: FetchedSegment | undefined,
  { prefix, envelopeOf, entriesOf, cluster, treeOf }: BuildContext,
): readonly FetchedTable[] {
  const found = fetched?.backup?.cluster;
  if (fetched === undefined || found === undefined) return [];
  const isSameLayout = found.isResharded !== true && found.shardCount === cluster.shardCount &&
    (cluster.shardCount === 1 ||
      found.partition.kind === cluster.partition.kind &&
        found.partition.count === cluster.partition.count);
  if (!isSameLayout || prefix !== undefined || envelopeOf !== undefined) return [];
  if (entriesOf !== undefined) return [];
  // Level 1 must be free for the merged run, so all tables move down one level. If a tree already uses its last level,
  // its tables stay where they are, and its level 1 is merged instead of reused.
  const fullTrees = new Set(
    fetched.tables.filter(({ level }) => level === levelCount - 1).map(({ tree }) => tree),
  );
  const tables = fetched.tables
    .map((table) => fullTrees.has(table.tree) ? table : { ...table, level: table.level + 1 })
    .filter(({ level }) => level > 1);
  // Spot-check that each table's keys belong to its tree in the new layout.
  const fits = ({ tree, meta: { largestKey } }: FetchedTable) =>
    largestKey[0] !== userSpace || treeOf(largestKey) === tree;
  return tables.every(fits) ? tables : [];
}

/** Removes some tables from the first step, which is the base backup. */
function withoutTables(
  steps: readonly MergeStep[],
  tables: readonly FetchedTable[],
): readonly MergeStep[] {
  if (tables.length === 0) return steps;
  const taken = new Set(tables.map(({ meta }) => meta));
  const [first, ...later] = steps;
  const runs = first.fetched.runs.filter(([meta]) => !taken.has(meta));
  return [{ ...first, fetched: { runs } }, ...later];
}

/** Writes the newest version of each key to its tree, and adds its derived entries to the sorter `index`. */
async function mergeInto(
  trees: readonly NewTree[],
  { steps, kept, index, request }: {
    readonly steps: readonly MergeStep[];
    /** The steps that are read again later. The tables of all others are removed. */
    readonly kept: readonly MergeStep[];
    readonly index: EntrySorter;
    readonly request: BuildContext;
  },
): Promise<void> {
  const { clock, prefix, signal, treeOf, indexKeyOf, envelopeOf, entriesOf } = request;
  const { expiryFlag } = request.options.table;
  const range = prefix === undefined
    ? carriedKeys
    : { start: prefix, end: request.isExactKey === true ? `${prefix}\0` : endOfPrefix(prefix) };
  const keptTables = new Set(kept.flatMap(({ fetched }) => fetched.runs.flat()));
  const onConsumed = (meta: TableMeta): void => {
    if (!keptTables.has(meta)) discard(request.scratch, meta);
  };
  using merge = await SegmentMerge.open(steps, { ...request, keeps: "newest", range, onConsumed });
  const slices = new Slices(clock, request);
  for (let count = 1; merge.cursor !== undefined; merge.next(), count++) {
    if (count % entriesPerStep === 0) {
      signal?.throwIfAborted();
      await slices.next();
    }
    if (merge.isDropped) continue;
    const { key, version, kind, source, valueStart, valueEnd } = merge.cursor;
    const tree = trees[treeOf(key)];
    // A tombstone is needed only to hide a value in a reused table.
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

/** Removes a table even from a resumable scratch directory. Another attempt would download it again. */
function discard({ disk, directory }: Scratch, { number }: TableMeta): void {
  removeQuietly(disk, `${directory}/${tableFileName(number)}`);
}

/** A tree that is being built. */
class NewTree {
  /** The two halves of the merged run: user keys, and derived entries. */
  readonly users: RunWriter;
  readonly index: RunWriter;
  readonly #request: BuildContext;
  readonly #directory: string;
  /** The tables taken from the base backup. */
  readonly #reused: LeveledTable[] = [];
  #nextNumber: number;

  /** Creates the tree's directory, or empties it. @throws {StorageError} `disk_full`, `io`. */
  constructor(directory: string, request: BuildContext & { readonly firstNumber: number }) {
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

  /** True if reused tables lie below the merged run. */
  get isLayered(): boolean {
    return this.#reused.length > 0;
  }

  /**
   * Reuses a table of the base backup at version `to`. If it may have entries that must not be restored (later versions,
   * dropped keys, or other key spaces such as transaction locks), only the rest is copied.
   */
  async install({ level, meta, keyId }: FetchedTable, to: number): Promise<void> {
    const { options, drops, scratch: { disk } } = this.#request;
    const { smallestKey, largestKey, oldestVersion, newestVersion } = meta;
    const mayHaveDropped = dropsInside(drops, { start: smallestKey, end: largestKey + "\0" })
      .some(({ version }) => version >= oldestVersion);
    const isWhole = !mayHaveDropped && newestVersion <= to && smallestKey[0] === largestKey[0] &&
      (smallestKey[0] === userSpace || smallestKey[0] === expirySpace);
    // A table with an older encryption key is copied too, so that the new tree needs only the current one.
    if (isWhole && keyId === (disk.keys?.firstId ?? noKeyId)) {
      const number = this.#nextNumber++;
      await this.#take(meta, number);
      this.#reused.push({ level, meta: { ...meta, number } });
      return;
    }
    const copies = await this.#writer(options).write(async (writer) => {
      for (const range of [expiryIndexKeys, carriedKeys]) {
        const step = { fetched: { runs: [[meta]] }, after: -1, to };
        using merge = await SegmentMerge.open([step], { ...this.#request, keeps: "all", range });
        await copyEntries(merge, writer, this.#request);
      }
    });
    discard(this.#request.scratch, meta);
    for (const copied of copies) this.#reused.push({ level, meta: copied });
  }

  /** Writes the manifest, and returns all tables of the tree. */
  async finish(applied: AppliedState): Promise<readonly TableMeta[]> {
    const { scratch: { disk }, options } = this.#request;
    const merged = [...await this.index.finish(), ...await this.users.finish()];
    const sizeBytes = merged.reduce((total, meta) => total + meta.sizeBytes, 0);
    const level = this.isLayered ? 1 : levelFor(sizeBytes, options);
    const added = [...this.#reused, ...merged.map((meta) => ({ level, meta }))];
    const slash = this.#directory.lastIndexOf("/");
    if (slash > 0) await syncNames(disk, this.#directory.slice(0, slash));
    const manifest = new Manifest({ disk, directory: this.#directory, lastNumber: 0 });
    try {
      const nextTableNumber = this.#nextNumber;
      const full = { isFull: true, nextTableNumber, applied, pointers: [], removed: [], added };
      // This also syncs the directory entries of the tables.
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

  /** Links or moves a table from the scratch directory into the tree, and syncs it. */
  async #take({ number }: TableMeta, newNumber: number): Promise<void> {
    const { disk, directory } = this.#request.scratch;
    const source = `${directory}/${tableFileName(number)}`;
    const path = `${this.#directory}/${tableFileName(newNumber)}`;
    const file = attempt(() => {
      try {
        // A link leaves the download in place for the next attempt, should this one be interrupted.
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

/** Distributes the sorted derived entries to the trees, together with the expiry index entries in `others`. */
async function addDerivedEntries(trees: readonly NewTree[], { sorter, others, request }: {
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
    // The base backup's secondary index entries are not wanted. Tables are reused only if none are derived.
    range: others.length > 0 ? expiryIndexKeys : derivedKeys,
    onConsumed: (meta) => discard(request.scratch, meta),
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
