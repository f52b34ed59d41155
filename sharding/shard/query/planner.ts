/**
 * The planner: chooses the path of a lane, before its first step. No answer depends on the choice.
 *
 * An entry that is only walked costs 1, and one whose value is fetched 3. The entries of each path are counted in the
 * tree as it is now. That decides, unless a path has the order of the results and so ends with the page. The length
 * of such a walk depends on the place of the first matches in it. The sample shows that, also where fields go
 * together. If the path does not order ties, the group in which the page ends is counted too (`ties.ts`). A path
 * without the order sorts up to a page of matches in every step, and each match beyond one page costs 1 more.
 *
 * A disjunction narrows no path. If the best paths of its branches (`branchesOf`) cost less together, the lane is
 * split, and each branch is a lane with a plan of its own.
 *
 * A caller that shares an index with others gets its numbers from `confined_counts.ts` and `trial.ts`, and its array
 * fields from `own_arrays.ts`. Those numbers begin low, and the path that looks cheapest is read further until its
 * cost is known. A caller that may read all keys of its indexes is planned like root.
 *
 * Planning stays cheaper than the query. A path that surely costs little is taken at once, and a part of the sample
 * is tried before the whole.
 *
 * Source: Larson et al., "Cardinality Estimation Using Sample Views with Quality Assurance" (SIGMOD 2007).
 *
 * @module
 */
import { type Catalog } from "../../../storage/mod.ts";
import { partsOf } from "../indexes/entries.ts";
import { isWholeAt } from "../model/declarations.ts";
import { type KeyRange, type TreeRange, treeRange } from "../model/key_codec.ts";
import type { ReadStore } from "../model/replica_store.ts";
import type { Sample, SampledEntry } from "../statistics/sample.ts";
import { Filter } from "../documents/filter.ts";
import { branchesOf, type Condition, isOfField } from "../documents/conditions.ts";
import { ConfinedCounts, confinedCounts } from "./confined_counts.ts";
import { mayHaveEntries, storeForPlan } from "./confined_store.ts";
import { isConfinedTo, isReadable, ownsIndexes } from "./index_scope.ts";
import { type ArraySource, withOwnArrays } from "./own_arrays.ts";
import { keySpansOf } from "./key_spans.ts";
import { groupsByValue, isCovered } from "./coverage.ts";
import { indexOver, indexPath, isInOrder, type Path, type PathQuery, scanPath } from "./path.ts";
import { mayHaveOdd, oddSpanOf, PathCursor, spansFrom, startOf } from "./path_cursor.ts";
import { stepCountMax } from "./run.ts";
import { type CountedTree, type Counts, evenly, treeCounts } from "./span_counts.ts";
import { groupOf, lacksOnlyKeyOrder, tieCountOf, tieScanLength } from "./ties.ts";
import { Trial } from "./trial.ts";
import { compareRanks, type Rank, rankOf } from "./ranking.ts";
import type { Estimate, Plan, PlanWishes } from "../api/query_plan.ts";

/** A query that needs a plan. */
export interface PlanRequest extends PathQuery, PlanWishes {
  /** The range of the spans of keys. Without it, the lane is not split. */
  readonly range?: KeyRange;
  readonly at: number;
  /** Matches at which a walk in their order ends; 0 if it counts all. */
  readonly wantedCount: number;
  readonly after: Rank | undefined;
}

/** The data as the planner sees it. */
export interface PlanSource extends CountedTree, ArraySource {
  readonly store: Pick<ReadStore, "sizeOf" | "isVacant" | "cursor">;
  readonly catalog: Catalog;
}

/** The data as one caller may know it. */
interface CallerSource extends PlanSource {
  /** The keys that it may read, unless it is planned like root. */
  readonly confinedTo?: TreeRange;
}

/** A path with the numbers of its entries. */
interface Counted {
  readonly path: Path;
  readonly count: number;
  readonly oddCount: number;
  /** The share of its entries that are of the spans of keys. */
  readonly keyShare: number;
  /** The entries of the group in which the page ends, if the path does not order ties; else 0. */
  readonly tieCount: number;
  /** Set if its walk can end with the page. */
  readonly isOrdered: boolean;
}

const fetchCost = 2;
/** An entry that has the group values saves parsing the document, which a scan would. */
const groupedEntryCost = 0.5;
/** Up to this cost, looking for a better plan takes longer than the query. */
const plainCostMax = 1_000;
/** Entries of the samples that are tried: the second number only if the first shows no plain choice. */
const triedCounts = [256, 4_096];
/** Planning takes one turn. Once its paths have so many spans, it looks at no further index. */
const plannedSpanCountMax = 16_384;
/** The distance between matches is measured over this many matches of the sample. */
const gapCount = 4;
/** The share of the other entries that is expected before the first match, if no sample shows one. */
const blindShare = 0.25;
/** The entries and pauses of a path that are read to find the group in which a page ends. */
const peekedCountMax = 128;
/** The entries of each path that are counted at first, for a caller that shares an index. */
const firstCountMax = 64;
/** Most branches that are planned for one lane, over all its disjunctions. */
const branchCountMax = 8;

/** Plans a query. @throws {StorageError} */
export function planOf(
  request: PlanRequest,
  tree: PlanSource,
): Plan & { readonly path: Path; readonly isOddFree: boolean } {
  const { query, keySpans, at, within, isExplained = false } = request;
  const source = sourceFor(tree, within && treeRange(within));
  const isConfined = source.confinedTo !== undefined;
  const { paths, forced } = pathsOf(request, source);
  const isOrderGiven = query.order.length > 0 &&
    (forced ? [forced] : paths).some(({ orderedCount }) => orderedCount > 0);
  const costing = new Costing(request, source, paths);
  const path = forced ??
    (paths.length === 1 ? paths[0] : costing.plainPath() ?? costing.bestPath());
  const maySplit = !forced && !request.isBranch && !query.where.every(isOfField);
  const splitAt = maySplit ? cheapestSplit(request, source, costing) : undefined;
  const oddSpan = mayHaveOdd(path, keySpans, source.store) ? oddSpanOf(path, keySpans) : undefined;
  const isOddFree = oddSpan === undefined ||
    (isConfined && !mayHaveEntries(source.store, oddSpan, at));
  const plan = { path, index: path.index, isOrderGiven, splitAt, isOddFree };
  if (!isExplained) return plan;
  const all = (isConfined ? new Costing(request, source, paths, true) : costing).estimates();
  // A sample may be of a wider prefix, and tells how much of that has changed.
  const samples = within === undefined ? costing.counts.samples() : [];
  const isChosen = ({ index }: Estimate) => index === path.index;
  return {
    ...plan,
    estimates: [...all.filter(isChosen), ...all.filter((one) => !isChosen(one))],
    statistics: samples.length === 0 ? undefined : {
      ageMs: Math.max(...samples.map(({ ageMs }) => ageMs)),
      changed: Math.max(...samples.map(({ changed }) => changed)),
    },
  };
}

/** Returns the data as a caller may know it. @param within The keys that it may read; undefined for all. */
function sourceFor(source: PlanSource, within: TreeRange | undefined): CallerSource {
  if (within === undefined || ownsIndexes(within, source.catalog)) return source;
  const { store } = source;
  return {
    confinedTo: within,
    catalog: source.catalog,
    probed: source.probed,
    samplesOf: source.samplesOf,
    store: {
      cursor: storeForPlan(store, within).cursor,
      isVacant: (prefix) => store.isVacant?.(prefix) === true,
      sizeOf: (range) => store.sizeOf(range),
    },
  };
}

/** Returns the paths that may be chosen, the scan first, and the one that the request forces. */
function pathsOf(
  request: PlanRequest,
  source: PlanSource,
): { readonly paths: readonly Path[]; readonly forced: Path | undefined } {
  const { keySpans, at, within } = request;
  const scan = scanPath(request);
  let spanCount = 0;
  const ofIndexes: Path[] = [];
  const { catalog } = source;
  const confinement = within && { within: treeRange(within), keySpans };
  const usable = catalog.indexes
    .filter((index) => index.legacyRules === undefined && isWholeAt(index, at))
    .map((index) => indexOver(index, keySpans))
    .filter((index) => index !== undefined)
    // Of two with the same fields, that with the longer prefix has fewer entries.
    .sort((left, right) => right.prefix.length - left.prefix.length);
  for (const index of usable) {
    if (spanCount >= plannedSpanCountMax && index.fields !== request.index) continue;
    const path = indexPath(withOwnArrays(index, request, source, confinement?.within), request);
    spanCount += path.spans.length;
    if (confinement === undefined || isReadable(path, confinement)) ofIndexes.push(path);
  }
  const forced = [scan, ...ofIndexes].find(({ index }) => (index?.fields ?? "") === request.index);
  const paths = [
    scan,
    ...ofIndexes.filter((path) =>
      path === forced || path.met.length + path.orderedCount > 0 || hasGroupValues(path, request)
    ),
  ];
  return { paths, forced };
}

/** Returns the place of the disjunction whose branches cost least, if they are better than the best single path. */
function cheapestSplit(
  request: PlanRequest,
  source: CallerSource,
  single: Costing,
): number | undefined {
  const { query, range, examinedCountMax = Infinity } = request;
  if (range === undefined) return undefined;
  let splitAt: number | undefined;
  let leastCost = Infinity;
  const isLeast = (cost: number): boolean => {
    if (cost >= leastCost) return false;
    const [best] = single.estimates(cost);
    return cost < best.cost || best.examinedCount > examinedCountMax;
  };
  let leftCount = branchCountMax;
  for (const place of query.where.keys()) {
    const branches = branchesOf(query.where, place);
    if (branches.length === 0 || branches.length > leftCount) continue;
    leftCount -= branches.length;
    let cost = 0;
    let examinedCount = 0;
    const isBetter = branches.every((where) => {
      const branch = { ...request, query: { ...query, where }, keySpans: keySpansOf(range, where) };
      const [best] = new Costing(branch, source, pathsOf(branch, source).paths).estimates();
      examinedCount += best.examinedCount;
      cost += examinedCount > examinedCountMax ? Infinity : best.cost;
      return isLeast(cost);
    });
    if (isBetter) [splitAt, leastCost] = [place, cost];
  }
  return splitAt;
}

/** Tells whether the entries of a path have the values that a query groups by, and no key has several. */
function hasGroupValues(path: Path, request: PlanRequest): boolean {
  return path.index?.arrayFields === 0 && groupsByValue(request.query) && isCovered(path, request);
}

/** The costs of the paths of one query. */
class Costing {
  readonly #request: PlanRequest;
  readonly #source: CallerSource;
  /** The scan is first. */
  readonly #paths: readonly Path[];
  readonly #isShown: boolean;
  #counts: Counts | undefined;
  /** The group of each path in which the page would end. */
  readonly #lastGroups = new Map<Path, string | undefined>();
  readonly #oddCounts = new Map<Path, number>();
  #estimates: readonly Estimate[] | undefined;

  /** @param isShown Set if the estimates are only for `explain`. */
  constructor(request: PlanRequest, source: CallerSource, paths: readonly Path[], isShown = false) {
    this.#request = request;
    this.#source = source;
    this.#paths = paths;
    this.#isShown = isShown;
  }

  get counts(): Counts {
    const { keySpans, at: version } = this.#request;
    const { store, confinedTo: within } = this.#source;
    const [paths, isShown] = [this.#paths, this.#isShown];
    return this.#counts ??= within === undefined
      ? treeCounts(this.#source, keySpans, paths.length)
      : confinedCounts(this.#source, {
        store,
        within,
        keySpans,
        paths,
        version,
        firstCountMax,
        isShown,
      });
  }

  /** Returns a path that surely costs little; undefined if there is none. */
  plainPath(): Path | undefined {
    const { wantedCount } = this.#request;
    const isLittle = (path: Path, count: number) =>
      (1 + fetchCost) * count <= plainCostMax &&
      (1 + fetchCost) * (count + this.#oddCount(path)) <= plainCostMax;
    return this.#paths.find((path) =>
      wantedCount > 0 && isInOrder(path) && this.#isAllMet(path) && isLittle(path, wantedCount)
    );
  }

  bestPath(): Path {
    if (this.#isScanNeedless()) return this.#paths[1];
    const [{ index }] = this.estimates();
    return this.#paths.find((path) => path.index === index) ?? this.#paths[0];
  }

  /** Returns the estimates of all paths, the best first. @param costMax Above it, they may be too low. */
  estimates(costMax = Infinity): readonly Estimate[] {
    if (this.#estimates !== undefined) return this.#estimates;
    const { wantedCount } = this.#request;
    const { counts } = this;
    if (counts instanceof ConfinedCounts) {
      const estimates = this.#estimatesByReading(counts, costMax);
      return estimates[0].cost > costMax ? estimates : this.#estimates = estimates;
    }
    const all = this.#paths.map((path) => this.#counted(path));
    const isOpen = wantedCount > 0 &&
      all.some(({ path, isOrdered }) => isOrdered && !this.#isAllMet(path)) &&
      all.every((one) => this.#estimate(one, one.count).cost > plainCostMax);
    const samples = isOpen ? this.counts.samples() : [];
    const sampledCount = samples.reduce((sum, { entries }) => sum + entries.length, 0);
    let estimates: Estimate[] = [];
    for (const triedCount of triedCounts) {
      estimates = this.#estimatesBy(all, thinned(samples, triedCount));
      if (estimates[0].cost <= plainCostMax || sampledCount <= triedCount) break;
    }
    return this.#estimates = estimates;
  }

  /** Tells whether the only index costs no more than the scan, so that counting both would be wasted. */
  #isScanNeedless(): boolean {
    const [, path, other] = this.#paths;
    const request = this.#request;
    return request.wantedCount === 0 && other === undefined && path.index?.arrayFields === 0 &&
      this.counts instanceof ConfinedCounts && isCovered(path, request) &&
      isConfinedTo(path, request.keySpans) && this.#oddCount(path) === 0;
  }

  /** Reads further in the path that looks cheapest, until nothing more is to be learned about it. */
  #estimatesByReading(counts: ConfinedCounts, costMax: number): Estimate[] {
    const { query: { where }, wantedCount } = this.#request;
    const all = this.#paths.map((path) => this.#counted(path));
    const narrowest = narrowestOf(all);
    const matchCount = inKeys(narrowest) * guessedShare(where, narrowest, all);
    using opened = new DisposableStack();
    const trials = new Map<Path, Trial>();
    const trialOf = (path: Path) =>
      trials.getOrInsertComputed(
        path,
        () => opened.use(new Trial(this.#source.store, path, this.#request)),
      );
    const rivalOf = (counted: Counted) => {
      const isPage = wantedCount > 0 && counted.isOrdered;
      const trial = isPage && !this.#isAllMet(counted.path) ? trialOf(counted.path) : undefined;
      while (this.#isShown && trial?.advance());
      const walkedCount = isPage ? trial?.walkedCount ?? wantedCount : Infinity;
      const count = Math.max(counted.count, trial?.count ?? 0);
      const estimate = this.#estimate(counted, Math.min(count, walkedCount), matchCount);
      return { counted, trial, estimate };
    };
    const rivals = all.map(rivalOf);
    for (;;) {
      rivals.sort((left, right) => this.#compare(left.estimate, right.estimate));
      const [{ counted, trial, estimate }] = rivals;
      if (estimate.cost > costMax) break;
      const mayEndEarly = counts.isUnfinished(counted.path) ||
        estimate.examinedCount < counted.count;
      if (mayEndEarly && trial?.advance()) rivals[0] = rivalOf(counted);
      else if (counts.countFurther(counted.path, estimate.examinedCount)) {
        this.#oddCounts.delete(counted.path);
        rivals[0] = rivalOf(this.#counted(counted.path));
      } else break;
    }
    return rivals.map(({ estimate }) => estimate);
  }

  #estimatesBy(all: readonly Counted[], tried: readonly SampledEntry[]): Estimate[] {
    const { query: { where, order }, isReverse, after, wantedCount } = this.#request;
    const compare = (left: Rank, right: Rank) => compareRanks({ order, isReverse }, left, right);
    const ranksOf = (entries: readonly SampledEntry[]) =>
      entries.map(({ key, document }) => rankOf(order, key, document));
    const isAhead = (rank: Rank) => after === undefined || compare(rank, after) > 0;
    const narrowest = narrowestOf(all);
    const candidates = meeting(narrowest.path.met, tried);
    const matches = meeting(where.filter((one) => !narrowest.path.met.includes(one)), candidates);
    // The guess counts as one more entry of the sample.
    const matchCount = inKeys(narrowest) * (matches.length + guessedShare(where, narrowest, all)) /
      (candidates.length + 1);
    const first = ranksOf(matches).filter(isAhead).sort(compare);
    /** The wanted matches, in matches of the sample. */
    const wanted = wantedCount * matches.length / matchCount;
    const walkedCount = ({ path, count, keyShare, isOrdered }: Counted): number => {
      if (wantedCount === 0 || !isOrdered || matchCount <= wantedCount) return count;
      const evenCount = count * wantedCount / matchCount;
      if (this.#isAllMet(path)) return wantedCount;
      if (matches.length === 0) {
        return evenCount + blindShare * Math.max(0, count - matchCount / keyShare);
      }
      const members = ranksOf(path === narrowest.path ? candidates : meeting(path.met, tried));
      const ahead = after === undefined ? members : members.filter(isAhead);
      const placeOf = (number: number) =>
        count / members.length *
        ahead.reduce((sum, rank) => sum + Number(compare(rank, first[number - 1]) <= 0), 0);
      if (wanted > first.length) return count * ahead.length / members.length;
      const [near, far] = [Math.ceil(wanted), Math.min(Math.ceil(wanted) + gapCount, first.length)];
      const place = placeOf(near);
      const gap = far > near ? (placeOf(far) - place) / (far - near) : count / members.length;
      return Math.max(place - (near - wanted) * gap, Math.min(place, wanted * gap));
    };
    return all
      .map((one) =>
        this.#estimate(one, Math.min(this.#aheadCount(one), walkedCount(one)), matchCount)
      )
      .sort((left, right) => this.#compare(left, right));
  }

  /** Estimates the entries of a path that follow the previous page. */
  #aheadCount({ path, count }: Counted): number {
    const { from } = startOf(path, [], { last: undefined, after: this.#request.after });
    return from.length === 0
      ? count
      : Math.min(count, this.counts.entryCount(path, spansFrom(path, from)));
  }

  /** Orders estimates, the better one first. */
  #compare(left: Estimate, right: Estimate): number {
    const { wantedCount, examinedCountMax = Infinity } = this.#request;
    const isOver = ({ examinedCount }: Estimate) => Number(examinedCount > examinedCountMax);
    // Other lanes may leave some of their share. So among counts beyond it, the shortest is the least likely to fail.
    const excess = (one: Estimate) =>
      wantedCount === 0 ? isOver(one) * one.examinedCount : isOver(one);
    return excess(left) - excess(right) || left.cost - right.cost;
  }

  #estimate(counted: Counted, walkedCount: number, matchCount = 0): Estimate {
    const { path, count, oddCount, keyShare, tieCount, isOrdered } = counted;
    const { index } = path;
    const extraCount = this.#tieScanLength(path, { tieCount, walkedCount }) ??
      Math.max(0, Math.min(tieCount - 1, count - walkedCount));
    // Further sort fields are only in the values.
    const tieCost = lacksOnlyKeyOrder(path, this.#request.query) ? 1 : 1 + fetchCost * keyShare;
    const isFetching = index !== undefined && !isCovered(path, this.#request);
    const entryCost = hasGroupValues(path, this.#request) ? groupedEntryCost : 1;
    const fetchedCount = oddCount + (isFetching ? walkedCount * keyShare : 0);
    const { wantedCount } = this.#request;
    const isSorting = wantedCount > 0 && !isOrdered;
    const sortedCount = Math.min(matchCount, wantedCount * Math.ceil(walkedCount / stepCountMax));
    const discardedCount = isSorting ? Math.max(0, sortedCount - wantedCount) : 0;
    return {
      index,
      isSorting,
      examinedCount: Math.round(walkedCount + oddCount + extraCount),
      cost: Math.round(
        entryCost * walkedCount + oddCount + fetchCost * fetchedCount + tieCost * extraCount +
          discardedCount,
      ),
    };
  }

  #tieScanLength(
    path: Path,
    { tieCount, walkedCount }: { readonly tieCount: number; readonly walkedCount: number },
  ): number | undefined {
    if (!lacksOnlyKeyOrder(path, this.#request.query)) return undefined;
    const keyCount = () => this.counts.keyCount();
    return tieScanLength(walkedCount, { tieCount, keyCount });
  }

  /** Counts the group of the entry at which the page would end if all entries matched. */
  #tieCount(path: Path, count: number): number {
    const { query, wantedCount } = this.#request;
    if (wantedCount === 0 || isInOrder(path)) return 0;
    if (path.orderedCount === 0) return lacksOnlyKeyOrder(path, query) ? count : 0;
    const group = this.#lastGroups.getOrInsertComputed(path, () => this.#lastGroupOf(path));
    return group === undefined ? 0 : tieCountOf(path, group, this.counts);
  }

  #lastGroupOf(path: Path): string | undefined {
    const { at: version, after, wantedCount } = this.#request;
    const { store } = this.#source;
    const { from } = startOf(path, [], { last: undefined, after });
    const cursor = new PathCursor(
      { store, path, version, pauseAfterCount: peekedCountMax, odd: undefined, from },
    );
    let last: string | undefined;
    try {
      for (let left = Math.min(wantedCount, peekedCountMax); left > 0; left--) {
        cursor.next();
        if (cursor.isValid) last = cursor.key;
        else if (!cursor.isPaused) break;
      }
    } finally {
      cursor.close();
    }
    return last === undefined ? undefined : groupOf(path, partsOf(last, path.head));
  }

  /** Tells whether every entry of a path is a match. */
  #isAllMet(path: Path): boolean {
    const { query, keySpans } = this.#request;
    return path.met.length === query.where.length && isConfinedTo(path, keySpans);
  }

  #counted(path: Path): Counted {
    const { keySpans } = this.#request;
    const count = this.counts.entryCount(path, path.spans);
    const keyShare = isConfinedTo(path, keySpans)
      ? 1
      : (1 + this.counts.keyCount()) / (1 + this.counts.ownerCount(path));
    const tieCount = this.#tieCount(path, count);
    const isOrdered = path.orderedCount > 0 ||
      this.#tieScanLength(path, { tieCount, walkedCount: this.#request.wantedCount }) !== undefined;
    const oddCount = this.#oddCount(path);
    return { path, count, oddCount, keyShare: Math.min(1, keyShare), tieCount, isOrdered };
  }

  #oddCount(path: Path): number {
    if (!mayHaveOdd(path, this.#request.keySpans, this.#source.store)) return 0;
    const span = oddSpanOf(path, this.#request.keySpans);
    if (span === undefined) return 0;
    return this.#oddCounts.getOrInsertComputed(path, () => this.counts.entryCount(path, [span]));
  }
}

function inKeys({ count, keyShare }: Counted): number {
  return count * keyShare;
}

function narrowestOf(all: readonly Counted[]): Counted {
  return all.reduce((best, one) => inKeys(one) < inKeys(best) ? one : best);
}

/** Returns the share of matches in a path, if fields had nothing to do with each other. */
function guessedShare(
  where: readonly Condition[],
  { path }: Counted,
  all: readonly Counted[],
): number {
  let share = 1;
  let left = where.filter((one) => !path.met.includes(one));
  for (const other of all) {
    const { met } = other.path;
    if (met.length === 0 || !met.every((one) => left.includes(one))) continue;
    share *= Math.min(1, inKeys(other) / Math.max(1, all[0].count));
    left = left.filter((one) => !met.includes(one));
  }
  for (const one of left) {
    if (!isOfField(one)) {
      if (!one.isNegated) share *= Math.min(0.5, 0.1 * one.anyOf.length);
      continue;
    }
    const { field, operator, isNegated } = one;
    // Most conditions on the key have narrowed the spans of keys already.
    if (typeof field !== "number") share *= operator === "=" && !isNegated ? 0.1 : 0.5;
  }
  return share;
}

function meeting(
  conditions: readonly Condition[],
  entries: readonly SampledEntry[],
): readonly SampledEntry[] {
  if (conditions.length === 0) return entries;
  const filter = new Filter(conditions);
  return entries.filter(({ key, document }) =>
    filter.takesKey(key) && filter.takesValue(document, key)
  );
}

/** Returns about so many entries of samples at most, all of the same weight. */
function thinned(samples: readonly Sample[], countMax: number): readonly SampledEntry[] {
  const liveCount = samples.reduce((sum, { entries, weight }) => sum + entries.length * weight, 0);
  const heaviest = Math.max(liveCount / countMax, ...samples.map(({ weight }) => weight));
  return samples.flatMap(({ entries, weight }) =>
    evenly(entries, Math.round(entries.length * weight / heaviest))
  );
}
