/**
 * A query from its start to its end: steps on one or several **lanes**, put together.
 *
 * A lane is the trees of this node, or one placed shard. In each round every lane that may still add something takes
 * a step (`step.ts`). Between the steps a query keeps only what it would answer now.
 *
 * Invariants:
 *
 *  1. All steps read one version.
 *  2. In the order of keys, no entry is returned before every lane has come as far as its key.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { ShardError } from "../../errors.ts";
import type { QueryOptions, QueryResult } from "../database.ts";
import { checkDeadline } from "../failures.ts";
import type { KeyRange } from "../key_codec.ts";
import { compareValues, type FieldValue } from "./fields.ts";
import { itemSizeBytes, type Rank, Ranking } from "./ranking.ts";
import { groupCountMax, type QueryStep, type StepResult } from "./step.ts";

/** A query at its version. */
export type VersionedQuery = QueryOptions & {
  readonly at: number;
  readonly after: Rank | undefined;
};

/** Takes a step on a part of the data. */
export type Lane = (step: QueryStep) => Promise<StepResult>;

const stepCountMax = 4_096;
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
  const ranking = new Ranking({ order: query.order, isReverse }, options);
  const groups = new Map<FieldValue, number>();
  let groupsSizeBytes = 0;
  let examinedCount = 0;
  let matchedCount = 0;
  const isBefore = (left: string, right: string) => isReverse ? left > right : left < right;
  const hasTooManyGroups = () => groups.size > groupCountMax || groupsSizeBytes > sizeBytesMax;
  const take = (result: StepResult) => {
    examinedCount += result.examinedCount;
    matchedCount += result.matchedCount;
    const taken = result.found.filter((ranked) => ranking.takes(ranked));
    ranking.kept.push(...taken);
    if (taken.length > 0) ranking.trim();
    for (const [value, count] of result.groups) {
      if (typeof value === "string" && !groups.has(value)) groupsSizeBytes += value.length;
      groups.set(value, (groups.get(value) ?? 0) + count);
    }
  };
  /** The lanes that may add something, with the last key that each has examined. */
  const open = new Map<Lane, string | undefined>(lanes.map((lane) => [lane, undefined]));
  for (let roundCount = 0; open.size > 0; roundCount++) {
    if (examinedCount > examinedCountMax || hasTooManyGroups()) break;
    if (roundCount > 0) await clock.yield();
    // One more than a page tells that there is another one.
    const share = lanes.length === 1
      ? limit + 1 - ranking.kept.length
      : Math.min(limit + 1, Math.ceil(limit / open.size) + spareCount);
    const leftCount = examinedCountMax + 1 - examinedCount;
    const step = {
      ...{ query, at, after, isReverse, isKeysOnly },
      limit: isByKey ? share : limit && limit + 1,
      examinedCountMax: Math.min(stepCountMax, Math.ceil(leftCount / open.size)),
      examinedSizeBytesMax: Math.ceil(Math.min(roundSizeBytesMax, sizeBytesMax) / open.size),
    };
    await Promise.all([...open].map(async ([lane, last]) => {
      const result = await lane({ ...step, range: restOf(range, { last, isReverse }) });
      take(result);
      if (result.reached === undefined) open.delete(lane);
      else open.set(lane, result.reached);
      const itemsSizeBytes = (ranking.kept.length + groups.size) * itemSizeBytes;
      // A long query counts with room for its next round. That also bounds the number of them.
      const roomBytes = roundCount > 0 ? roundSizeBytesMax : 0;
      options.onStep?.(ranking.sizeBytes + groupsSizeBytes + itemsSizeBytes + roomBytes);
    }));
    const { bar } = ranking;
    if (!isByKey || bar === undefined) continue;
    for (const [lane, last = ""] of open) if (!isBefore(last, bar.key)) open.delete(lane);
  }
  let reached: string | undefined;
  for (const last of isByKey ? open.values() : []) {
    if (reached === undefined || isBefore(last ?? "", reached)) reached = last;
  }
  const entries = ranking.kept.map(({ entry }) => entry)
    .filter(({ key }) => reached === undefined || !isBefore(reached, key));
  const hasMore = ranking.bar !== undefined || open.size > 0;
  // A page that is full is not refused for the search of the entry behind it.
  const isFull = isByKey && hasMore && (open.size === 0 || entries.length === limit);
  const isStopped = examinedCount > examinedCountMax && !isFull;
  return {
    ...{ entries, hasMore, version: at, examinedCount, matchedCount },
    groups: [...groups].sort(([left], [right]) => compareValues(left, right))
      .map(([value, count]) => ({ value, count })),
    stoppedBy: hasTooManyGroups() ? "groups" : isStopped ? "examined" : undefined,
    reached: isStopped ? reached : undefined,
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
const waitingCountMax = 16_384;

/** Lets a few steps run at a time, and the others in the order in which they came. */
export class StepQueue {
  readonly #clock: Pick<Clock, "monotonicMs" | "defer">;
  readonly #waiting: (() => void)[] = [];
  #runningCount = 0;

  constructor(clock: Pick<Clock, "monotonicMs" | "defer">) {
    this.#clock = clock;
  }

  /** Runs a step in its turn. @throws {ShardError} `overloaded`, `deadline_exceeded`. */
  async run(deadlineMs: number, step: () => Promise<StepResult>): Promise<StepResult> {
    if (this.#waiting.length >= waitingCountMax) {
      throw new ShardError("overloaded", "Cannot run the query: too many wait for their turn");
    }
    if (this.#runningCount < runningCountMax) this.#runningCount++;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      checkDeadline(this.#clock.monotonicMs(), deadlineMs);
      return await step();
    } finally {
      const next = this.#waiting.shift();
      // Not at once: short steps would follow each other without a turn for anything else.
      if (next === undefined) this.#runningCount--;
      else this.#clock.defer(next);
    }
  }
}
