/**
 * The parts of a range in which conditions on the key can hold. A query reads only those, and so leaves partitions out.
 *
 * A condition on a segment narrows the range if all segments before it are known: from the range, or from `=`.
 * Segments are not quite in the order of their keys: `2026` is less than `2026-11`, but `2026/a` comes behind it. So
 * an upper bound may leave more than one span.
 *
 * Invariant: every key of the range that meets the conditions is in a span. Others may be too.
 *
 * @module
 */
import { joinRanges, partitionPoint } from "../../../storage/env/mod.ts";
import { endOfPrefix, userSpace } from "../../../storage/mod.ts";
import { type KeyRange, type TreeRange, treeRange } from "../model/key_codec.ts";
import { type Condition, type FieldCondition, requiredTests } from "../documents/conditions.ts";

/** Lists of values multiply. A condition that would make more spans is only tried on the entries. */
export const spanCountMax = 4_096;

/** Returns spans of tree keys: in order, none empty, and without a common key. */
export function keySpansOf(range: KeyRange, where: readonly Condition[]): TreeRange[] {
  let spans = united([treeRange(range)]);
  let left = requiredTests(where).filter(({ field, isNegated, isFolded, operator }) =>
    typeof field === "number" && !isNegated && !isFolded && operator !== "*="
  );
  /** Every key that can match begins with one of these. They end before the segment. */
  let heads = [userSpace];
  for (let segment = 1; left.length > 0 && spans.length > 0; segment++) {
    let names = sharedSegment(spans, heads);
    for (const condition of left.filter(({ field }) => field === segment)) {
      const own = spansOfSegment(condition);
      if (heads.length * own.length > spanCountMax) continue;
      const behind = (head: string) =>
        own.map(([start, end]) => ({
          start: head + start,
          end: end === undefined ? endOfPrefix(head + start) : head + end,
        }));
      const all = condition.operator[0] === ">"
        ? heads.map((head) => ({ start: head + own[0][0], end: endOfPrefix(head) }))
        : heads.flatMap(behind);
      spans = commonSpans(spans, united(all));
      if (condition.operator === "=") names ??= condition.operands.map(String);
    }
    if (names === undefined) break;
    heads = heads.flatMap((head) => names.map((name) => `${head}${name}/`));
    left = left.filter(({ field }) => field !== segment);
  }
  return spans;
}

/** Returns the keys that two lists of spans have in common. Each list is in order, and no two of its spans overlap. */
export function commonSpans(left: readonly TreeRange[], right: readonly TreeRange[]): TreeRange[] {
  const both: TreeRange[] = [];
  for (let [here, there] = [0, 0]; here < left.length && there < right.length;) {
    const span = overlap(left[here], right[there]);
    if (span.start < span.end) both.push(span);
    if (left[here].end < right[there].end) here++;
    else there++;
  }
  return both;
}

/** Tells whether one of some spans has a key. They are in order, and no two overlap. */
export function isInSpans(spans: readonly TreeRange[], key: string): boolean {
  const next = partitionPoint(spans, ({ end }) => end <= key);
  return next < spans.length && spans[next].start <= key;
}

/** Returns the longest prefix of all keys of some spans, which are in order. */
export function commonPrefixOf(spans: readonly TreeRange[]): string {
  if (spans.length === 0) return userSpace;
  const [{ start }, { end }] = [spans[0], spans[spans.length - 1]];
  let length = 0;
  while (length < start.length && start[length] === end[length]) length++;
  while (length < start.length && end <= endOfPrefix(start.slice(0, length + 1))) length++;
  return start.slice(0, length);
}

/** Returns the keys that two spans have in common. It is empty unless its start is before its end. */
export function overlap(left: TreeRange, right: TreeRange): TreeRange {
  return {
    start: left.start > right.start ? left.start : right.start,
    end: left.end < right.end ? left.end : right.end,
  };
}

/** Returns spans from the start of the segment on. One without an end has all that begins with its start. */
function spansOfSegment(
  { operator, operands }: FieldCondition,
): (readonly [start: string, end?: string])[] {
  const [name = "", ...others] = operands.map(String);
  const equalTo = (one: string) => [[one, `${one}\0`], [`${one}/`]] as const;
  if (operator === "=") return [name, ...others].flatMap(equalTo);
  if (operator[0] !== "<") return [[name]];
  // A shorter segment is less, though its slash may come behind what the bound has there.
  const shorter = [...name].flatMap((one, at) => one <= "/" ? [at] : []);
  return [
    ["", name],
    ...shorter.map((length) => [`${name.slice(0, length)}/`] as const),
    ...operator === "<=" ? equalTo(name) : [],
  ];
}

/** Returns the segment behind the one head, if all keys of the spans have the same. */
function sharedSegment(
  spans: readonly TreeRange[],
  heads: readonly string[],
): string[] | undefined {
  const [{ start }] = spans;
  const slash = heads.length === 1 && start.startsWith(heads[0])
    ? start.indexOf("/", heads[0].length)
    : -1;
  if (slash < 0 || spans[spans.length - 1].end > endOfPrefix(start.slice(0, slash + 1))) {
    return undefined;
  }
  return [start.slice(heads[0].length, slash)];
}

function united(spans: TreeRange[]): TreeRange[] {
  return joinRanges(spans.filter(({ start, end }) => start < end));
}
