/**
 * Reads of ranges, cut to what a token may read.
 *
 * A route calls `cutRange` once, which refuses or marks the answer. It reads through `readsOf`, which cuts each range
 * again: so neither a cursor nor the leap over a folder can lead outside. Several parts of a range are read as one
 * query, and so at one version.
 *
 * @module
 */
import { type KeyRange, prefixRange, type QueryOptions, rangeReads } from "../../node/mod.ts";
import type { RequestError } from "../../formats/errors.ts";
import { keyShown, prefixDetails } from "../../formats/keys.ts";
import { pageSizeBytesMax } from "../../formats/limits.ts";
import { meteredReads, type RangeReads } from "./metered_reads.ts";
import { forbidden, type Span } from "./rights.ts";
import type { RequestView } from "./request_view.ts";

/**
 * Returns a range from its first to its last key that may be read. If that is not all, the answer says so.
 *
 * @throws {RequestError} `forbidden` if none may be read.
 */
export function cutRange(exchange: RequestView, range: KeyRange): KeyRange {
  const { rights } = exchange.caller;
  if (rights.isAll || rights.covers("read", range)) return range;
  const parts = rights.cut(range);
  if (parts.length === 0) throw nothingLeft(range);
  exchange.response.isCut = true;
  return hullOf(parts);
}

/** Returns the reads of a caller. They know no key that it may not read. */
export function readsOf(exchange: RequestView): RangeReads {
  const { rights } = exchange.caller;
  const database = meteredReads(exchange);
  if (rights.isAll || rights.covers("read", {})) return database;
  const within = rights.cut({});
  const query = (range: KeyRange, options: QueryOptions) => {
    const parts = rights.cut(range);
    return database.query(parts.length === 0 ? range : hullOf(parts), { ...options, within });
  };
  const walk = (range: KeyRange, options: Pick<QueryOptions, "limit" | "deadlineMs">) =>
    query(range, { ...plainWalk, ...options });
  return {
    query,
    async scan(range, options) {
      const parts = rights.cut(range);
      if (parts.length === 1) return await database.scan(parts[0], options);
      if (options.withOwners === true && options.snapshot !== undefined) {
        // A query does not return owners. The last page may be empty.
        for (const part of options.reverse === true ? parts.toReversed() : parts) {
          const page = await database.scan(part, options);
          if (page.entries.length > 0) return { ...page, hasMore: true };
        }
      }
      // Most pieces of a long list lie in one part, and a query would read from all.
      const next = options.snapshot && parts.at(options.reverse === true ? -1 : 0);
      const page = next && await database.scan(next, options);
      return page?.hasMore === true ? page : await walk(range, options);
    },
    async count(range, options) {
      const parts = rights.cut(range);
      if (parts.length === 1) return await database.count(parts[0], options);
      const { matchedCount: count, version } = await walk(range, { ...options, limit: 0 });
      return { count, version };
    },
    async read(name, request, options) {
      const { split, merge, ended } = rangeReads[name];
      const parts = rights.cut(request.range);
      const at = options.at ?? await exchange.context.database.fresh(options);
      const whole = { ...request, at };
      const part = split?.(whole, parts.length) ?? whole;
      const read = (range: KeyRange) => database.read(name, { ...part, range }, { ...options, at });
      if (ended === undefined) return merge(await Promise.all(parts.map(read)), whole);
      // Each part would return at least one value, so they are read in order until the page is full.
      let page = merge([], whole);
      for (const range of parts) {
        const full = ended(page, whole);
        if (full !== undefined) return full;
        page = merge([page, await read(range)], whole);
      }
      return page;
    },
    watch: (request) => database.watch({ ...request, within }),
  };
}

const plainWalk = {
  query: { where: [], order: [] },
  index: "",
  sizeBytesMax: pageSizeBytesMax,
  examinedCountMax: Infinity,
};

function hullOf(parts: readonly Span[]): Span {
  return { start: parts[0].start, end: parts[parts.length - 1].end };
}

function nothingLeft({ start = "", end }: KeyRange): RequestError {
  return prefixRange(start).end === end
    ? forbidden("read", `keys with the prefix ${keyShown(start)}`, prefixDetails(start))
    : forbidden("read", "keys of the range");
}
