/**
 * The files of one tree: the manifest, the live tables and their readers.
 *
 * Flushes and compactions change the tree through `install` only, which keeps the one order that
 * survives a crash at any point: tables synced → their names synced → edit synced → edit in force →
 * files that are not read any more removed. Opening and removing a large file takes milliseconds, so
 * other work gets its turn between two of them.
 *
 * Invariants:
 *
 *  1. No two installs overlap.
 *  2. A table number is handed out once; nothing of a failed job is used again.
 *  3. No file is removed that a manifest found after a crash may name.
 *
 * @module
 */
import type { AppliedState } from "../mvcc/applied_state.ts";

import {
  type Clock,
  type Disk,
  DiskError,
  DurationHistogram,
  invariant,
  type JobState,
  type Logger,
  noKeyId,
  sumByKeyId,
  type Timer,
} from "../env/mod.ts";
import { isSyncFailure, StorageError, syncNames } from "../model/errors.ts";
import type { Trash } from "../model/trash.ts";
import type { BlockCache } from "../cache/block_cache.ts";
import type { Manifest } from "./manifest.ts";
import type { ReadPolicy } from "../cache/read_policy.ts";
import { SstableReader } from "../reads/sstable_reader.ts";
import { tableFileName, type TableMeta } from "../sstable/table_footer.ts";
import type { EditFold, LeveledTable, VersionEdit } from "./version_edit.ts";
import { type TableSet, VersionSet } from "./version_set.ts";
import { findOverlaps } from "./check.ts";

/** Tables that are opened in parallel. Their indexes may all be decoded in one turn. */
const openCountAtOnce = 8;
const removalRetryMs = 10_000;

/** Options of {@linkcode TreeFiles}; a part of `EngineConfig`. */
export interface TreeFilesConfig {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Receives a line per failure and per compaction. */
  readonly logger: Logger;
  /** The tree's folder. The names above its parent are the caller's to make durable. */
  readonly directory: string;
  /** Shared by all trees of the node. */
  readonly blockCache: BlockCache;
  /** Shared by all trees of a thread. By default the tree has its own. */
  readonly readPolicy?: ReadPolicy;
  /** Takes large orphans. Without it, they are deleted before the open resolves. */
  readonly trash?: Pick<Trash, "take">;
  /**
   * Set if the manifest must not change, so no new table outlasts the process. Compactions then begin only after a
   * flush. The disk must keep the tables that they remove.
   */
  readonly isReadOnly?: boolean;
}

/** One change of a tree's files, by a flush or a compaction. */
export interface TreeChange {
  /** The state as of the tables; undefined if it does not change. */
  readonly applied?: AppliedState;
  readonly removed?: readonly { readonly level: number; readonly number: number }[];
  /** Synced; their names need not be. */
  readonly added?: readonly LeveledTable[];
  /** Also adds the staged tables to level 0. They stay staged if the change fails. */
  readonly addsStaged?: true;
  /** Keys after which the next compaction of a level begins. */
  readonly pointers?: readonly { readonly level: number; readonly key: string }[];
  /** Writes a new manifest instead of appending to the old one. */
  readonly startsManifest?: true;
  /** Called in the turn in which the change comes into force. Must not throw. */
  onInForce?(): void;
}

export class TreeFiles {
  readonly #config: TreeFilesConfig;
  /** Time that installs waited for the one before. */
  readonly installWaits: DurationHistogram = new DurationHistogram();
  readonly #manifest: Manifest;
  readonly #set: VersionSet;
  readonly #pointers: string[];
  #applied: AppliedState;
  #nextTableNumber: number;
  #installing: Promise<void> = Promise.resolve();
  #isClosed = false;
  #isHalted = false;
  /** Tables of failed edits that a crash might still bring into force. */
  #leftBehind: number[] = [];
  /** Tables that are not read any more, and whose files are still there. */
  readonly #retired: number[] = [];
  /** One promise for each obsolete table that still has reads in flight. */
  readonly #draining = new Map<SstableReader, Promise<void>>();
  #removing: Promise<void> | undefined;
  /** A bug that a removal met: the next install or `finish` throws it. */
  #removalFailure: unknown;
  /** Obsolete tables whose removal has failed, with the reason. */
  readonly #unremoved = new Map<number, string>();
  #removalRetry: Timer | undefined;

  private constructor(config: TreeFilesConfig, manifest: Manifest, fold: EditFold) {
    this.#config = config;
    this.#manifest = manifest;
    this.#applied = fold.applied;
    this.#nextTableNumber = fold.nextTableNumber;
    this.#pointers = [...fold.pointers];
    this.#set = new VersionSet((table) => this.#retire(table));
  }

  /**
   * Opens every live table and puts a fresh manifest in force: see `manifest.ts` for why. A damaged table
   * costs its keys, until it is repaired.
   *
   * @param state `fold` is the content of the manifest; its next table number lies above every file.
   * @throws {StorageError} `corruption`, `unsupported_format`, `disk_full`, `io`, `sync_failed`.
   */
  static async open(
    config: TreeFilesConfig,
    state: { manifest: Manifest; fold: EditFold },
  ): Promise<TreeFiles> {
    const files = new TreeFiles(config, state.manifest, state.fold);
    try {
      const added = state.fold.tables();
      const [overlap] = findOverlaps(added);
      if (overlap !== undefined) {
        throw new StorageError("corruption", `Cannot open ${config.directory}: ${overlap.message}`);
      }
      files.#set.apply(
        { removed: [], added },
        await files.#openReaders(added, { mayBeDamaged: true }),
      );
      if (config.isReadOnly !== true) await state.manifest.rewrite(files.#full({}));
      return files;
    } catch (error) {
      files.close();
      throw error;
    }
  }

  get current(): TableSet {
    return this.#set.current;
  }

  /** The tables that reads search: the current ones, and the staged ones. */
  get readable(): TableSet {
    return this.#set.readable;
  }

  /** Tables that no manifest names yet (`spill.ts`), newest first. */
  get staged(): readonly SstableReader[] {
    return this.#set.staged;
  }

  /** Replaces the staged tables. The others are removed once nobody reads them. */
  stage(tables: readonly SstableReader[]): void {
    this.#set.stage(tables);
  }

  /** Opens a new table, to be staged or discarded. Removes it if that fails. @throws {StorageError} */
  async openUnlisted(meta: TableMeta): Promise<SstableReader> {
    try {
      const [reader] = (await this.#openReaders([{ level: 0, meta }])).values();
      return reader;
    } catch (error) {
      this.#remove(meta.number);
      throw error;
    }
  }

  /** Closes and removes a table that was never staged. */
  discard(table: SstableReader): void {
    this.#retire(table);
  }

  get metas(): TableMeta[][] {
    return this.current.levels.map((_, level) => this.current.metas(level));
  }

  get tables(): LeveledTable[] {
    return this.metas.flatMap((tables, level) => tables.map((meta) => ({ level, meta })));
  }

  /** True while a table's file is open. Holders and reads in flight keep theirs open after `close`. */
  get hasOpenTables(): boolean {
    return this.#set.hasTables || this.#draining.size > 0;
  }

  /** The damage of a table, whoever has met it; undefined if none is known. */
  get damage(): StorageError | undefined {
    // Each failed request asks every shard, so this builds no list.
    let table: SstableReader | undefined;
    for (const level of this.current.levels) {
      table ??= level.find(({ damagedBlocks }) => damagedBlocks.size > 0);
    }
    if (table === undefined) return undefined;
    const { meta, damage, damagedBlocks, blockCount } = table;
    const message = `Cannot read ${this.pathOf(meta.number)}: ${damagedBlocks.size} of its ` +
      `${blockCount} blocks are corrupt`;
    return damage ?? new StorageError("corruption", message);
  }

  /** The removal of obsolete tables. It counts as failed until all of them are gone. */
  get removalJob(): JobState {
    return { failure: this.#unremoved.values().next().value };
  }

  /** Bytes of the manifest and the live tables, by the id of their key. */
  get bytesByKeyId(): Record<string, number> {
    const tables = this.current.tables().map(({ keyId, meta }) => [keyId, meta.sizeBytes] as const);
    // Every open writes the manifest anew.
    const firstId = this.#config.disk.keys?.firstId ?? noKeyId;
    return sumByKeyId([[firstId, this.#manifest.sizeBytes], ...tables]);
  }

  /** Returns the numbers of the live tables that are not under the first key of the disk. */
  tablesOfOtherKeys(): Set<number> {
    const { keys } = this.#config.disk;
    const tables = keys === undefined ? [] : this.current.tables();
    const others = tables.filter(({ keyId }) => keyId !== keys?.firstId);
    return new Set(others.map(({ meta }) => meta.number));
  }

  /** The state as of the tables. Later entries have to be applied again after a crash. */
  get applied(): AppliedState {
    return this.#applied;
  }

  /** Keys after which the next compaction of each level begins; "" for the first key. */
  get pointers(): readonly string[] {
    return this.#pointers;
  }

  /** Reserves table numbers for one job, all larger than `above`, and returns the first. */
  reserveTableNumbers(count: number, options: { above?: number } = {}): number {
    invariant(count >= 1, () => `A job has at least one table: ${count}`);
    const first = Math.max(this.#nextTableNumber, (options.above ?? 0) + 1);
    this.#nextTableNumber = first + count;
    return first;
  }

  pathOf(number: number): string {
    return `${this.#config.directory}/${tableFileName(number)}`;
  }

  /**
   * Makes a change durable and puts it in force.
   *
   * @throws {StorageError} `disk_full`, `io`, `corruption`: nothing has changed, and the added files
   * are gone or will be; `sync_failed`: the state of the disk is unknown.
   */
  async install(change: TreeChange): Promise<void> {
    const before = this.#installing;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#installing = promise;
    const { clock } = this.#config;
    const startMs = clock.monotonicMs();
    await before;
    this.installWaits.observe(clock.monotonicMs() - startMs);
    try {
      if (this.#isHalted) throw new StorageError("closed", "Cannot install: the tree has failed");
      await this.#installAlone(change);
    } finally {
      resolve();
    }
  }

  /** Refuses further installs. After a failed sync the next one may succeed without being durable. */
  halt(): void {
    this.#isHalted = true;
  }

  /** Removes the files of a job that failed before its edit. */
  removeTables(first: number, count: number): void {
    for (let number = first; number < first + count; number++) this.#remove(number);
  }

  /** Schedules another attempt to remove a table that no manifest names. */
  removeLater(number: number, reason: string): void {
    this.#unremoved.set(number, reason);
    if (this.#isClosed) return;
    this.#removalRetry ??= this.#config.clock.setTimer(removalRetryMs, () => {
      this.#removalRetry = undefined;
      const queued = new Set(this.#retired);
      for (const one of this.#unremoved.keys()) if (!queued.has(one)) this.#retired.push(one);
      if (this.#retired.length > 0) this.#removing ??= this.#removeRetired();
    });
  }

  /** Waits for the removal of the tables that are obsolete by now. Never rejects. */
  async awaitRemovals(): Promise<void> {
    await Promise.all(this.#draining.values());
    await this.#removing;
  }

  /** Waits for a running install and for removals, then closes all files. */
  async finish(): Promise<void> {
    await this.#installing;
    await this.awaitRemovals();
    this.close();
    await Promise.all(this.#draining.values());
    this.#checkRemovals();
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#removalRetry?.cancel();
    this.#set.close();
    this.#manifest.close();
  }

  async #installAlone(given: TreeChange): Promise<void> {
    this.#checkRemovals();
    const { added: written = [], removed = [], pointers = [] } = given;
    const staged = given.addsStaged ? this.staged : [];
    const added = [...staged.map(({ meta }) => ({ level: 0, meta })), ...written];
    const change = { ...given, added };
    const isFresh = ({ meta }: LeveledTable) => !removed.some((old) => old.number === meta.number);
    const fresh = written.filter(isFresh);
    let opened = new Map<number, SstableReader>();
    try {
      if (fresh.length + staged.length > 0) {
        await syncNames(this.#config.disk, this.#config.directory);
      }
      opened = await this.#openReaders(fresh);
      const edit: VersionEdit = {
        isFull: false,
        nextTableNumber: this.#nextTableNumber,
        applied: change.applied,
        pointers,
        removed,
        added,
      };
      if (change.startsManifest) this.#manifest.close();
      if (!this.#config.isReadOnly) await this.#manifest.append(edit, () => this.#full(change));
    } catch (error) {
      for (const reader of opened.values()) reader.close();
      this.#isHalted ||= isSyncFailure(error);
      this.#leftBehind.push(...fresh.map(({ meta }) => meta.number));
      this.#removeLeftBehind();
      throw error;
    }
    for (const { level, key } of pointers) this.#pointers[level] = key;
    this.#applied = change.applied ?? this.#applied;
    for (const table of staged) opened.set(table.meta.number, table);
    this.#set.apply({ removed, added }, opened);
    change.onInForce?.();
    this.#removeLeftBehind();
  }

  /** Returns the whole tree as it is after a change. */
  #full(change: TreeChange): VersionEdit {
    const { added = [], removed = [], pointers = [] } = change;
    const gone = new Set(removed.map(({ number }) => number));
    const keys = [...this.#pointers];
    for (const { level, key } of pointers) keys[level] = key;
    return {
      isFull: true,
      nextTableNumber: this.#nextTableNumber,
      applied: change.applied ?? this.#applied,
      pointers: keys.map((key, level) => ({ level, key })).filter(({ key }) => key !== ""),
      removed: [],
      added: [...this.tables.filter(({ meta }) => !gone.has(meta.number)), ...added],
    };
  }

  async #openReaders(
    tables: readonly LeveledTable[],
    options: { mayBeDamaged?: boolean } = {},
  ): Promise<Map<number, SstableReader>> {
    const { disk, clock, logger, blockCache: cache, readPolicy: policy } = this.#config;
    const opened = new Map<number, SstableReader>();
    const open = async ({ meta }: LeveledTable) => {
      const path = this.pathOf(meta.number);
      const reader = await SstableReader.openAsync({ disk, path, meta, cache, policy, ...options });
      opened.set(meta.number, reader);
      if (reader.damage === undefined) return;
      logger.log("error", "table_damaged", { path, message: reader.damage.message });
    };
    try {
      for (let first = 0; first < tables.length; first += openCountAtOnce) {
        if (first > 0) await clock.yield();
        const outcomes = await Promise.allSettled(
          tables.slice(first, first + openCountAtOnce).map(open),
        );
        for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
      }
      return opened;
    } catch (error) {
      for (const reader of opened.values()) reader.close();
      throw error;
    }
  }

  /** Called when no set lists a table any more: at close, or after the edit that removed it. */
  #retire(table: SstableReader): void {
    const drained = table.drain()?.then(() => this.#retire(table)).catch((error) => {
      this.#removalFailure = error;
    }).finally(() => this.#draining.delete(table));
    if (drained !== undefined) return void this.#draining.set(table, drained);
    table.close();
    if (this.#isClosed) return;
    this.#retired.push(table.meta.number);
    this.#removing ??= this.#removeRetired();
  }

  /** Removes the first at once, each other one in a turn of its own. Never rejects. */
  async #removeRetired(): Promise<void> {
    try {
      for (;;) {
        const number = this.#retired.shift();
        if (number === undefined) break;
        const { disk, clock } = this.#config;
        if (disk.removeAsync === undefined) this.#remove(number);
        else {
          // No manifest names the table, so the next open removes whatever a crash leaves of it.
          await disk.removeAsync(this.pathOf(number), { isGradual: true }).then(
            () => this.#unremoved.delete(number),
            (error) => this.#notRemoved(number, error),
          );
        }
        await clock.yield();
      }
      this.#removing = undefined;
    } catch (error) {
      this.#removalFailure = error;
    }
  }

  #checkRemovals(): void {
    if (this.#removalFailure !== undefined) throw this.#removalFailure;
  }

  #removeLeftBehind(): void {
    if (this.#manifest.isUncertain || this.#isHalted) return;
    for (const number of this.#leftBehind) this.#remove(number);
    this.#leftBehind = [];
  }

  #remove(number: number): void {
    try {
      this.#config.disk.remove(this.pathOf(number));
      this.#unremoved.delete(number);
    } catch (error) {
      this.#notRemoved(number, error);
    }
  }

  #notRemoved(number: number, error: unknown): void {
    if (!(error instanceof DiskError)) throw error;
    if (error.code === "not_found") return void this.#unremoved.delete(number);
    if (!this.#unremoved.has(number)) {
      logKept(this.#config.logger, error, { path: this.pathOf(number), what: "table" });
    }
    this.removeLater(number, error.message);
  }
}

/** Removes a file that no manifest names. If that fails, the next open of the tree removes it. */
export function removeFile(
  { disk, logger }: { disk: Disk; logger: Logger },
  { path, what }: { path: string; what: "incoming" | "orphan" },
): boolean {
  try {
    disk.remove(path);
    return true;
  } catch (error) {
    logKept(logger, error, { path, what });
    return false;
  }
}

function logKept(
  logger: Logger,
  error: unknown,
  { path, what }: { path: string; what: string },
): void {
  if (!(error instanceof DiskError)) throw error;
  if (error.code !== "not_found") {
    logger.log("warn", `${what}_not_removed`, { path, message: error.message });
  }
}
