/**
 * Repairs damaged blocks of tables with the content of another replica (`range_content.ts`).
 *
 * A damaged block may have held any entry between the separators beside it. Others of the same keys are in
 * other tables, and some of those live on only because a tombstone or a newer value in the damaged block is
 * missed. So the range is replaced in the whole tree:
 *
 * 1. The others are asked for the start of each range. Damage that is the same everywhere stays.
 * 2. All that is applied is flushed. From now on the tables are the state as of an entry, and all that is
 *    applied later is newer, and comes into tables with larger numbers.
 * 3. The content of the ranges as of that entry is fetched into a new table of level 0.
 * 4. Every table that reaches into the ranges is written anew without them; the tables of level 0 together,
 *    because their numbers tell their age.
 * 5. One edit puts the new tables in the place of the old ones.
 *
 * Nothing stops meanwhile but merges: reads, writes and flushes go on, and holds stay. A failure or a crash
 * before the edit leaves the tree as it was, as that of any merge does. If step 4 meets more damage, the
 * ranges grow, and it begins anew.
 *
 * Invariants:
 *
 *  1. After the edit, no other table has a key of the ranges, so the place of the new one is right.
 *  2. The numbers of the new tables lie below those of all that is flushed after step 2.
 *
 * @module
 */
import type { AppliedState } from "../mvcc/applied_state.ts";
import type { CompactionJob, LeftOut } from "../merge/compaction.ts";
import type { Merger } from "../compaction/merger.ts";
import { type CompactionState, planRewrite } from "../merge/picker.ts";
import { joinRanges, SyncPacer } from "../env/mod.ts";
import { versionMax } from "../model/cursor.ts";
import { isUnreadable, type StorageError } from "../model/errors.ts";
import type { LeveledTable } from "../lsm/version_edit.ts";
import type { Bounds } from "../reads/range_size.ts";
import type { SstableReader } from "../reads/sstable_reader.ts";
import { SstableWriter } from "../sstable/sstable_writer.ts";
import { type ContentRequest, decodePiece } from "../mvcc/range_content.ts";
import type { Tree } from "../lsm/tree.ts";
import type { TreeFiles } from "../lsm/tree_files.ts";

/** Gets a piece of another replica: the answer of its `Engine.content`. */
export type ContentSource = (request: ContentRequest) => Promise<Uint8Array>;

/** The figures of a repair. */
export interface TableRepairOutcome {
  /** Blocks that were replaced. */
  readonly blockCount: number;
  /** Damaged blocks that nobody could replace. */
  readonly leftCount: number;
  /** Bytes that came from other replicas. */
  readonly fetchedBytes: number;
}

/** The parts of an engine that take part. */
export interface RepairParts {
  readonly tree: Tree;
  readonly merger: Merger;
  /** Makes all that is applied durable, and waits until nothing works on the tables. */
  settle(): Promise<void>;
  /** Lets flushes go on. */
  release(): void;
}

/**
 * Repairs the damaged blocks that are known, as far as others have the content.
 *
 * @throws {StorageError} @throws What `ask` throws, if nobody has any.
 */
export async function repairTables(
  parts: RepairParts,
  ask: ContentSource,
): Promise<TableRepairOutcome> {
  const { tree, merger } = parts;
  let failure: StorageError | undefined;
  // Ends: each round but the last finds more damage.
  for (let knownCount = 0;;) {
    await merger.findDamage();
    merger.suspects = [];
    // Before the flush: a repair that is tried again and again would fill level 0.
    const { left, refusal } = await findRefused(tree, ask);
    spare(merger.state, tree, left);
    if (countBlocks(damageOf(tree, left)) <= knownCount) {
      if (failure !== undefined || refusal !== undefined) throw failure ?? refusal;
      return { blockCount: 0, leftCount: 0, fetchedBytes: 0 };
    }
    await parts.settle();
    const damage = damageOf(tree, left);
    const blockCount = countBlocks(damage);
    knownCount = blockCount;
    const leftCount = countBlocks(damageOf(tree, new Set())) - blockCount;
    try {
      const fetchedBytes = await replaceRanges(parts, { damage, ask });
      return { blockCount, leftCount, fetchedBytes };
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      failure = error;
    }
  }
}

/** Asks for the start of each damaged range. @returns The tables whose content nobody gives. */
async function findRefused(
  { files, memtables }: Tree,
  ask: ContentSource,
): Promise<{ left: Set<number>; refusal: unknown }> {
  const left = new Set<number>();
  let refusal: unknown;
  for (const table of damagedTables(files)) {
    try {
      const wanted = wantedOf(memtables.applied);
      for (const { start, end } of rangesOf(table)) {
        await ask({ ...wanted, start, startVersion: versionMax, end });
      }
    } catch (error) {
      refusal = error;
      left.add(table.meta.number);
    }
  }
  return { left, refusal };
}

/** Adds the damaged tables that cannot be repaired without writing one anew that is left as it is. */
function spare(state: CompactionState, { files }: Tree, left: Set<number>): void {
  for (let count = -1; count < left.size;) {
    count = left.size;
    for (const table of damagedTables(files)) {
      const removed = planRewrite(state, rangesOf(table)).flatMap((plan) => plan.removed);
      if (removed.some(({ number }) => left.has(number))) left.add(table.meta.number);
    }
  }
}

function damagedTables({ current }: TreeFiles): SstableReader[] {
  return current.tables().filter(({ damagedBlocks }) => damagedBlocks.size > 0);
}

function rangesOf(table: SstableReader): Bounds[] {
  const { damagedBlocks, meta } = table;
  // Its index may be both evicted and unreadable.
  if (table.isLost) return [{ start: meta.smallestKey, end: `${meta.largestKey}\0` }];
  const { index } = table;
  return joinRanges([...damagedBlocks].map((block) => index.rangeOf(block, meta.smallestKey)));
}

function countBlocks({ blocks }: LeftOut): number {
  return [...blocks.values()].reduce((sum, { size }) => sum + size, 0);
}

/** Returns the damage of all tables but some. */
function damageOf({ files }: Tree, left: ReadonlySet<number>): LeftOut {
  const tables = damagedTables(files).filter(({ meta }) => !left.has(meta.number));
  return {
    blocks: new Map(tables.map((table) => [table.meta.number, new Set(table.damagedBlocks)])),
    ranges: joinRanges(tables.flatMap(rangesOf)),
  };
}

/** @returns The number of bytes fetched. */
async function replaceRanges(
  { tree, merger, release }: RepairParts,
  { damage, ask }: { damage: LeftOut; ask: ContentSource },
): Promise<number> {
  const { files, logger, lifecycle } = tree;
  // In one turn: what is flushed from now on gets larger numbers.
  const { horizons } = files.applied;
  const content = new ContentTable(tree, ask);
  // Without an entry that can be read they are removed unread. Those that nobody can replace stay.
  const lost = new Set(
    files.current.tables().filter(({ isLost, meta }) => isLost && damage.blocks.has(meta.number))
      .map(({ meta }) => meta.number),
  );
  const jobs = planRewrite(merger.state, damage.ranges).map((plan) => {
    const inputs = plan.inputs.map((run) => run.filter(({ number }) => !lost.has(number)))
      .filter(({ length }) => length > 0);
    return merger.prepare({
      plan: { ...plan, inputs },
      horizons,
      ioBytesPerSecond: 0,
      leftOut: damage,
    });
  });
  release();
  const added: LeveledTable[] = [];
  const done: CompactionJob[] = [];
  try {
    for (const range of damage.ranges) await content.take(range);
    added.push(...await content.finish());
    for (const job of jobs) {
      lifecycle.check();
      if (job.plan.inputs.length === 0) continue;
      const { outputs } = await merger.merge(job);
      done.push(job);
      added.push(...outputs.map((meta) => ({ level: job.plan.outputLevel, meta })));
    }
    lifecycle.check();
  } catch (error) {
    content.abandon();
    for (const { tableNumbers: { first, count } } of done) files.removeTables(first, count);
    throw error;
  }
  await files.install({ removed: jobs.flatMap(({ plan }) => plan.removed), added });
  const { fetchedBytes } = content;
  const tableCount = jobs.reduce((sum, { plan }) => sum + plan.removed.length, 0);
  logger.log("info", "tables_repaired", { tableCount, fetchedBytes });
  return fetchedBytes;
}

/** The new table with the fetched content. */
class ContentTable {
  readonly #tree: Tree;
  readonly #ask: ContentSource;
  readonly #number: number;
  /** The state that the content is of. */
  readonly #wanted: Pick<ContentRequest, "index" | "lastVersion" | "horizons">;
  readonly #syncPacer: SyncPacer;
  #writer: SstableWriter | undefined;
  fetchedBytes = 0;

  constructor(tree: Tree, ask: ContentSource) {
    this.#tree = tree;
    this.#ask = ask;
    this.#syncPacer = new SyncPacer(tree.clock);
    this.#number = tree.files.reserveTableNumbers(1);
    this.#wanted = wantedOf(tree.files.applied);
  }

  /** Fetches a range, which lies after those before. */
  async take({ start, end }: Bounds): Promise<void> {
    const { disk, files, options, lifecycle } = this.#tree;
    let request: ContentRequest | undefined = {
      ...this.#wanted,
      start,
      startVersion: versionMax,
      end,
    };
    while (request !== undefined) {
      const bytes = await this.#ask(request);
      lifecycle.check();
      this.fetchedBytes += bytes.length;
      const { entries, next } = decodePiece(bytes, request);
      for (const { key, version, kind, value } of entries) {
        this.#writer ??= new SstableWriter({
          disk,
          path: files.pathOf(this.#number),
          tableNumber: this.#number,
          options: options.table,
        });
        this.#writer.add(key, version, kind, value, 0, value.length);
      }
      if (this.#writer?.isSyncDue(this.#syncPacer)) await this.#writer.syncPiece(this.#syncPacer);
      request = next;
    }
  }

  /** Makes the table durable. @returns Nothing if it would be empty. */
  async finish(): Promise<LeveledTable[]> {
    const { clock } = this.#tree;
    const meta = await this.#writer?.finish({ pause: () => clock.yield() });
    return meta === undefined ? [] : [{ level: 0, meta }];
  }

  /** Removes the file. */
  abandon(): void {
    this.#writer?.abandon();
    this.#tree.files.removeTables(this.#number, 1);
  }
}

/** Returns the part of a request that names a state. */
function wantedOf({ index, lastVersion, horizons: { userVersion, rules, catalog } }: AppliedState) {
  return { index, lastVersion, ...(catalog && { horizons: { userVersion, rules } }) };
}
