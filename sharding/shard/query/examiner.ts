/**
 * Filters, ranks and totals the entries that one step of a query reads.
 *
 * Through an index, values are fetched in batches. Each is tested like any other, unless the entry proves all that the
 * query asks of it (`coverage.ts`). A key with several entries counts at the first.
 *
 * @module
 */
import { finishSteps, latin1Decode, mapInSteps, type Steps } from "../../../storage/env/mod.ts";
import { type DeclaredIndex, indexedKeyOf, keyOfOwner } from "../../../storage/mod.ts";
import {
  documentIn,
  entriesOf,
  fieldValueAt,
  oddValues,
  partsOf,
  severalFlag,
} from "../indexes/entries.ts";
import { treeKeyOf, type TreeRange, treeRange, userKeyOf } from "../model/key_codec.ts";
import { locateIn } from "../model/cursor_entries.ts";
import type { LocatedValue, ReadStore, StoreCursor } from "../model/replica_store.ts";
import {
  contentTypeJson,
  expiresAtOf,
  expiryFlag,
  leaseOf,
  valueBodyStart,
  valueContentType,
  withLease,
} from "../model/value.ts";
import {
  type Document,
  documentForm,
  documentInSteps,
  type FieldValue,
  isInvalidJson,
  utf8Text,
  valuesInSteps,
  valuesOf,
} from "../documents/fields.ts";
import { plainValueOf, queriedValueOf } from "../documents/whole_value.ts";
import { requiredTests } from "../documents/conditions.ts";
import { Filter } from "../documents/filter.ts";
import { type FetchedEntry, FetchingCursor } from "./fetching_cursor.ts";
import { FieldScanner } from "./field_scanner.ts";
import { isInSpans } from "./key_spans.ts";
import { compareParts, isInOrder, type Path, staysIn } from "./path.ts";
import type { WalkedEntry } from "./path_cursor.ts";
import { groupReader, groupsByValue, isCovered, provesConditions } from "./coverage.ts";
import {
  compareRanks,
  firstOf,
  type Frontier,
  type Ordering,
  type Rank,
  type Ranked,
  Ranking,
  rankInSteps,
  rankOf,
} from "./ranking.ts";
import { selector } from "./selection.ts";
import { fewTiesCount, groupOf, lacksOnlyKeyOrder } from "./ties.ts";
import { combinationCount, groupCountMax, type TotalsInput, TotalsTable } from "./totals.ts";
import type { TotalsFailure } from "../api/totals_state.ts";
import { scannedInputOf, totalsInputOf } from "./totals_input.ts";
import type { Plan } from "../api/query_plan.ts";
import type { QueryStep, StepResult } from "./step_messages.ts";

/** A walk looks at the clock after so many bytes: one large value takes as long as many small ones. */
const sizeBytesPerLook = 16_384;
/** The first step of a query ends at a large value once it has examined this much. */
export const unreservedSizeBytesMax = 524_288;
/** Visits before another attempt to drain a cursor that yielded nothing. */
const visitsPerDrain = 8;
/** A larger value is examined in steps. */
const smallSizeBytesMax = 32_768;
/** The blocks that the matches of a step may keep in memory, together. */
const viewedSizeBytesMax = 1_048_576;
const slabSizeBytes = 4_096;
const noBytes = new Uint8Array(0);
const openingBrace = 0x7b;
const noValues: readonly FieldValue[] = [];
const encoder = new TextEncoder();

/** Returns whether an index entry is that of an odd key. */
export function isOdd({ head }: Path, entryKey: string): boolean {
  return entryKey[head.length] === oddValues;
}

/** Returns the values that an entry has in the first fields of the order. */
function givenValues({ given, head }: Path, entryKey: string): readonly FieldValue[] {
  if (given.length === 0) return noValues;
  return given.map((place) => fieldValueAt(entryKey, head, place));
}

/** Returns only the text of a known document, for `select`; undefined unless it is small, plain JSON. */
function unparsedDocument({ source, valueStart, valueEnd }: LocatedValue): Document | undefined {
  const start = valueBodyStart(source, valueStart, valueEnd);
  const isPlain = valueEnd - valueStart <= smallSizeBytesMax && source[start] === openingBrace &&
    valueContentType(source, valueStart, valueEnd) === contentTypeJson;
  const json = isPlain ? utf8Text(source.subarray(start, valueEnd)) : undefined;
  return json === undefined ? undefined : { json, object: {} };
}

type ValueStore = Pick<ReadStore, "get" | "locate" | "locateCached">;

/** A document. A large one comes with its group values and its selection, which were computed in steps. */
interface Examined extends Document {
  readonly distinct?: Set<FieldValue>;
  readonly selected?: string;
}

/** How a step treats a group of ties (`ties.ts`). */
export interface TieOptions {
  /** For a tie scan: only values that rank so are matches. */
  readonly values?: readonly FieldValue[];
  /** The prefix of a group that is read through the index, however large it is. */
  readonly walkedGroup?: string;
}

/** Examines the entries of a step, one by one. */
export class Examiner {
  readonly #step: QueryStep;
  readonly #path: Path;
  readonly #store: ValueStore;
  /** Undefined if the path has no entries of other keys. */
  readonly #keys: TreeRange | undefined;
  readonly #filter: Filter;
  readonly #ordering: Ordering;
  readonly #ranking: Ranking;
  readonly #select: ((json: string) => Steps<string>) | undefined;
  readonly #needsDocument: boolean;
  readonly #isCovered: boolean;
  /** Set if an entry of the path tells that its value matches, and its rank. */
  readonly #isTold: boolean;
  /** Set if only a document can match. */
  readonly #isEachDocument: boolean;
  /** Set if an entry tells the same, and that the value is a document from which only `select` reads. */
  readonly #isSelectedUnparsed: boolean;
  /** Set if the groups of a covered query need more than `#count` takes from the key. */
  readonly #groupValuesOf: ReturnType<typeof groupReader> | undefined;
  /** The largest block of which a match may keep a view. */
  readonly #viewedSizeBytesMax: number;
  readonly #groups = new Map<FieldValue, number>();
  readonly #totals: TotalsTable | undefined;
  /** Created for the first document, because many steps read none. */
  #scanner: FieldScanner | undefined;
  #hasLastScanMatched = false;
  #risingSpans: readonly TreeRange[] | undefined;
  #examinedCount = 0;
  /** The examined count from which a visit also drains the cursor. Infinite unless totals need no keys. */
  #drainAtCount: number;
  #matchedCount = 0;
  #invalidCount = 0;
  /** Matches that a walk in their order has still to find. */
  #wantedCount: number;
  #sizeBytes = 0;
  /** The part of `#sizeBytes` by which the totals have grown. The rest was read. */
  #totalsGrowthBytes = 0;
  #lookedSizeBytes = 0;
  #lastKey = "";
  /** The entry before which the step has ended. */
  #nextKey: string | undefined;
  #isFull = false;
  /** Odd keys are walked first, whatever their rank. */
  #hasOddMatch = false;
  /** The memory that copies of values share, and the end of the last one. */
  #slab = noBytes;
  #slabEnd = 0;
  /** The step ends behind the entries that begin so: they tie with its last match, as far as the path tells. */
  #lastTies: string | undefined;
  readonly #ties: TieOptions;
  /** Set if an entry tells its rank, but the path does not have the keys of ties in order. */
  readonly #lacksKeyOrder: boolean;
  /** The entries that were read only because they tie with others. */
  #extraTieCount = 0;

  constructor(step: QueryStep, path: Path, store: ValueStore, ties: TieOptions = {}) {
    const { query, isReverse, limit, share = limit } = step;
    const { where, order, select, group, totals } = query;
    this.#step = step;
    this.#path = path;
    this.#store = store;
    this.#ties = ties;
    this.#lacksKeyOrder = limit > 0 && lacksOnlyKeyOrder(path, query);
    const keys = treeRange(step.range);
    this.#keys = staysIn(path, keys) ? undefined : keys;
    this.#filter = new Filter(where);
    this.#ordering = { order, isReverse };
    this.#ranking = new Ranking(this.#ordering, { limit, sizeBytesMax: Infinity });
    this.#select = select && selector(select);
    this.#totals = totals && new TotalsTable(totals);
    this.#needsDocument = this.#filter.needsValue || select !== undefined ||
      !!totals?.measures.length ||
      [group, ...totals?.groupBy ?? [], ...order.map(({ field }) => field)].some(Array.isArray);
    this.#isCovered = isCovered(path, { query, wantedCount: limit });
    this.#groupValuesOf = this.#isCovered && (totals !== undefined || groupsByValue(query))
      ? groupReader(path, query)
      : undefined;
    const isProven = provesConditions(path, query) && path.given.length === order.length;
    this.#isTold = isProven && select === undefined && totals === undefined &&
      !Array.isArray(group);
    this.#isEachDocument = requiredTests(where).some(({ field, isNegated }) =>
      Array.isArray(field) && field.length > 0 && !isNegated
    );
    this.#isSelectedUnparsed = isProven && this.#isEachDocument && select !== undefined;
    this.#viewedSizeBytesMax = path.index && isInOrder(path) ? viewedSizeBytesMax / limit : 0;
    this.#wantedCount = limit > 0 && path.orderedCount > 0 ? share : Infinity;
    const isDrained = totals?.groupBy.length === 0 && this.#needsDocument && !query.isValidation &&
      !this.#filter.needsKey && !this.#filter.canRejectJson;
    this.#drainAtCount = isDrained ? 0 : Infinity;
  }

  get examinedCount(): number {
    return this.#examinedCount;
  }

  /** Estimates the remaining visits: one for each missing match, and as many mismatches again as so far. */
  get expectedVisitCount(): number {
    // The number of entries that tie with the last match is unknown.
    if (this.#wantedCount <= 0) return Infinity;
    return this.#wantedCount + Math.max(0, this.#examinedCount - this.#matchedCount);
  }

  /** True once the step has declined an entry, with which the next step must begin. */
  get hasStopped(): boolean {
    return this.#nextKey !== undefined;
  }

  /** Examines an entry. Returns false, and does not, once the step is over. */
  visit(entry: WalkedEntry & Pick<StoreCursor, "drain">): boolean | Steps {
    if (this.#isFull || (this.#lastTies !== undefined && !entry.key.startsWith(this.#lastTies))) {
      this.#nextKey = entry.key;
      return false;
    }
    const path = this.#path;
    const startBytes = this.#sizeBytes;
    let match: boolean | Steps<boolean>;
    if (path.index === undefined) {
      const key = userKeyOf(entry.key);
      match = this.#filter.takesKey(key) && this.#examine(key, entry);
    } else match = this.#follow(entry, path.index);
    this.#lastKey = entry.key;
    this.#sizeBytes += entry.key.length + entry.valueEnd - entry.valueStart;
    // The first step has no reservation, so it leaves further large values to the next.
    this.#isFull ||= this.#step.course === undefined && this.#sizeBytes >= unreservedSizeBytesMax &&
      this.#sizeBytes - startBytes > smallSizeBytesMax;
    if (typeof match !== "boolean") return this.#endVisitAfter(entry, match);
    this.#endVisit(entry.key, match);
    if (this.#examinedCount < this.#drainAtCount) return true;
    const count = this.#examinedCount;
    entry.drain?.(this);
    if (this.#examinedCount === count) this.#drainAtCount = count + visitsPerDrain;
    this.#lastKey = entry.key;
    return true;
  }

  /** As `visit`, for small JSON without an expiry. See `ValueSink`. */
  take(value: LocatedValue, keySize: number): boolean {
    const { source, valueStart, valueEnd } = value;
    const sizeBytes = keySize + valueEnd - valueStart;
    const isLookDue = this.#sizeBytes + sizeBytes - this.#lookedSizeBytes >= sizeBytesPerLook;
    if (this.#isFull || isLookDue || (source[valueStart] & expiryFlag) !== 0) return false;
    if (valueContentType(source, valueStart, valueEnd) !== contentTypeJson) return false;
    const match = this.#examineBytes("", value, valueBodyStart(source, valueStart, valueEnd));
    if (match === undefined) return false;
    this.#sizeBytes += sizeBytes;
    return this.#endVisit("", match === true);
  }

  /** Reads the value that a visit of an index entry may need. */
  prefetch(entry: WalkedEntry): void {
    const treeKey = this.#fetchedKeyOf(entry.key);
    if (treeKey !== undefined) this.#store.get(treeKey, this.#step.at);
  }

  /** Returns a cursor over the same entries that looks up their values in batches, if visits need them. */
  fetching(entries: StoreCursor): StoreCursor {
    if (this.#path.index === undefined || this.#isCovered) return entries;
    return new FetchingCursor(entries, {
      store: this.#store,
      version: this.#step.at,
      // The entry after the last tells that there are more.
      expectedCount: Math.min(this.#wantedCount, this.#step.examinedCountMax) + 1,
      keyOf: (entryKey) => this.#fetchedKeyOf(entryKey),
    });
  }

  #fetchedKeyOf(entryKey: string): string | undefined {
    const treeKey = keyOfOwner(entryKey);
    const isTaken = !this.#filter.needsKey || this.#filter.takesKey(userKeyOf(treeKey));
    return isTaken && this.#isInRange(treeKey) && !this.#isOffPage(entryKey) ? treeKey : undefined;
  }

  /** Tells whether an index entry shows that its key is before or after the page, so that its value is not needed. */
  #isOffPage(entryKey: string): boolean {
    const { after } = this.#step;
    if (!this.#lacksKeyOrder || isOdd(this.#path, entryKey)) return false;
    if (after === undefined && this.#ranking.bar === undefined) return false;
    const rank = { key: indexedKeyOf(entryKey), values: givenValues(this.#path, entryKey) };
    return !this.#ranking.takes(rank) ||
      (after !== undefined && compareRanks(this.#ordering, after, rank) >= 0);
  }

  /** Ends the step in a large group of ties, so that the next one can choose a tie scan. */
  #countExtraTie(entryKey: string): void {
    const { tieScan, limit, share = limit } = this.#step;
    const { walkedGroup } = this.#ties;
    if (tieScan === undefined || (walkedGroup && entryKey.startsWith(walkedGroup))) return;
    if (++this.#extraTieCount >= share + fewTiesCount) this.#isFull = true;
  }

  #isInRange(treeKey: string): boolean {
    const keys = this.#keys;
    return keys === undefined || (keys.start <= treeKey && treeKey < keys.end);
  }

  *#endVisitAfter(entry: WalkedEntry, match: Steps<boolean>): Steps {
    this.#endVisit(entry.key, yield* match);
  }

  #endVisit(entryKey: string, isMatch: boolean): true {
    const { examinedCountMax, examinedSizeBytesMax } = this.#step;
    const path = this.#path;
    if (path.index === undefined) {
      if (isMatch && --this.#wantedCount === 0) this.#isFull = true;
    } else if (isMatch) {
      if (isOdd(path, entryKey)) this.#hasOddMatch = true;
      else if (--this.#wantedCount === 0) this.#endWithTies(entryKey);
    }
    if (++this.#examinedCount >= examinedCountMax || this.#sizeBytes >= examinedSizeBytesMax) {
      this.#isFull = true;
    }
    return true;
  }

  isLookDue(): boolean {
    if (this.#sizeBytes - this.#lookedSizeBytes < sizeBytesPerLook) return false;
    this.#lookedSizeBytes = this.#sizeBytes;
    return true;
  }

  result(plan?: Plan): StepResult {
    this.#ranking.trim(isInOrder(this.#path) && !this.#hasOddMatch);
    const isScan = this.#path.index === undefined;
    const last = isScan ? userKeyOf(this.#lastKey) : this.#lastKey;
    return {
      found: this.#ranking.kept,
      groups: [...this.#groups],
      totals: this.#totals?.state,
      examinedCount: this.#examinedCount,
      examinedBytes: this.#sizeBytes - this.#totalsGrowthBytes,
      matchedCount: this.#matchedCount,
      invalidCount: this.#invalidCount,
      reached: this.#nextKey === undefined ? undefined : last,
      frontier: isScan ? undefined : this.#frontier(),
      plan,
    };
  }

  #frontier(): Frontier | undefined {
    const path = this.#path;
    if (this.#nextKey === undefined || path.orderedCount === 0) return undefined;
    const entryKey = isInOrder(path) ? this.#lastKey : this.#nextKey;
    if (isOdd(path, entryKey)) return undefined;
    const values = givenValues(path, entryKey);
    return isInOrder(path) ? { values, key: indexedKeyOf(entryKey) } : { values };
  }

  #endWithTies(entryKey: string): void {
    const path = this.#path;
    if (isInOrder(path)) this.#isFull = true;
    else this.#lastTies = groupOf(path, partsOf(entryKey, path.head));
  }

  /** Examines the key of an entry of an index. Returns true for a match. */
  #follow(entry: FetchedEntry, index: DeclaredIndex): boolean | Steps<boolean> {
    const path = this.#path;
    const key = indexedKeyOf(entry.key);
    // Other keys may be of shards that have not closed the version.
    if (this.#keys !== undefined && !this.#isInRange(treeKeyOf(key))) return false;
    if (!this.#filter.takesKey(key)) return false;
    if (this.#lacksKeyOrder && !isOdd(path, entry.key)) {
      const { limit, share = limit } = this.#step;
      // Also if the value has been fetched: the cache decides that, and the count of matches would show it.
      const isOffPage = this.#isOffPage(entry.key);
      if (isOffPage || this.#matchedCount >= share) this.#countExtraTie(entry.key);
      if (isOffPage) return false;
    }
    const hasSeveral = (entry.source[entry.valueStart] & severalFlag) !== 0;
    const mayRepeat = path.mayRepeat && hasSeveral;
    if (this.#isCovered && !mayRepeat && !isOdd(path, entry.key)) {
      if (this.#groupValuesOf === undefined) {
        this.#count(key, undefined);
        return true;
      }
      if (!hasSeveral) return this.#countGrouped(this.#groupValuesOf(entry.key, key));
    }
    const value = entry.value ?? locateIn(this.#store, treeKeyOf(key), this.#step.at);
    if (value === undefined) return false;
    const { source, valueStart, valueEnd } = value;
    this.#sizeBytes += valueEnd - valueStart;
    if (mayRepeat) {
      const { keys } = entriesOf(index, key, documentIn(source, valueStart, valueEnd));
      this.#risingSpans ??= path.spans.toSorted((left, right) => left.start < right.start ? -1 : 1);
      if (!isFirstOf(path, entry.key, { all: keys, spans: this.#risingSpans })) return false;
    }
    const document = this.#isSelectedUnparsed ? unparsedDocument(value) : undefined;
    if (!(this.#isTold || document) || isOdd(path, entry.key)) return this.#examine(key, value);
    return this.#take({ key, values: givenValues(path, entry.key) }, value, document);
  }

  /** Counts a match that has one value in each group field. */
  #countGrouped(values: readonly FieldValue[]): true {
    const table = this.#totals;
    this.#matchedCount++;
    if (table === undefined) {
      this.#groups.set(values[0], (this.#groups.get(values[0]) ?? 0) + 1);
      this.#isFull ||= this.#groups.size > groupCountMax;
    } else {
      finishSteps(table.add({ groupValues: values.map((value) => [value]), operands: [] }));
      this.#isFull ||= table.failure !== undefined;
    }
    return true;
  }

  /** Examines the value of a key that meets the conditions on keys. Returns true for a match. */
  #examine(key: string, value: LocatedValue): boolean | Steps<boolean> {
    const { query } = this.#step;
    if (query.isValidation) return this.#validate(value);
    const filter = this.#filter;
    let document: Document | undefined;
    if (this.#needsDocument) {
      const { source, valueStart, valueEnd } = value;
      if (valueEnd - valueStart > smallSizeBytesMax) return this.#examineLarge(key, value);
      const start = valueBodyStart(source, valueStart, valueEnd);
      const contentType = valueContentType(source, valueStart, valueEnd);
      const form = documentForm(contentType);
      const isScanned = form === "json" || form === "+json";
      // A search rejects a value faster than a scan does, but is wasted on a match, which often follows another.
      const isSearched = form === "json" && filter.canRejectJson && !this.#hasLastScanMatched;
      if (isSearched && !filter.mayTakeJson(latin1Decode(source, start, valueEnd))) return false;
      const match = isScanned ? this.#examineBytes(key, value, start) : undefined;
      if (match !== undefined) return match;
      const body = source.subarray(start, valueEnd);
      document = queriedValueOf(body, contentType);
      if (!filter.takesValue(document, key)) return false;
    }
    if (this.#totals !== undefined) {
      // Most matches need no pause, and so no time slice of their own.
      const steps = this.#addTo(this.#totals, key, document);
      return steps.next().done === true || steps;
    }
    return this.#take(rankOf(query.order, key, document), value, document);
  }

  /** As `#examine`, in one pass over the bytes of JSON. Returns undefined, and counts nothing, if it must be parsed. */
  #examineBytes(
    key: string,
    value: LocatedValue,
    start: number,
  ): boolean | Steps<boolean> | undefined {
    const scanner = this.#scanner ??= this.#newScanner();
    const isAccepted = scanner.scan(value.source, start, value.valueEnd);
    this.#hasLastScanMatched = isAccepted && this.#filter.takesFields(scanner, key);
    if (!this.#hasLastScanMatched) return isAccepted ? false : undefined;
    const table = this.#totals;
    if (table === undefined) return this.#takeScanned(key, value, start, scanner);
    const { sizeBytes } = table;
    if (table.addTerm(scanner)) return this.#countAdded(table, sizeBytes);
    const input = scannedInputOf(table.totals, key, scanner);
    if (input === undefined) return undefined;
    if (combinationCount(input.groupValues) > 1) {
      const steps = this.#addInput(table, input);
      return steps.next().done === true || steps;
    }
    table.addToOneGroup(input);
    return this.#countAdded(table, sizeBytes);
  }

  #newScanner(): FieldScanner {
    const { order, group, totals } = this.#step.query;
    return new FieldScanner([
      ...this.#filter.valueFields,
      ...[...order, ...totals?.measures ?? []].map(({ field }) => field),
      ...totals?.groupBy ?? [],
      ...group === undefined ? [] : [group],
    ]);
  }

  #takeScanned(key: string, value: LocatedValue, start: number, scanner: FieldScanner): boolean {
    const { order, group, select } = this.#step.query;
    const values = order.map((by) => firstOf(scanner.valuesOf(by.field, key), by));
    const distinct = group === undefined ? undefined : new Set(scanner.valuesOf(group, key));
    const json = select ? utf8Text(value.source.subarray(start, value.valueEnd)) ?? "{}" : "";
    return this.#take({ key, values }, value, { json, object: {}, distinct });
  }

  #validate({ source, valueStart, valueEnd }: LocatedValue): false {
    const body = source.subarray(valueBodyStart(source, valueStart, valueEnd), valueEnd);
    const form = documentForm(valueContentType(source, valueStart, valueEnd));
    if (isInvalidJson(body, form)) this.#invalidCount++;
    return false;
  }

  /** As `#examine`. Each condition, sort field and selection may pass over a very long array. */
  *#examineLarge(key: string, value: LocatedValue): Steps<boolean> {
    const { query, limit } = this.#step;
    const { group, order } = query;
    yield;
    const { source, valueStart, valueEnd } = value;
    const body = source.subarray(valueBodyStart(source, valueStart, valueEnd), valueEnd);
    const contentType = valueContentType(source, valueStart, valueEnd);
    const form = documentForm(contentType);
    const mayMatch = form !== "json" ||
      (yield* this.#filter.mayTakeJsonInSteps(latin1Decode(body, 0, body.length)));
    if (!mayMatch) return false;
    const parsed = yield* documentInSteps(body, form);
    const document = parsed ?? plainValueOf(body, contentType);
    if (!(yield* this.#filter.takesValueInSteps(document, key))) return false;
    if (this.#totals !== undefined) return yield* this.#addTo(this.#totals, key, document);
    const rank = yield* rankInSteps(order, key, document);
    const distinct = new Set<FieldValue>();
    if (group !== undefined) {
      yield* mapInSteps(yield* valuesInSteps(group, key, document), (one) => distinct.add(one));
    }
    const isKept = limit > 0 && this.#ranking.takes(rank);
    const selected = isKept && this.#select
      ? yield* this.#select(document?.json ?? "{}")
      : undefined;
    return this.#take(rank, value, document && { ...document, distinct, selected });
  }

  /** Takes a value that meets all conditions. Returns false if it is of an earlier page. */
  #take(rank: Rank, value: LocatedValue, document: Examined | undefined): boolean {
    const { limit, after } = this.#step;
    const { key } = rank;
    if (after !== undefined && compareRanks(this.#ordering, rank, after) <= 0) return false;
    const { values } = this.#ties;
    if (values && compareRanks(this.#ordering, rank, { key, values }) !== 0) return false;
    this.#count(key, document);
    if (limit > 0 && this.#ranking.takes(rank)) {
      this.#ranking.add({ key, values: rank.values, entry: this.#entry(value, key, document) });
    }
    return true;
  }

  /** Adds a match to the totals. */
  *#addTo(table: TotalsTable, key: string, document: Document | undefined): Steps<true> {
    return yield* this.#addInput(table, yield* totalsInputOf(table.totals, key, document));
  }

  *#addInput(table: TotalsTable, input: TotalsInput | TotalsFailure): Steps<true> {
    const { sizeBytes } = table;
    if ("limit" in input) table.failure = input;
    else {
      yield* table.add(input);
      // Arrays multiply. The work beyond their lengths counts as examined entries, which are limited.
      const valueCount = input.groupValues.reduce((count, { length }) => count + length, 1);
      this.#examinedCount += Math.max(0, combinationCount(input.groupValues) - valueCount);
    }
    return this.#countAdded(table, sizeBytes);
  }

  /** Counts a match that was added to the totals. @param sizeBytes The size of the table before that. */
  #countAdded(table: TotalsTable, sizeBytes: number): true {
    this.#matchedCount++;
    const growthBytes = Math.max(0, table.sizeBytes - sizeBytes);
    this.#sizeBytes += growthBytes;
    this.#totalsGrowthBytes += growthBytes;
    this.#isFull ||= table.failure !== undefined;
    return true;
  }

  /** Counts a match. Groups have it once for each of its values, or as one without. */
  #count(key: string, document: Examined | undefined): void {
    const { group } = this.#step.query;
    this.#matchedCount++;
    if (group === undefined) return;
    const groups = this.#groups;
    const distinct = document?.distinct ?? new Set(valuesOf(group, key, document));
    distinct.delete(null);
    for (const value of distinct.size === 0 ? [null] : distinct) {
      groups.set(value, (groups.get(value) ?? 0) + 1);
      if (groups.size <= groupCountMax) continue;
      this.#isFull = true;
      return;
    }
  }

  #entry(value: LocatedValue, key: string, document: Examined | undefined): Ranked["entry"] {
    const { source, valueStart, valueEnd, version } = value;
    const expiresAt = expiresAtOf(source, valueStart, valueEnd);
    const lease = leaseOf(source, valueStart, valueEnd);
    if (this.#select !== undefined) {
      const bytes = encoder.encode(
        document?.selected ?? finishSteps(this.#select(document?.json ?? "{}")),
      );
      return withLease({ key, bytes, contentType: contentTypeJson, version, expiresAt }, lease);
    }
    const bytes = this.#step.isKeysOnly
      ? noBytes
      : this.#keep(source, valueBodyStart(source, valueStart, valueEnd), valueEnd);
    const contentType = valueContentType(source, valueStart, valueEnd);
    const entry = this.#isEachDocument
      ? { key, bytes, contentType, version, expiresAt, isDocument: true }
      : { key, bytes, contentType, version, expiresAt };
    return withLease(entry, lease);
  }

  /** Returns the bytes of a match. A view keeps its whole block in memory, so most are copied. */
  #keep(source: Uint8Array, start: number, end: number): Uint8Array {
    const bytes = source.subarray(start, end);
    const isWhole = bytes.length > smallSizeBytesMax &&
      bytes.length > 0.9 * source.buffer.byteLength;
    if (isWhole || source.length <= this.#viewedSizeBytesMax) return bytes;
    // To allocate takes longer than to find the value. But in a walk that sorts, a few matches would keep many slabs.
    if (!isInOrder(this.#path) || bytes.length > slabSizeBytes / 8) return new Uint8Array(bytes);
    if (this.#slabEnd + bytes.length > this.#slab.length) {
      this.#slab = new Uint8Array(slabSizeBytes);
      this.#slabEnd = 0;
    }
    this.#slab.set(bytes, this.#slabEnd);
    return this.#slab.subarray(this.#slabEnd, this.#slabEnd += bytes.length);
  }
}

/** Tells whether no other entry of a key comes before one in the walk. @param spans Those of the path, rising. */
function isFirstOf(
  { head, falling }: Path,
  entryKey: string,
  { all, spans }: { readonly all: readonly string[]; readonly spans: readonly TreeRange[] },
): boolean {
  const parts = partsOf(entryKey, head);
  return !all.some((other) =>
    isInSpans(spans, other) && compareParts(falling, partsOf(other, head), parts) < 0
  );
}
