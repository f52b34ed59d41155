/**
 * A **path**: the spans that a query reads of its keys or of one index, and the order in which they give the results.
 *
 * Conditions narrow an index field by field: any number of fields with `=` or `!`, then one with a range. If all
 * fields have `=`, the spans of keys narrow it further. A field with one value is **constant**. The other fields, from
 * the first on, may be those of the order.
 *
 * A field that has had arrays needs care. Two conditions may be met by two elements, so only one narrows it. An
 * element outside the spans may decide the rank, so it gives an order only if nothing narrows it.
 *
 * Invariants:
 *
 *  1. Every match has an entry in the spans, or is odd.
 *  2. The first entry of a key in the walk has the values of its rank, in the fields that are `given`.
 *  3. A path depends on the query and the declared index only. So every step of a lane has the same.
 *
 * @module
 */
import { type DeclaredIndex, endOfPrefix, instanceIndex, userSpace } from "../../../storage/mod.ts";
import { encodeFieldValue, fieldNamesOf, headOf } from "../indexes/entries.ts";
import { type TreeRange, userKeyOf } from "../model/key_codec.ts";
import { commonSpans, spanCountMax } from "./key_spans.ts";
import { type Condition, type FieldCondition, requiredTests } from "../documents/conditions.ts";
import { comparedIdentity, type Query } from "../documents/language.ts";
import { typeOfValue } from "../documents/fields.ts";

/** A query on spans of keys. */
export interface PathQuery {
  readonly query: Query;
  readonly keySpans: readonly TreeRange[];
  readonly isReverse: boolean;
}

/** Entries that have the same values in the first fields. */
export interface Span extends TreeRange {
  /** Those values, as entries have them. */
  readonly values: readonly string[];
}

/** A way to read the matches of a query. */
export interface Path {
  /** Undefined for a scan of the keys. */
  readonly index: DeclaredIndex | undefined;
  /** The start of all its entries. */
  readonly head: string;
  /** In the order of the walk. */
  readonly spans: readonly Span[];
  /** The direction of each field, then that of the key. */
  readonly falling: readonly boolean[];
  /** The value of each field that is constant. */
  readonly constants: readonly (string | undefined)[];
  /** For the first fields of the order: their places in the index. */
  readonly given: readonly number[];
  /** The walk has the order of the results in so many fields of the index; one more for the key; 0 for none. */
  readonly orderedCount: number;
  /** Conditions that have narrowed the spans. All but `!` hold for every entry there. */
  readonly met: readonly Condition[];
  /** Set if the spans have entries of the spans of keys only. */
  readonly isInKeySpans: boolean;
  /** Set if a key may have several entries in the spans. */
  readonly mayRepeat: boolean;
}

/** Comes behind all that follows a value in an entry. */
export const behindValue = "\xff";
/** Stands for no value. It is last in both directions. */
export const noValue = encodeFieldValue(null);

const typeSpans: Readonly<Record<string, TreeRange>> = {
  boolean: { start: "1", end: "3" },
  number: { start: "3", end: "4" },
  string: { start: "4", end: "5" },
};

/** Returns the path that reads the keys themselves. */
export function scanPath({ query, keySpans, isReverse }: PathQuery): Path {
  const spans = keySpans.map(({ start, end }) => ({ start, end, values: [] }));
  return {
    index: undefined,
    head: userSpace,
    spans: isReverse ? spans.reverse() : spans,
    falling: [isReverse],
    constants: [],
    given: [],
    orderedCount: query.order.length === 0 ? 1 : 0,
    met: [],
    isInKeySpans: true,
    mayRepeat: false,
  };
}

/** Returns an index, or the instance of its pattern, if that covers all keys of some spans. */
export function indexOver(
  declared: DeclaredIndex,
  keySpans: readonly TreeRange[],
): DeclaredIndex | undefined {
  const index = instanceIndex(declared, keySpans.at(0)?.start ?? declared.prefix);
  const last = keySpans.at(-1);
  return index && (last === undefined || last.end <= endOfPrefix(index.prefix)) ? index : undefined;
}

/** Tells whether all entries of a path are of keys in a range, which contains the spans of keys. */
export function staysIn({ index, isInKeySpans }: Path, { start, end }: TreeRange): boolean {
  if (index === undefined || isInKeySpans) return true;
  return start <= index.prefix && endOfPrefix(index.prefix) <= end;
}

/** Tells whether a path has all results in their order, ties included. */
export function isInOrder({ orderedCount, falling }: Path): boolean {
  return orderedCount === falling.length;
}

/** Returns the path through an index. */
export function indexPath(index: DeclaredIndex, { query, keySpans, isReverse }: PathQuery): Path {
  const names = fieldNamesOf(index);
  const hasArrays = (place: number) => (index.arrayFields >> place & 1) === 1;
  const tests = requiredTests(query.where);
  const met: FieldCondition[] = [];
  const constants = names.map((): string | undefined => undefined);
  let lists: string[][] = [[]];
  /** The part of the entries behind the values of a list. */
  let tails: readonly TreeRange[] | undefined;
  let narrowedCount = 0;
  for (const [place, name] of names.entries()) {
    let own = tests.filter((one) => canNarrow(one) && comparedIdentity(one) === name);
    if (hasArrays(place) && own.length > 1) {
      own = [own.find(({ operator }) => operator === "=") ?? own[0]];
    }
    if (own.length === 0) break;
    const spans = own.map(spansOfValues)
      .reduce(commonSpans);
    if (lists.length * spans.length > spanCountMax) break;
    met.push(...own);
    narrowedCount++;
    if (spans.some(({ start, end }) => end !== start + behindValue)) {
      tails = spans;
      break;
    }
    if (spans.length === 1) constants[place] = spans[0].start;
    // Here and below, `flatMap` would take most of the time of planning.
    const longer: string[][] = [];
    for (const list of lists) for (const { start } of spans) longer.push([...list, start]);
    lists = longer;
  }
  const isInKeySpans = tails === undefined && narrowedCount === names.length &&
    lists.length * keySpans.length <= spanCountMax;
  tails ??= isInKeySpans ? keySpans.map(tailOfKeys) : [{ start: "", end: behindValue }];

  const falling = names.map(() => false);
  const given: number[] = [];
  let orderedCount = 0;
  const nextFree = () => constants.indexOf(undefined, orderedCount);
  for (const by of query.order) {
    const place = names.indexOf(comparedIdentity(by));
    if (place < 0 || given.includes(place) || (hasArrays(place) && place < narrowedCount)) break;
    if (constants[place] === undefined) {
      if (place !== nextFree()) break;
      falling[place] = by.isFalling;
      orderedCount = place + 1;
    }
    given.push(place);
  }
  const isKeyOrdered = given.length === query.order.length && nextFree() < 0;
  if (isKeyOrdered) orderedCount = names.length + 1;
  falling.push(isKeyOrdered && isReverse);

  const head = headOf(index);
  const ownTails = falling[names.length] ? tails.toReversed() : tails;
  if (lists.length > 1) lists.sort((left, right) => compareParts(falling, left, right));
  const spans: Span[] = [];
  for (const values of lists) {
    const first = head + values.join("");
    // The odd keys are a span of their own.
    const least = values.length === 0 ? typeSpans.boolean.start : "";
    for (const { start, end } of ownTails) {
      spans.push({ values, start: first + (start || least), end: first + end });
    }
  }
  const mayRepeat = constants.some((value, place) => value === undefined && hasArrays(place));
  return {
    index,
    head,
    spans,
    falling,
    constants,
    given,
    orderedCount,
    met,
    isInKeySpans,
    mayRepeat,
  };
}

/** Returns the ends of the entries of a span of keys, behind their values. */
export function tailOfKeys({ start, end }: TreeRange): TreeRange {
  return {
    start: `\0${userKeyOf(start)}`,
    end: end[0] === userSpace ? `\0${userKeyOf(end)}` : "\x01",
  };
}

/** Compares the parts of entries in the order of a walk, as far as both have some. */
export function compareParts(
  falling: readonly boolean[],
  left: readonly string[],
  right: readonly string[],
): number {
  for (let place = 0; place < Math.min(left.length, right.length); place++) {
    if (left[place] === right[place]) continue;
    const isTurned = falling[place] && left[place] !== noValue && right[place] !== noValue;
    return left[place] < right[place] === isTurned ? 1 : -1;
  }
  return 0;
}

/** Tells whether a condition leaves out entries of an index. An object is there, though its entry has no value. */
export function canNarrow({ operator, isNegated }: FieldCondition): boolean {
  return (operator === "there") === isNegated && operator !== "*=";
}

/** Returns the spans of the values that may meet a condition, in order. */
function spansOfValues({ operator, operands }: FieldCondition): TreeRange[] {
  const only = (start: string) => ({ start, end: start + behindValue });
  if (operator === "there") return [only(noValue)];
  if (operator === "=") {
    const values = operands.map(encodeFieldValue);
    return (values.length === 1 ? values : [...new Set(values)].sort()).map(only);
  }
  const { start, end } = only(encodeFieldValue(operands[0]));
  const type = typeSpans[typeOfValue(operands[0])];
  const span = {
    // Without the byte that ends a text.
    "^=": { start: start.slice(0, -1), end: endOfPrefix(start.slice(0, -1)) },
    "*=": type,
    "<": { start: type.start, end: start },
    "<=": { start: type.start, end },
    ">": { start: end, end: type.end },
    ">=": { start, end: type.end },
  }[operator];
  return [span];
}
