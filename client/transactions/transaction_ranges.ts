/**
 * `tx.list()` and `tx.count()`: reads of a range that add a range check and include the attempt's own writes.
 *
 * A check ignores `where`, because any write in the range could start or stop matching. A list in key order covers
 * only the keys up to its limit or its last fetched page.
 *
 * @module
 */
import { type Check, rangeCheckOf } from "./atomic.ts";
import type { Connection, Timed } from "../connection/connection.ts";
import { afterTestOf, type Document, filterOf, orderOf } from "../documents/documents.ts";
import { AnkyloError } from "../core/errors.ts";
import { queriedValueOf } from "../documents/mutations.ts";
import { conditionsOf, countOf, listQueryOf, pagesOf, type Selecting } from "../queries/range.ts";
import type { ReadSet } from "./read_set.ts";
import type { Range } from "../types.ts";
import { inOrder, isIn, type Shown } from "../core/wire.ts";

/** Computes a written key's entry; undefined without a value. It may have to read the key. */
export type Pending = () => Promise<Shown | undefined>;

/** The attempt in which a range is read. */
export interface RangeReader {
  readonly connection: Connection;
  readonly reads: ReadSet;
  /** The writes so far. Later ones do not affect a list in progress. */
  readonly written: ReadonlyMap<string, Pending>;
}

type Bounds = { readonly prefix?: string; readonly start?: string; readonly end?: string };

/** A count reads the written keys in its range, and a commit checks at most 1,000. With more, it lists the range. */
const readKeyCountMax = 500;

/** Lists a range page by page. */
export async function* listWithin(
  { connection, reads, written }: RangeReader,
  range: Range,
  options: Selecting & Timed,
): AsyncGenerator<{ readonly entries: readonly Shown[] }> {
  const { order = [], reverse, limit = Infinity } = options;
  // In key order, the bounds include `after`.
  const { prefix, start, end, after } = listQueryOf(range, options) as Bounds & { after?: string };
  const bounds = { prefix, start, end };
  const own = new Map([...written].filter(([key]) => isIn(key, bounds)));
  if (own.size > 0 && options.select) {
    throw new AnkyloError(
      "invalid",
      "Cannot use select in a range that the transaction has written",
    );
  }
  const byFields = orderOf(order);
  const compare = (left: Shown, right: Shown) =>
    order.length > 0
      ? byFields(asDocument(left), asDocument(right))
      : inOrder(left.key, right.key) * (reverse ? -1 : 1);
  // The callback may modify the values that it gets.
  let added = structuredClone(await matching([...own.values()], options));
  if (after !== undefined && added.length > 0) {
    const isAfter = afterTestOf(order, after);
    added = added.filter((entry) => isAfter(asDocument(entry)));
  }
  let left = limit;
  const reader = {};
  const pages = pagesOf(connection, range, {
    ...options,
    // Each written key can hide one stored entry.
    limit: limit + own.size,
    keysOnly: options.keysOnly && (own.size === 0 || order.length === 0) || undefined,
  });
  if (!(left > 0)) return;
  for await (const { entries, cursor, versionstamp } of pages) {
    const stored = entries.filter(({ key }) => key);
    const last = cursor ? stored.at(-1) : undefined;
    const isDue = (entry: Shown) => !cursor || (last !== undefined && compare(entry, last) <= 0);
    let page = stored.filter(({ key }) => !own.has(key));
    if (added.length > 0) page = [...page, ...added.filter(isDue)].sort(compare);
    added = added.filter((entry) => !isDue(entry));
    page = page.slice(0, left);
    left -= page.length;
    const reached = order.length > 0 ? undefined : (left === 0 ? page.at(-1) : last)?.key;
    const part = reached === undefined
      ? {}
      : reverse
      ? { start: reached }
      : { end: `${reached}\0` };
    await reads.cover(reader, checkOf({ ...bounds, ...part }, versionstamp));
    yield { entries: page };
    if (left === 0) return;
  }
}

/** Counts a range. */
export async function countWithin(
  reader: RangeReader,
  range: Range,
  options: Selecting & Timed,
): Promise<number> {
  const { connection, reads, written } = reader;
  const own = [...written].filter(([key]) => isIn(key, range));
  if (own.length > readKeyCountMax) {
    const { where, index, signal, endsAt, onCut } = options;
    const listing = { where, index, signal, endsAt, onCut, keysOnly: true };
    let count = 0;
    for await (const { entries } of listWithin(reader, range, listing)) count += entries.length;
    return count;
  }
  const [before, after] = await Promise.all([
    matching(own.map(([key]) => () => reads.get(key)), options),
    matching(own.map(([, pending]) => pending), options),
  ]);
  const { count, versionstamp } = await countOf(connection, range, options);
  await reads.cover({}, checkOf(range, versionstamp));
  return count - before.length + after.length;
}

/** A list treats bounds in the wrong order as an empty range, while a check rejects them. */
function checkOf(range: Bounds, version: string): Check {
  const { prefix, start = "", end } = range;
  const isEmpty = end !== undefined && inOrder(end, start) < 0;
  return rangeCheckOf(isEmpty ? { prefix, start, end: start } : range, version);
}

async function matching(entries: readonly Pending[], { where = [] }: Selecting): Promise<Shown[]> {
  if (entries.length === 0) return [];
  const matches = filterOf(conditionsOf(where));
  return (await Promise.all(entries.map((entry) => entry())))
    .filter((entry): entry is Shown => entry !== undefined && matches(asDocument(entry)));
}

function asDocument(entry: Shown): Document {
  return { key: entry.key, value: queriedValueOf(entry) };
}
