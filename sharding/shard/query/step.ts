/**
 * One step of a query, where the data is: a walk over the next entries of a range.
 *
 * `walkStep` is the one place at which a query reads a tree. A step ends after some entries or bytes, so it takes
 * little time and its result little memory, whatever the query is. `run.ts` puts the steps together.
 *
 * @module
 */
import { latin1Decode } from "../../../storage/env/mod.ts";
import { type KeyRange, userKeyOf } from "../key_codec.ts";
import { type WalkOptions, walkRange } from "../range_walk.ts";
import type { StoreCursor } from "../replica_store.ts";
import { contentTypeJson, expiresAtOf, valueBodyStart, valueContentType } from "../value.ts";
import { type Document, documentOf, type FieldValue, valueForm, valuesOf } from "./fields.ts";
import { Filter } from "./filter.ts";
import type { Query } from "./language.ts";
import { compareRanks, type Ordering, type Rank, type Ranked, Ranking, rankOf } from "./ranking.ts";
import { selector } from "./selection.ts";

/** Most groups of a query. */
export const groupCountMax = 10_000;

/** A step. On the wire: a holder would pass over a field that it does not know, so that takes a new kind of call. */
export interface QueryStep {
  readonly query: Query;
  readonly range: KeyRange;
  readonly at: number;
  readonly isReverse: boolean;
  /** Leaves `bytes` empty. */
  readonly isKeysOnly: boolean;
  /** Most entries to return; 0 only counts. In the order of keys, the step ends with so many. */
  readonly limit: number;
  /** Only entries behind this place match. */
  readonly after: Rank | undefined;
  /** The step ends once it has examined so many entries, or so many bytes. */
  readonly examinedCountMax: number;
  readonly examinedSizeBytesMax: number;
}

/** The result of a step. */
export interface StepResult {
  /** The first matches, in order. */
  readonly found: readonly Ranked[];
  readonly groups: readonly (readonly [value: FieldValue, count: number])[];
  readonly examinedCount: number;
  readonly matchedCount: number;
  /** The last key that was examined; undefined if the range has no more. */
  readonly reached: string | undefined;
}

/** A walk looks at the clock after so many bytes: one large value takes as long as many small ones. */
const sizeBytesPerLook = 16_384;
const noBytes = new Uint8Array(0);
const encoder = new TextEncoder();

/** Runs a step on a tree. @throws {ShardError} `deadline_exceeded`. */
export async function walkStep(walk: WalkOptions, step: QueryStep): Promise<StepResult> {
  const examiner = new Examiner(step);
  await walkRange(
    { ...walk, isLookDue: () => examiner.isLookDue() },
    (cursor) => examiner.visit(cursor),
  );
  return examiner.result();
}

/** Examines the entries of a step, one by one. */
class Examiner {
  readonly #step: QueryStep;
  readonly #filter: Filter;
  readonly #ordering: Ordering;
  readonly #ranking: Ranking;
  readonly #select: ((json: string) => string) | undefined;
  readonly #needsDocument: boolean;
  readonly #groups = new Map<FieldValue, number>();
  #examinedCount = 0;
  #matchedCount = 0;
  #sizeBytes = 0;
  #lookedSizeBytes = 0;
  #lastKey = "";
  #isFull = false;
  #hasMore = false;

  constructor(step: QueryStep) {
    const { query: { where, order, select, group }, isReverse, limit } = step;
    this.#step = step;
    this.#filter = new Filter(where);
    this.#ordering = { order, isReverse };
    this.#ranking = new Ranking(this.#ordering, { limit, sizeBytesMax: Infinity });
    this.#select = select && selector(select);
    this.#needsDocument = this.#filter.needsValue || select !== undefined ||
      [group, ...order.map(({ field }) => field)].some(Array.isArray);
  }

  /** Examines an entry. Returns false, and does not, once the step is over. */
  visit(cursor: StoreCursor): boolean {
    this.#hasMore = this.#isFull;
    if (this.#isFull) return false;
    const { examinedCountMax, examinedSizeBytesMax } = this.#step;
    this.#lastKey = cursor.key;
    this.#sizeBytes += cursor.key.length + cursor.valueEnd - cursor.valueStart;
    this.#isFull = ++this.#examinedCount >= examinedCountMax ||
      this.#sizeBytes >= examinedSizeBytesMax;
    this.#examine(cursor);
    return true;
  }

  isLookDue(): boolean {
    if (this.#sizeBytes - this.#lookedSizeBytes < sizeBytesPerLook) return false;
    this.#lookedSizeBytes = this.#sizeBytes;
    return true;
  }

  result(): StepResult {
    this.#ranking.trim();
    return {
      found: this.#ranking.kept,
      groups: [...this.#groups],
      examinedCount: this.#examinedCount,
      matchedCount: this.#matchedCount,
      reached: this.#hasMore ? userKeyOf(this.#lastKey) : undefined,
    };
  }

  #examine(cursor: StoreCursor): void {
    const filter = this.#filter;
    const key = userKeyOf(cursor.key);
    if (!filter.takesKey(key)) return;
    let document: Document | undefined;
    if (this.#needsDocument) {
      const { source, valueStart, valueEnd } = cursor;
      const start = valueBodyStart(source, valueStart, valueEnd);
      const form = valueForm(valueContentType(source, valueStart, valueEnd));
      if (form === "json" && !filter.mayTakeJson(latin1Decode(source, start, valueEnd))) return;
      document = documentOf(source.subarray(start, valueEnd), form);
      if (!filter.takesValue(document)) return;
    }
    const { query: { order, group }, limit, after } = this.#step;
    const rank = rankOf(order, key, document);
    if (after !== undefined && compareRanks(this.#ordering, rank, after) <= 0) return;
    this.#matchedCount++;
    if (group !== undefined) this.#count(valuesOf(group, key, document));
    if (limit === 0 || !this.#ranking.takes(rank)) return;
    this.#ranking.add({ key, values: rank.values, entry: this.#entry(cursor, key, document) });
    if (order.length === 0 && this.#matchedCount === limit) this.#isFull = true;
  }

  /** Counts an entry once for each of its values, or as one without. */
  #count(values: readonly FieldValue[]): void {
    const groups = this.#groups;
    const distinct = new Set(values);
    distinct.delete(null);
    for (const value of distinct.size === 0 ? [null] : distinct) {
      groups.set(value, (groups.get(value) ?? 0) + 1);
      if (groups.size <= groupCountMax) continue;
      this.#isFull = true;
      return;
    }
  }

  #entry(cursor: StoreCursor, key: string, document: Document | undefined): Ranked["entry"] {
    const { source, valueStart, valueEnd, version } = cursor;
    const expiresAt = expiresAtOf(source, valueStart, valueEnd);
    if (this.#select !== undefined) {
      const bytes = encoder.encode(this.#select(document?.json ?? "{}"));
      return { key, bytes, contentType: contentTypeJson, version, expiresAt };
    }
    // A copy: a view would keep a whole block in memory for each match.
    const bytes = this.#step.isKeysOnly
      ? noBytes
      : new Uint8Array(source.subarray(valueBodyStart(source, valueStart, valueEnd), valueEnd));
    const contentType = valueContentType(source, valueStart, valueEnd);
    return { key, bytes, contentType, version, expiresAt };
  }
}
