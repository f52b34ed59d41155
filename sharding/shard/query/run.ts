/**
 * A query from its start to its end: steps on one or several **lanes**, put together.
 *
 * A lane is the trees of this node, or one placed shard. In each round every lane that may still add something takes
 * a step (`step.ts`). Between the steps a query keeps only what it would answer now. If a client may read only some
 * parts of the range, each part has lanes of its own. The planner may replace a lane with one for each branch of a
 * disjunction. No key matches in two of them.
 *
 * Invariants:
 *
 *  1. All steps read one version.
 *  2. No entry is returned before every lane has come past its place.
 *  3. A lane keeps its plan. If it loses its index, or the local shard that it is reading, the query begins again.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { ShardError } from "../model/errors.ts";
import type { QueryOptions, QueryResult } from "../api/database.ts";
import { checkDeadline } from "../model/failures.ts";
import { commonRange, type KeyRange } from "../model/key_codec.ts";
import { branchesOf } from "../documents/conditions.ts";
import type { Query } from "../documents/language.ts";
import { compareValues, type FieldValue } from "../documents/fields.ts";
import { unreservedSizeBytesMax } from "./examiner.ts";
import { type Frontier, hasPassed, itemSizeBytes, type Rank, Ranking } from "./ranking.ts";
import type { QueryStep, ShardPosition, StepResult } from "./step_messages.ts";
import type { TieScan } from "./ties.ts";
import { groupCountMax, TotalsTable } from "./totals.ts";
import type { Plan } from "../api/query_plan.ts";

/** A query at its version. */
export type VersionedQuery = QueryOptions & {
  readonly at: number;
  readonly after: Rank | undefined;
};

/** Takes a step on a part of the data. */
export type Lane = (step: QueryStep) => Promise<StepResult>;

/** The way that a lane has come. */
interface Progress {
  readonly range: KeyRange;
  /** Set for a branch: its query, the plan that it replaces, and its number among its siblings. */
  readonly branch?: { readonly query: Query; readonly parent: Plan; readonly number: number };
  /** The keys around its range that the client may read; undefined for all. */
  readonly within?: KeyRange;
  /** Undefined before the first step. */
  plan?: Plan;
  /** The last key or entry of an index that was examined. */
  last?: string;
  /** Replaces `last` if the lane goes shard by shard. */
  position?: ShardPosition;
  frontier?: Frontier;
  tieScan: TieScan;
  /** Replaces the query's `after` once a tie scan has come further. */
  after?: Rank;
}

const noTieScan: TieScan = { group: "", leftCount: 0 };

/** Most entries that one step examines. */
export const stepCountMax = 4_096;
/** Bytes that the steps of one round examine together. */
const roundSizeBytesMax = 4_194_304;
/** Each of several lanes is asked for so much more than its share of a page. */
const spareCount = 8;

/** Runs a query. @throws {ShardError} and all that the lanes and `onStep` throw. */
export async function runQuery(
  range: KeyRange,
  options: VersionedQuery,
  { lanes, clock }: { readonly lanes: readonly Lane[]; readonly clock: Pick<Clock, "yield"> },
): Promise<QueryResult> {
  const { query, at, after, limit, sizeBytesMax, examinedCountMax } = options;
  const { reverse: isReverse = false, keysOnly: isKeysOnly = false } = options;
  const isByKey = limit > 0 && query.order.length === 0;
  const ordering = { order: query.order, isReverse };
  const ranking = new Ranking(ordering, options);
  const groups = new Map<FieldValue, number>();
  const totals = query.totals && new TotalsTable(query.totals);
  let groupsSizeBytes = 0;
  let examinedCount = 0;
  let tieScannedCount = 0;
  let examinedBytes = 0;
  let matchedCount = 0;
  let invalidCount = 0;
  const isBefore = (left: string, right: string) => isReverse ? left > right : left < right;
  const hasTooManyGroups = () => groups.size > groupCountMax || groupsSizeBytes > sizeBytesMax;
  // A tie scan may be in vain, so it has an allowance of its own, and never causes a refusal.
  const chargedCount = () => examinedCount - tieScannedCount;
  const isOverLimit = () =>
    chargedCount() > examinedCountMax ||
    (examinedBytes > (options.examinedBytesMax ?? Infinity) && open.size > 0);
  const take = (result: StepResult, mayRepeat: boolean) => {
    const known = mayRepeat ? new Set(ranking.kept.map(({ key }) => key)) : undefined;
    const found = known ? result.found.filter(({ key }) => !known.has(key)) : result.found;
    if (result.tieScan !== undefined) tieScannedCount += result.examinedCount;
    examinedCount += result.examinedCount;
    examinedBytes += result.examinedBytes;
    matchedCount += result.matchedCount - (result.found.length - found.length);
    invalidCount += result.invalidCount;
    const taken = found.filter((ranked) => ranking.takes(ranked));
    const isSorted = ranking.kept.length === 0;
    ranking.kept.push(...taken);
    if (taken.length > 0) ranking.trim(isSorted);
    if (result.totals !== undefined) totals?.merge(result.totals);
    for (const [value, count] of result.groups) {
      if (typeof value === "string" && !groups.has(value)) groupsSizeBytes += value.length;
      groups.set(value, (groups.get(value) ?? 0) + count);
    }
  };
  const parts = options.within?.flatMap((within) => {
    const part = commonRange(range, within);
    return part === undefined ? [] : [{ range: part, within }];
  }) ?? [{ range }];
  const all: [Progress, Lane][] = [];
  for (const lane of lanes) for (const part of parts) all.push([newProgress(part), lane]);
  /** The lanes that may add something. */
  const open = new Map<Progress, Lane>();
  for (const [progress, lane] of all) open.set(progress, lane);
  const split = (progress: Progress, lane: Lane, parent: Plan): void => {
    const { range, within } = progress;
    const branches = branchesOf(query.where, parent.splitAt ?? 0).map((where, number) =>
      newProgress({ range, within, branch: { query: { ...query, where }, parent, number } })
    );
    all.splice(
      all.findIndex(([one]) => one === progress),
      1,
      ...branches.map((one): [Progress, Lane] => [one, lane]),
    );
    for (const one of branches) open.set(one, lane);
  };
  const isPast = (rank: Rank, { frontier }: Progress) =>
    frontier !== undefined && hasPassed(ordering, frontier, rank);
  const isSure = (rank: Rank) => {
    for (const progress of open.keys()) if (!isPast(rank, progress)) return false;
    return true;
  };
  const sureOnes = () => ranking.kept.slice(0, ranking.kept.findLastIndex(isSure) + 1);
  const { index, isExplained } = options;
  const wishes = { index, isExplained, examinedCountMax: examinedCountMax / all.length };
  for (let roundCount = 0; open.size > 0; roundCount++) {
    if (isOverLimit() || hasTooManyGroups() || totals?.failure) break;
    if (roundCount > 0) await clock.yield();
    // One more than a page tells that there is another one.
    const share = all.length === 1
      ? limit + 1 - sureOnes().length
      : Math.min(limit + 1, Math.ceil(limit / open.size) + spareCount);
    const leftCount = examinedCountMax + 1 - chargedCount();
    const countMax = Math.min(stepCountMax, Math.ceil(leftCount / open.size));
    const examinedSizeBytesMax = Math.ceil(Math.min(roundSizeBytesMax, sizeBytesMax) / open.size);
    let mustRestart = false;
    await Promise.all([...open].map(async ([progress, lane]) => {
      const { range, within, branch, plan, last, position, tieScan } = progress;
      const index = plan?.index;
      // Spreading objects here would cost as much as reading ten entries.
      const result = await lane({
        query: branch?.query ?? query,
        at,
        after: progress.after ?? after,
        tieScan: tieScannedCount < examinedCountMax ? tieScan : undefined,
        isReverse,
        isKeysOnly,
        share,
        limit: limit && limit + 1,
        examinedCountMax: countMax,
        examinedSizeBytesMax,
        wishes: index
          ? within && { within }
          : (within ?? branch) === undefined
          ? wishes
          : { ...wishes, within, isBranch: branch !== undefined },
        range: index ? range : restOf(range, { last, isReverse }),
        course: position
          ? { index, position }
          : index
          ? { index, last }
          : roundCount > (branch ? 1 : 0)
          ? {}
          : undefined,
      });
      mustRestart ||= result.isIndexLost === true || result.isShardLost === true;
      progress.tieScan = result.tieScan ?? tieScan;
      progress.after = result.after ?? progress.after;
      take(result, progress.tieScan !== noTieScan);
      progress.plan ??= result.plan;
      progress.position = result.position;
      progress.last = result.position === undefined ? result.reached : undefined;
      const isKeyWalk = isByKey && progress.plan?.index === undefined;
      progress.frontier = isKeyWalk ? { key: result.reached, values: [] } : result.frontier;
      if (result.reached === undefined) open.delete(progress);
      if (result.plan?.splitAt !== undefined) split(progress, lane, result.plan);
      const itemsSizeBytes =
        (ranking.kept.length + (totals?.groupCount ?? groups.size)) * itemSizeBytes +
        (totals?.sizeBytes ?? 0);
      // A long query counts with room for its next round. That also bounds the number of them.
      const isLong = roundCount > 0 ||
        (open.has(progress) && result.examinedBytes >= unreservedSizeBytesMax);
      const roomBytes = isLong ? roundSizeBytesMax : 0;
      options.onStep?.(ranking.sizeBytes + groupsSizeBytes + itemsSizeBytes + roomBytes);
    }));
    if (mustRestart) return await runQuery(range, options, { lanes, clock });
    const { bar } = ranking;
    if (bar === undefined) continue;
    for (const progress of open.keys()) if (isPast(bar, progress)) open.delete(progress);
  }
  const lasts = isByKey ? [...open.keys()].map(({ frontier }) => frontier?.key) : [];
  const reached = lasts.length > 0 && lasts.every((last) => last !== undefined)
    ? lasts.reduce((left, right) => isBefore(right, left) ? right : left)
    : undefined;
  const sure = sureOnes();
  const entries = sure.map(({ entry }) => entry);
  const last = query.order.length > 0 ? sure.at(-1) : undefined;
  const hasMore = ranking.bar !== undefined || open.size > 0;
  // A page that is full is not refused for the search of the entry behind it.
  const hasOrderedWalk = isByKey || all.some(([{ frontier }]) => frontier !== undefined);
  const isFull = limit > 0 && hasOrderedWalk && hasMore &&
    (open.size === 0 || entries.length === limit);
  const isStopped = isOverLimit() && !isFull;
  return {
    entries,
    hasMore,
    ...last && { lastRank: { key: last.key, values: last.values } },
    version: at,
    examinedCount,
    examinedBytes,
    matchedCount,
    groups: groups.size === 0
      ? []
      : [...groups].sort(([left], [right]) => compareValues(left, right))
        .map(([value, count]) => ({ value, count })),
    totals: totals?.sorted(),
    stoppedBy: totals?.failure?.limit ??
      (hasTooManyGroups() ? "groups" : isStopped ? "examined" : undefined),
    reached: isStopped ? reached : undefined,
    plans: all.map(([progress]) => finalPlanOf(progress)),
    invalidCount: query.isValidation ? invalidCount : undefined,
  };
}

function finalPlanOf({ plan = { index: undefined, isOrderGiven: false }, branch }: Progress): Plan {
  if (branch === undefined) return plan;
  const { isOrderGiven, estimates = [] } = branch.parent;
  const rivals = branch.number === 0 ? estimates : [];
  return { ...plan, isOrderGiven: isOrderGiven || plan.isOrderGiven, rivals };
}

function newProgress(
  { range, within, branch }: Pick<Progress, "range" | "within" | "branch">,
): Progress {
  return {
    range,
    within,
    branch,
    plan: undefined,
    last: undefined,
    position: undefined,
    frontier: undefined,
    tieScan: noTieScan,
    after: undefined,
  };
}

/** Returns the part of a range that a walk has before it, behind the last key that it has seen. */
export function restOf(
  range: KeyRange,
  { last, isReverse }: { readonly last: string | undefined; readonly isReverse: boolean },
): KeyRange {
  if (last === undefined) return range;
  return isReverse ? { start: range.start, end: last } : { start: `${last}\0`, end: range.end };
}

/** Each step that runs takes 2 ms of every turn of the event loop. */
const runningCountMax = 4;
/** Includes the steps that wait for the disk. Each may keep a few megabytes. */
const startedCountMax = 16;
const waitingCountMax = 16_384;

/** Lets another step run until a wait for the disk has ended. A step awaits one at a time. */
export type Suspend = (wait: Promise<unknown>) => Promise<unknown>;

/** Lets a few steps run at a time, and the others in the order in which they came. */
export class StepQueue {
  readonly #clock: Pick<Clock, "monotonicMs" | "defer">;
  readonly #waiting: (() => void)[] = [];
  /** Suspended steps whose wait has ended. They precede new ones. */
  readonly #resuming: (() => void)[] = [];
  #runningCount = 0;
  #startedCount = 0;

  constructor(clock: Pick<Clock, "monotonicMs" | "defer">) {
    this.#clock = clock;
  }

  /** Runs a step in its turn. @throws {ShardError} `overloaded`, `deadline_exceeded`. */
  async run(
    deadlineMs: number,
    step: (suspend: Suspend) => Promise<StepResult>,
  ): Promise<StepResult> {
    if (this.#waiting.length >= waitingCountMax) {
      throw new ShardError("overloaded", "The query queue is full; retry later");
    }
    if (this.#runningCount < runningCountMax && this.#startedCount < startedCountMax) {
      this.#runningCount++;
      this.#startedCount++;
    } else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      checkDeadline(this.#clock.monotonicMs(), deadlineMs);
      return await step(this.#suspend);
    } finally {
      this.#startedCount--;
      this.#release();
    }
  }

  readonly #suspend: Suspend = (wait) => {
    this.#release();
    return wait.finally(async () => {
      if (this.#runningCount < runningCountMax) this.#runningCount++;
      else await new Promise<void>((resolve) => this.#resuming.push(resolve));
    });
  };

  #release(): void {
    this.#runningCount--;
    while (this.#runningCount < runningCountMax) {
      let next = this.#resuming.shift();
      if (next === undefined) {
        next = this.#startedCount < startedCountMax ? this.#waiting.shift() : undefined;
        if (next === undefined) return;
        this.#startedCount++;
      }
      this.#runningCount++;
      // Not at once: short steps would follow each other without a turn for anything else.
      this.#clock.defer(next);
    }
  }
}
