/**
 * Estimates of how much of a table VACUUM may drop, from the sketches in the manifest.
 *
 * A sketch knows no keys. Where several horizons govern the user keys of a table, each is taken to
 * govern an equal part. Of a rule that counts n versions, each key with dead entries is taken to keep
 * n − 1 of them. So an estimate may be wrong, and a table could be merged for nothing again and again.
 * {@linkcode ReclaimMemory} prevents that: it remembers the merges that made the tables. It lives in
 * memory: after a restart each table may be merged once more for nothing.
 *
 * Entries of indexes count as user keys, under the rules of their index's prefix; those of links under no rule.
 * The part that drops hide comes from
 * `dropped.ts`.
 *
 * Invariant: at unchanged horizons the result of a merge to the deepest level is never worth another
 * one. With rising horizons only later deaths count, each once, so that reclaiming ends.
 *
 * @module
 */
import { type Drop, hasLinks } from "../model/catalog.ts";
import { type Horizons, linkSpace, type RetentionRule, userSpace } from "../model/key_space.ts";
import { deadShare, DeathCause, type DeathSketch } from "../sstable/death_sketch.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import type { KeyRange } from "../mvcc/collect.ts";
import {
  dropsInside,
  dropsOf,
  dropsOver,
  hidesAll,
  indexesOf,
  isPassed,
  mayLieOver,
} from "../mvcc/drops.ts";
import {
  endOfPrefix,
  largestHorizon,
  rulesIn,
  touchesPrefix,
  type TreeRange,
} from "../mvcc/retention.ts";

/** Estimated entries, and bytes of their keys and values. */
export interface DeadEstimate {
  /** Tombstones included, as in `sizeBytes`. */
  readonly entryCount: number;
  readonly sizeBytes: number;
  /** Tombstones go only if no deeper table may hold their keys. */
  readonly tombstoneCount: number;
  readonly tombstoneBytes: number;
}

/** A merge that made a table. */
interface MergeMark {
  readonly horizons: Horizons;
  /** True if deeper tables stood below the table: then its tombstones had to stay. */
  readonly keptTombstones: boolean;
}

/** Remembers the merges that made the live tables. */
export class ReclaimMemory {
  readonly #marks = new WeakMap<TableMeta, MergeMark>();
  readonly #droppedShareOf: (table: TableMeta, horizons: Horizons) => number;

  /** @param droppedShareOf Estimates the part of a table that drops give to VACUUM. It may read. */
  constructor(droppedShareOf: (table: TableMeta, horizons: Horizons) => number = () => 0) {
    this.#droppedShareOf = droppedShareOf;
  }

  note(
    outputs: readonly TableMeta[],
    { horizons, deeperRanges }: { horizons: Horizons; deeperRanges: readonly KeyRange[] },
  ): void {
    for (const table of outputs) {
      const keptTombstones = deeperRanges.some((range) =>
        range.smallestKey <= table.largestKey && range.largestKey >= table.smallestKey
      );
      this.#marks.set(table, { horizons, keptTombstones });
    }
  }

  /** Estimates what merges of some tables would drop by now. */
  debtOf(tables: readonly TableMeta[], horizons: Horizons): DeadEstimate {
    return estimate(tables, (table) => {
      const shares = deadShares(table, horizons);
      const mark = this.#marks.get(table);
      // Under other rules all is counted anew.
      if (mark === undefined || !areRulesAlike(mark.horizons, horizons)) return shares;
      const sharesThen = deadShares(table, mark.horizons);
      return shares.map((share, slot) => {
        const isKept = mark.keptTombstones && table.deaths[slot].cause === DeathCause.tombstone;
        return isKept ? share : Math.max(0, share - sharesThen[slot]);
      });
    }, (table) => this.droppedShare(table, horizons));
  }

  /** Estimates the part of a table, from 0 to 1, that drops give to VACUUM. */
  droppedShare(table: TableMeta, horizons: Horizons): number {
    if (!this.#mayHaveDropped(table, horizons)) return 0;
    return isWhollyDead(table, horizons) ? 1 : this.#droppedShareOf(table, horizons);
  }

  /** Tells whether a table may have an entry that a drop hides. "No" is certain. */
  mayHave(table: TableMeta, drop: Drop, horizons: Horizons): boolean {
    if (table.oldestVersion > drop.version) return false;
    if (!mayLieOver(drop, rangeOf(table), horizons)) return false;
    const then = this.#marks.get(table)?.horizons;
    const isSwept = then !== undefined && isPassed(drop, then) &&
      dropsOver(dropsOf(then), drop.prefix).includes(drop);
    return !isSwept;
  }

  /**
   * Tells whether a merge of a table to the deepest level might drop anything. "No" is certain; "yes" is
   * too if one horizon governs its user keys, and that by time.
   */
  mayDrop(table: TableMeta, horizons: Horizons): boolean {
    const mark = this.#marks.get(table);
    const isDone = mark?.keptTombstones === false &&
      JSON.stringify(mark.horizons) === JSON.stringify(horizons);
    if (isDone) return false;
    if (this.#mayHaveDropped(table, horizons)) return true;
    const userHorizon = Math.max(0, ...governingRules(table, horizons).map((one) => one.version));
    return table.deaths.some(({ cause, points }) =>
      points[0] <= (recordHorizon(cause, horizons) ?? userHorizon)
    );
  }

  #mayHaveDropped(table: TableMeta, horizons: Horizons): boolean {
    const drops = dropsOf(horizons);
    if (drops.length === 0) return false;
    const horizon = largestHorizon(horizons);
    return dropsInside(drops, rangeOf(table))
      .some((drop) => drop.version <= horizon && this.mayHave(table, drop, horizons));
  }
}

/** Estimates how much of some tables is dead at the horizons. Drops count only with a memory. */
export function estimateDead(
  tables: readonly TableMeta[],
  horizons: Horizons,
  memory?: ReclaimMemory,
): DeadEstimate {
  return estimate(
    tables,
    (table) => deadShares(table, horizons),
    (table) => memory?.droppedShare(table, horizons) ?? 0,
  );
}

/** Returns true if VACUUM may drop all older entries, in tables below, of a table's user keys. */
export function isSettled(table: TableMeta, horizons: Horizons): boolean {
  const governing = governingRules(table, horizons);
  return governing.length > 0 &&
    governing.every(({ version, versionCount }) =>
      versionCount <= 1 && table.newestVersion <= version
    );
}

/**
 * Tells whether all entries of a table are records whose time is over, or hidden by one drop. It may go without
 * being read: such entries are never asked for any more, so an older one that comes to light does no harm.
 */
export function isWhollyDead(table: TableMeta, horizons: Horizons): boolean {
  const drops = dropsOf(horizons);
  if (hidesAll(drops, table, Infinity)) {
    const versions = governingRules(table, horizons).map(({ version }) => version);
    return hidesAll(drops, table, Math.min(...versions));
  }
  let deadCount = 0;
  for (const { cause, entryCount, points } of table.deaths) {
    const horizon = recordHorizon(cause, horizons);
    if (horizon !== undefined && points[points.length - 1] <= horizon) deadCount += entryCount;
  }
  return deadCount === table.entryCount;
}

/** The part of a rule that estimates look at. The watermark counts as a rule for all keys. */
type GoverningRule = Pick<RetentionRule, "prefix" | "version" | "versionCount">;

/** Returns the rules of the user keys in a table's range: the one that covers it first. Then those of its indexes. */
export function governingRules(table: TableMeta, horizons: Horizons): GoverningRule[] {
  const range = rangeOf(table);
  const rules = rulesOver(range, horizons);
  for (const { start, prefix } of indexesOf(horizons)) {
    if (!touchesPrefix(range, start)) continue;
    for (const rule of rulesOver({ start: prefix, end: endOfPrefix(prefix) }, horizons)) {
      if (!rules.some((one) => one.prefix === rule.prefix)) {
        rules.push({ ...rule, versionCount: 0 });
      }
    }
  }
  return rules;
}

function rangeOf({ smallestKey, largestKey }: TableMeta): TreeRange & { end: string } {
  return { start: smallestKey, end: `${largestKey}\0` };
}

function rulesOver(range: TreeRange & { end: string }, horizons: Horizons): GoverningRule[] {
  const watermark = { prefix: "", version: horizons.userVersion, versionCount: 0 };
  if (range.end <= userSpace || range.start[0] > userSpace) {
    // Leases are in that space too, and the catalog does not tell of them.
    const isInUse = hasLinks(horizons.catalog) ||
      [range.start[0], range.end[0]].includes(linkSpace);
    return touchesPrefix(range, linkSpace) && isInUse ? [watermark] : [];
  }
  const { covering = watermark, inside } = rulesIn(horizons, range);
  return [covering, ...inside];
}

function areRulesAlike({ rules }: Horizons, { rules: others }: Horizons): boolean {
  return rules.length === others.length &&
    rules.every(({ prefix, versionCount }, slot) =>
      prefix === others[slot].prefix && versionCount === others[slot].versionCount
    );
}

/** Returns the horizon of the records that die of a cause; undefined for causes of user keys. */
function recordHorizon(cause: DeathCause, horizons: Horizons): number | undefined {
  switch (cause) {
    case DeathCause.shadowed:
    case DeathCause.tombstone:
      return undefined;
    case DeathCause.change:
      return horizons.changeVersion;
    case DeathCause.request:
      return horizons.requestVersion;
    case DeathCause.expiry:
      return horizons.expiryVersion;
    default:
      // Written by a later version of this program: never dead.
      return -1;
  }
}

/** Returns for each sketch of a table the part of its entries that is dead, from 0 to 1. */
function deadShares(table: TableMeta, horizons: Horizons): number[] {
  const governing = governingRules(table, horizons);
  const userShare = (sketch: DeathSketch) => {
    let total = 0;
    for (const { version, versionCount } of governing) {
      const keptCount = sketch.keyCount * Math.max(0, versionCount - 1);
      total += deadShare(sketch, version) * Math.max(0, 1 - keptCount / sketch.entryCount);
    }
    return total / Math.max(1, governing.length);
  };
  return table.deaths.map((sketch) => {
    const horizon = recordHorizon(sketch.cause, horizons);
    return horizon === undefined ? userShare(sketch) : deadShare(sketch, horizon);
  });
}

/** Adds up the dead part of each sketch of each table, and the dropped part of the rest. */
function estimate(
  tables: readonly TableMeta[],
  sharesOf: (table: TableMeta) => readonly number[],
  droppedShareOf: (table: TableMeta) => number,
): DeadEstimate {
  const dead = { entryCount: 0, sizeBytes: 0, tombstoneCount: 0, tombstoneBytes: 0 };
  for (const table of tables) {
    const dropped = droppedShareOf(table);
    dead.entryCount += table.entryCount * dropped;
    dead.sizeBytes += table.payloadBytes * dropped;
    for (const [slot, whole] of sharesOf(table).entries()) {
      const share = whole * (1 - dropped);
      const { cause, entryCount, sizeBytes } = table.deaths[slot];
      dead.entryCount += entryCount * share;
      dead.sizeBytes += sizeBytes * share;
      if (cause !== DeathCause.tombstone) continue;
      dead.tombstoneCount += entryCount * share;
      dead.tombstoneBytes += sizeBytes * share;
    }
  }
  return dead;
}
