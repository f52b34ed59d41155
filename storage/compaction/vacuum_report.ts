/**
 * An exact report of what VACUUM would find: walks all memtables and tables of a range in merged order
 * and applies the rule of merges to each entry.
 *
 * | an entry is | where |
 * | --- | --- |
 * | dead | VACUUM may drop it, at the horizons as of now and with all versions of its key in one merge |
 * | held | it is superseded, expired, dropped or a tombstone, and a horizon still keeps it |
 * | live | it is none of these |
 *
 * It reads every byte of the range, past the block cache, in slices that let requests in between.
 *
 * Invariant: the three add up to all entries of the range, each counted once, where it is stored.
 *
 * @module
 */
import type { AppliedState } from "../mvcc/applied_state.ts";
import type { Drop } from "../model/catalog.ts";
import { type Cursor, EntryKind, versionMax } from "../model/cursor.ts";
import { findInTables, runsInside } from "../lsm/engine_reads.ts";
import { type Disk, DiskError, ignoring, type Steps, withFile } from "../env/mod.ts";
import { asStorageError } from "../model/errors.ts";
import { expirySpace, hasHistory, type Horizons, userSpace } from "../model/key_space.ts";
import { CursorMover } from "../reads/cursor_mover.ts";
import { MergeCursor } from "../reads/merge_cursor.ts";
import { readWithoutBlocking } from "../reads/read_ahead.ts";
import { SstableCursor } from "../reads/sstable_cursor.ts";
import type { SstableReader } from "../reads/sstable_reader.ts";
import { Collector } from "../mvcc/collect.ts";
import { dropsOf, hiddenThrough } from "../mvcc/drops.ts";
import { expiryOf } from "../mvcc/expiry.ts";
import type { Tree } from "../lsm/tree.ts";
import { folderLayouts, ownEntries } from "../model/own_files.ts";
import { obsoleteSince, type TreeView } from "./obsolete_expiries.ts";
import { type ReadTask, runInSlices } from "../reads/read_task.ts";

const entriesPerStep = 256;
const prefixCountMax = 100;
/** The name under which keys of all further prefixes are counted. */
const otherPrefix = "…other";

/** Entries by what VACUUM makes of them; bytes are of keys and values. */
export interface VacuumFigures {
  /** Newest versions. */
  readonly liveCount: number;
  readonly liveBytes: number;
  /** Versions that VACUUM can drop now. */
  readonly deadCount: number;
  readonly deadBytes: number;
  /** Old versions that are still readable. */
  readonly heldCount: number;
  readonly heldBytes: number;
}

/** One level of a {@linkcode VacuumReport}. */
export interface VacuumLevelReport extends VacuumFigures {
  readonly level: number;
  /** Its tables that reach into the range. */
  readonly tableCount: number;
}

/** One prefix of a {@linkcode VacuumReport}. */
export interface VacuumPrefixReport extends VacuumFigures {
  /** User keys up to and with their first "/"; "" for those without; `…other` for the rest. */
  readonly prefix: string;
}

/** The entries of a range, as VACUUM would find them. */
export interface VacuumReport {
  /** The last version that is counted in. */
  readonly version: number;
  /** The horizons as of now. VACUUM itself goes by those of the last flush. */
  readonly horizons: Horizons;
  /** Entries that are not in a table yet. */
  readonly memory: VacuumFigures;
  readonly levels: readonly VacuumLevelReport[];
  /** User keys by prefix, without their entries in indexes: at most a hundred and the rest, in order. */
  readonly prefixes: readonly VacuumPrefixReport[];
  /** Memory and levels together. */
  readonly totals: VacuumFigures;
  /** Estimated bytes of the range in files of tables. */
  readonly sizeBytes: number;
  /** `sizeBytes` over the bytes of live entries in tables; see `bloatOf`. */
  readonly bloat: number;
  /** Everything in the tree's folder, files that only readers hold included. */
  readonly folderBytes: number;
}

/** Options of a report. */
export interface VacuumReportRequest {
  /** The first tree key; all if not given. */
  readonly start?: string;
  /** The first tree key after the range; no end if not given. */
  readonly end?: string;
  /** Those that a VACUUM would advance to first; the applied ones if not given. */
  readonly horizons?: Horizons;
  /** Called between slices. Must not throw. */
  onProgress?(progress: { readonly doneBytes: number; readonly totalBytes: number }): void;
}

/** Walks a range. @throws {StorageError} `corruption`, `io`, `closed`. */
export async function vacuumReport(
  tree: Tree,
  { start = "", end, onProgress, horizons = tree.memtables.applied.horizons }: VacuumReportRequest,
): Promise<VacuumReport> {
  const { files, memtables, lifecycle, clock } = tree;
  const { lastVersion } = memtables.applied;
  using set = files.current.hold();
  const runs = runsInside(set, { start, end });
  const tables = set.levels.map((_, level) =>
    runs.filter((run) => run.level === level).flatMap((run) => run.tables)
  );
  const levels = tables.map(() => new Figures());
  const memory = new Figures();
  const sources: { cursor: Cursor; figures: Figures }[] = [
    ...memtables.cursors().map((cursor) => ({ cursor, figures: memory })),
    ...runs.map((run) => ({
      cursor: new SstableCursor(run.tables, { fillCache: false }),
      figures: levels[run.level],
    })),
  ];
  const tally = new Tally({ ...memtables.applied, horizons }, tree.options.table.expiryFlag);
  const unflushed = memtables.all;
  const view: TreeView = {
    horizons,
    expiryFlag: tree.options.table.expiryFlag,
    find(key, at) {
      const version = Math.min(at, lastVersion);
      return unflushed.values().map((one) => one.get(key, version)).find(Boolean) ??
        findInTables(set, { key, version });
    },
  };
  const walk = function* (task: ReadTask) {
    const cursor = new MergeCursor(sources.map((source) => source.cursor));
    using mover = new CursorMover(cursor, task, { end });
    yield* mover.seek(start, versionMax);
    for (let count = 1; cursor.isValid && (end === undefined || cursor.key < end); count++) {
      // A memtable that is walked may get entries that came after the report began.
      if (cursor.version <= lastVersion) {
        const unusedSince = cursor.key[0] === expirySpace
          ? yield* inSteps(() => obsoleteSince(cursor, view), task)
          : Infinity;
        tally.add(cursor, sources[cursor.rank].figures, unusedSince);
      }
      yield* mover.next();
      if (count % entriesPerStep > 0) continue;
      yield;
      lifecycle.check();
    }
  };
  const payloadBytes = tables.flat().reduce((total, { meta }) => total + meta.payloadBytes, 0);
  const onPause = () => {
    const { doneBytes } = tally;
    onProgress?.({ doneBytes, totalBytes: Math.max(doneBytes, payloadBytes) });
  };
  await runInSlices(walk, { clock, onPause });
  const stored = new Figures(levels);
  const sizeBytes = Math.round(
    levels.reduce((total, figures, level) => total + fileBytes(tables[level], figures), 0),
  );
  return {
    version: lastVersion,
    horizons,
    memory: { ...memory },
    levels: levels.map((figures, level) => ({
      level,
      tableCount: tables[level].length,
      ...figures,
    })),
    prefixes: tally.prefixes(),
    totals: { ...new Figures([memory, stored]) },
    sizeBytes,
    bloat: bloatOf(sizeBytes, stored.liveBytes),
    folderBytes: folderBytes(tree),
  };
}

/** Returns file bytes per live byte. Files without any live byte count as having one: they are the worst case. */
export function bloatOf(sizeBytes: number, liveBytes: number): number {
  return sizeBytes / Math.max(1, liveBytes);
}

/** Runs a read within a walk, which pauses instead of blocking on a slow disk. */
function* inSteps<Result>(read: () => Result, task: ReadTask): Steps<Result> {
  const result = readWithoutBlocking(read);
  if (!(result instanceof Promise)) return result;
  let outcome: PromiseSettledResult<Result> | undefined;
  task.waitFor(Promise.allSettled([result]).then(([settled]) => outcome = settled));
  while (outcome === undefined) yield;
  if (outcome.status === "rejected") throw outcome.reason;
  return outcome.value;
}

class Figures implements VacuumFigures {
  liveCount = 0;
  liveBytes = 0;
  deadCount = 0;
  deadBytes = 0;
  heldCount = 0;
  heldBytes = 0;

  constructor(parts: readonly VacuumFigures[] = []) {
    for (const part of parts) {
      for (const field of Object.keys(this) as (keyof VacuumFigures)[]) this[field] += part[field];
    }
  }

  add(state: "live" | "dead" | "held", sizeBytes: number): void {
    this[`${state}Count`]++;
    this[`${state}Bytes`] += sizeBytes;
  }
}

/** Counts entries, which are shown to it in merged order. */
class Tally {
  /** Bytes of keys and values so far. */
  doneBytes = 0;
  readonly #collector: Collector;
  readonly #prefixes = new Map<string, Figures>();
  #key: string | undefined;
  /** Those of the prefix of the key. */
  #prefixFigures = new Figures();

  readonly #drops: readonly Drop[];
  readonly #lastVersion: number;
  readonly #expiryHorizon: number;
  readonly #expiryFlag: number | undefined;

  constructor({ horizons, lastVersion }: AppliedState, expiryFlag: number | undefined) {
    this.#collector = new Collector({ horizons, deeperRanges: [] });
    this.#drops = dropsOf(horizons);
    this.#lastVersion = lastVersion;
    this.#expiryHorizon = horizons.expiryVersion;
    this.#expiryFlag = expiryFlag;
  }

  /** @param unusedSince Finite for an obsolete entry of the expiry index: see `obsoleteSince`. */
  add(cursor: Cursor, figures: Figures, unusedSince: number): void {
    const { key, version, kind, source, valueStart, valueEnd } = cursor;
    const isUser = key[0] === userSpace;
    const isNewest = key !== this.#key;
    if (isNewest && isUser) this.#prefixFigures = this.#figuresOf(key);
    this.#key = key;
    const sizeBytes = key.length + valueEnd - valueStart;
    const expiry = expiryOf(key, kind, source, valueStart, valueEnd, this.#expiryFlag);
    const isOver = kind === EntryKind.tombstone || expiry <= this.#lastVersion ||
      version <= hiddenThrough(this.#drops, key, versionMax);
    const isHeld = unusedSince < Infinity || hasHistory(key) && (!isNewest || isOver);
    const isDead = this.#collector.drops(key, version, kind, expiry) ||
      unusedSince <= this.#expiryHorizon;
    const state = isDead ? "dead" : isHeld ? "held" : "live";
    figures.add(state, sizeBytes);
    if (isUser) this.#prefixFigures.add(state, sizeBytes);
    this.doneBytes += sizeBytes;
  }

  prefixes(): VacuumPrefixReport[] {
    return [...this.#prefixes].map(([prefix, figures]) => ({ prefix, ...figures }))
      .sort((left, right) => left.prefix < right.prefix ? -1 : 1);
  }

  #figuresOf(key: string): Figures {
    // The tag is no part of a user key.
    const own = key.slice(1, key.indexOf("/", 1) + 1);
    const isCounted = own === "" || this.#prefixes.has(own) || this.#prefixes.size < prefixCountMax;
    const prefix = isCounted ? own : otherPrefix;
    return this.#prefixes.getOrInsertComputed(prefix, () => new Figures());
  }
}

/** Estimates the bytes of entries in the files of their tables, which may reach out of the range. */
function fileBytes(tables: readonly SstableReader[], figures: VacuumFigures): number {
  const payload = tables.reduce((total, { meta }) => total + meta.payloadBytes, 0);
  const files = tables.reduce((total, { meta }) => total + meta.sizeBytes, 0);
  const inRange = figures.liveBytes + figures.deadBytes + figures.heldBytes;
  return payload === 0 ? files : files * inRange / payload;
}

function folderBytes({ disk, directory }: Tree): number {
  try {
    return ownEntries({ disk, directory, layout: folderLayouts.group })
      .reduce((total, { name }) => total + fileSizeBytes(disk, `${directory}/${name}`), 0);
  } catch (error) {
    throw asStorageError(error);
  }
}

/** Returns 0 for a file that is gone meanwhile. */
function fileSizeBytes(disk: Disk, path: string): number {
  return ignoring(DiskError, () => withFile(disk, path, (file) => file.sizeBytes())) ?? 0;
}
