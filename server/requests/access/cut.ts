/**
 * Reads of ranges, cut to what a token may read.
 *
 * A route calls `cutRange` once, which refuses or marks the answer. It reads through `readsOf`, which cuts each range
 * again: so neither a cursor nor the leap over a folder can lead outside. Several parts of a range are read as one
 * query, and so at one version. At an old version, the keys that `history_bounds.ts` hides are cut out too.
 *
 * @module
 */
import {
  type Drop,
  type KeyRange,
  prefixRange,
  type QueryOptions,
  type RangeReadOptions,
  rangeReads,
  type RangeRequest,
  type RangeResult,
} from "../../node/mod.ts";
import type { RequestError } from "../../formats/errors.ts";
import { keyShown, prefixDetails } from "../../formats/keys.ts";
import { pageSizeBytesMax } from "../../formats/limits.ts";
import {
  hiddenAt,
  hiddenVersionError,
  keyBoundsOf,
  openVisibleWatch,
  raisedVersion,
  unrestrictedFrom,
} from "./history_bounds.ts";
import { meteredReads, type RangeReads } from "./metered_reads.ts";
import { forbidden, Rights, type Span } from "./rights.ts";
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

/**
 * Returns the version at which to list a range, for a request that names `version`. If some keys are hidden there, the
 * answer says so.
 *
 * @throws {ShardError} `version_vacuumed` if all are.
 */
export async function cutPast(
  exchange: RequestView,
  range: KeyRange,
  version: number,
): Promise<number> {
  const at = raisedVersion(exchange.caller, version);
  const hidden = await hiddenAt(exchange, range, at);
  if (hidden.length === 0) return at;
  if (rightsWithout(exchange, hidden).cut(range).length === 0) throw hiddenVersionError(hidden);
  exchange.response.isCut = true;
  return at;
}

/**
 * Returns the reads of a caller. They know no key that it may not read, and no version that is hidden from it. A read
 * of the writes since a version must take that version from `permittedVersion`.
 */
export function readsOf(exchange: RequestView): RangeReads {
  const { caller } = exchange;
  const database = meteredReads(exchange);
  const present = readsWithin(exchange, database, caller.rights);
  const from = unrestrictedFrom(exchange);
  if (from === 0) return present;
  const atVersion = <Found>(
    range: KeyRange,
    { snapshot, at }: Pick<QueryOptions, "snapshot" | "at">,
    read: (reads: RangeReads) => Promise<Found>,
  ): Promise<Found> => {
    const version = snapshot?.version ?? at ?? from;
    return version >= from ? read(present) : hiddenAt(exchange, range, version)
      .then((hidden) => read(readsWithin(exchange, database, rightsWithout(exchange, hidden))));
  };
  return {
    query: (range, options) => atVersion(range, options, (reads) => reads.query(range, options)),
    scan: (range, options) => atVersion(range, options, (reads) => reads.scan(range, options)),
    count: (range, options) => atVersion(range, options, (reads) => reads.count(range, options)),
    read: (name, request, options) =>
      atVersion(request.range, options, (reads) => reads.read(name, request, options)),
    watch: (request) => openVisibleWatch(exchange, { ...request, within: caller.rights.cut({}) }),
  };
}

/** Reads a page of conflicts, without the writes that had lost when their key's history became hidden. */
export async function readConflicts(
  exchange: RequestView,
  request: RangeRequest<"conflicts">,
  options: RangeReadOptions,
): Promise<RangeResult<"conflicts">> {
  const reads = readsOf(exchange);
  const bounds = await keyBoundsOf(exchange, request.range);
  if (bounds === undefined) return await reads.read("conflicts", request, options);
  for (let { after } = request;;) {
    const page = await reads.read("conflicts", { ...request, after, withDetails: true }, options);
    const conflicts = page.conflicts.filter(({ key, lostAt = 0 }) => lostAt > bounds(key));
    if (conflicts.length > 0 || !page.hasMore) return { ...page, conflicts };
    const { key, name } = page.conflicts[page.conflicts.length - 1];
    after = { key, name };
  }
}

function rightsWithout({ caller }: RequestView, hidden: readonly Drop[]): Rights {
  return new Rights(caller.rights.granted, hidden.map(({ prefix }) => prefix));
}

function readsWithin(exchange: RequestView, database: RangeReads, rights: Rights): RangeReads {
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
