/**
 * `/v1/kv`: lists of a range, in pages that all see one version or as a stream; counts; and the delete
 * of a whole range. Lists with a query have more in `query.ts`.
 *
 * Most lists are one page. A version is held only once there is a second one.
 *
 * @module
 */
import { escapedBytes, mapInSteps, seedFromHost, type Steps } from "../../../../storage/env/mod.ts";
import {
  type Command,
  type KeyRange,
  type QueryResult,
  restOf,
  type ScanResult,
  ShardError,
  type SnapshotHold,
  type StoredEntry,
} from "../../../node/mod.ts";
import { cutPast, cutRange, readsOf } from "../../../requests/access/cut.ts";
import {
  hiddenAt,
  hiddenVersionError,
  unrestrictedFrom,
} from "../../../requests/access/history_bounds.ts";
import { forbidden } from "../../../requests/access/rights.ts";
import type { WorkerContext } from "../../../requests/context/context.ts";
import { RequestError } from "../../../formats/errors.ts";
import { CursorActivity } from "../../../requests/exchange/cursor_activity.ts";
import { shapeTextOf } from "../../../requests/pipeline/request_shape.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  answerInSlices,
  jsonAnswer,
  packedAnswer,
} from "../../../requests/exchange/large_messages.ts";
import { clientCheck } from "../../../requests/exchange/client_check.ts";
import {
  jsonOrMsgpack,
  keyWriteProblems,
  readProblems,
  workerRoute,
} from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import type { Timeouts } from "../../../requests/exchange/timeouts.ts";
import {
  type CursorToken,
  decodeCursor,
  encodeCursor,
  originOf,
  type QueryText,
} from "../../../formats/cursor_token.ts";
import { foreignCursor } from "../../../formats/cursor_checks.ts";
import { entryObject } from "../../../formats/entries.ts";
import {
  flag,
  integerText,
  moment,
  text,
  unreadable,
  type ValuesOf,
} from "../../../formats/fields.ts";
import { keyDetails, prefixDetails } from "../../../formats/keys.ts";
import {
  pageEntryCountDefault,
  pageEntryCountMax,
  rangeDeleteKeyCountMax,
} from "../../../formats/limits.ts";
import { pageChunks, pageJson } from "../../../formats/page_json.ts";
import {
  checkSelection,
  freshnessQuery,
  hasRange,
  orderedRange,
  rangeQuery,
  readRange,
  selectionQuery,
} from "../../../formats/parameters.ts";
import {
  described,
  entry,
  entryProperties,
  keyProperties,
  listSchema,
  nullable,
  objectSchema,
  prefixProperties,
  versionstamp,
} from "../../../formats/schemas.ts";
import { parseMoment, versionstampText } from "../../../formats/times.ts";
import type { TimeSource } from "../../../formats/wall_times.ts";
import { identityOf, runCommand } from "./commands.ts";
import { type CountedPage, countPage } from "./count_pages.ts";
import { readFolders } from "./folders.ts";
import { CursorLeases, type CursorLimits, type PagedList } from "./cursor_leases.ts";
import {
  answerCounts,
  answerExplanation,
  checkOperands,
  parseIndex,
  parseQuery,
  queryPage,
  queryParameters,
  QueryPieces,
  queryTextOf,
} from "./query.ts";
import { checkIndex, explanationSchema, type QueryRequest } from "./query_plans.ts";
import { type ListRequest, openStream } from "./range_stream.ts";
import {
  countSchema,
  groupsSchema,
  totalsParameterNames,
  totalsParameterOf,
  totalsSchema,
} from "./totals.ts";
import { warnOfUnportableJson } from "./portability_warnings.ts";
import type { Json, TypeOf } from "../../../formats/schema_types.ts";
import { scanPage } from "./page_scan.ts";
import { parsePosition, positionText } from "./sort_position.ts";
import { answerKeyProblem } from "./remedies.ts";

const listQuery = {
  ...rangeQuery,
  ...freshnessQuery,
  limit: integerText(1, pageEntryCountMax),
  cursor: text,
  renew: flag,
  reverse: flag,
  keys_only: flag,
  exact: flag,
  count_only: flag,
  paged: flag,
  delimiter: text,
  tuples: flag,
  colons: flag,
  at: {
    ...moment,
    parse(given: unknown, times?: TimeSource) {
      const version = moment.parse(given, times);
      return version === undefined
        ? undefined
        : { version, isFixed: parseMoment(String(given)) === version };
    },
  },
  ...queryParameters,
};

type ListQuery = ValuesOf<typeof listQuery>;

/** A list in pages, perhaps with a query. */
type PageRequest = ListRequest & Partial<QueryRequest> & {
  readonly text?: QueryText;
  /** Set if a page has the number of its keys in place of entries. */
  readonly isCount?: boolean;
};

/** Parameters of queries, and those that they do not go with. */
const clashes: readonly (readonly [keyof ListQuery, readonly (keyof ListQuery)[]])[] = [
  ["where", ["delimiter"]],
  ["order", ["delimiter", "reverse"]],
  ["after", ["count_only"]],
  ["select", ["delimiter", "keys_only"]],
  ["group", ["count_only"]],
  ...totalsParameterNames.map((name) =>
    [name, ["delimiter", "order", "select", "limit", "cursor", "reverse"]] as const
  ),
  ["index", ["delimiter"]],
  ["explain", ["delimiter", "cursor"]],
  ["paged", ["where", "order", "select", ...totalsParameterNames, "index", "explain", "limit"]],
];

/** Parameters with which a list may read far more than it returns. */
const unboundedPattern = /(?:^|&)(?:where|order|group|sum|avg|min|max|count_only)\b/;

const pageSchema = objectSchema("Page", {
  entries: listSchema(entry),
  cursor: described(nullable({ type: "string" }), "Cursor of the next page; null on the last page"),
  "after?": described(
    "string",
    "With order: the position of the last entry. Pass it as after= to continue at any later time",
  ),
  versionstamp,
});
const foldersSchema = objectSchema("Folders", {
  folders: listSchema(objectSchema("Folder", prefixProperties)),
  entries: listSchema(objectSchema("FolderEntry", { ...keyProperties, versionstamp })),
  next: described(
    "string|null",
    "Pass as start= for the next page; null on the last page",
  ),
  versionstamp,
});
/** Routes of ranges. */
export function rangeRoutes(
  context: WorkerContext,
  timeouts: Timeouts,
  cursors: CursorLimits,
) {
  const leases = new CursorLeases(context, timeouts, cursors);
  return [
    workerRoute({
      method: "GET",
      path: "/v1/kv",
      operation: "listKeys",
      traits: { ...traits.dataRead, servedBy: "replica", latencySeries: ["read"] },
      workload: (query) => unboundedPattern.test(query) ? "query" : "scan",
      tag: "Keys",
      summary: "List, query, count or stream a key range",
      parameters: {
        reverse: "List in descending key order",
        renew: "Has no effect. The Python client of 0.6.0 sends it with every cursor",
        keys_only: "Omit the values",
        count_only: "Return only the number of matching keys",
        paged: "With count_only, count part of the range and return a cursor for the rest",
        delimiter: "Group keys into folders at the first occurrence of this text after the prefix",
        tuples: "With delimiter, group Deno KV keys by their next part",
        colons: "With delimiter=/, also end folders at colons, except in URLs and timestamps",
        where:
          "Filter condition; repeat it to combine conditions with AND, and write OR as (a=1 or b=2). The field . is the whole value",
        order: "Sort fields; a leading - sorts in descending order, so -. ranks counters",
        after:
          "With order, start after this position: a page's after, or a JSON array of the sort values and the key",
        select: "Fields to return from each value",
        group: "Count the matches for each combination of values of up to 4 fields",
        sum: "Return the exact sum of the numbers in each of these fields",
        avg: "Return the mean of the numbers in each of these fields",
        min: "Return the least value of each of these fields",
        max: "Return the greatest value of each of these fields",
        index: "Force an index, or a range scan with none",
        explain: "Run the query and return its plan instead of its results",
      },
      responseHeaders: ["Ankylo-Cut"],
      access: "token",
      query: listQuery,
      forms: [...jsonOrMsgpack, "ndjson"],
      answer: {
        title: "List",
        anyOf: [
          pageSchema,
          foldersSchema,
          countSchema,
          totalsSchema,
          groupsSchema,
          explanationSchema,
        ],
      },
      line: objectSchema("EntryLine", {
        ...entryProperties,
        "warning?": described("string", "Set if strict JSON parsers reject the value"),
      }),
      problems: [
        ...readProblems,
        "key_too_large",
        "query_too_large",
        "cursor_expired",
        "version_vacuumed",
        "upgrading",
      ],
      answerProblem: answerKeyProblem,
      async handle(exchange, query) {
        const { cursor, count_only, explain } = query;
        const total = totalsParameterOf(query);
        const asked = readList(exchange, query);
        // The range of a later page is in its cursor.
        let request = cursor === undefined
          ? { ...asked, range: cutRange(exchange, asked.range) }
          : asked;
        if (cursor === undefined && request.at !== undefined) {
          request = { ...request, at: await cutPast(exchange, request.range, request.at) };
        }
        if (query.colons && query.delimiter !== "/") {
          throw unreadable({ parameter: "colons" }, "it requires delimiter=/");
        }
        if (query.delimiter !== undefined) return await answerFolders(exchange, query, request);
        if (query.tuples) throw unreadable({ parameter: "tuples" }, "it requires delimiter");
        // The later pages of a list outlast its index.
        if (request.index && hasQuery(request) && cursor === undefined) {
          await checkIndex(exchange, request);
        }
        if (hasQuery(request) && (explain || total !== undefined)) {
          if (exchange.form === "ndjson") {
            throw unreadable(
              { parameter: explain ? "explain" : String(total) },
              "it does not support streaming",
            );
          }
          if (!explain) return await answerCounts(exchange, request);
          return await answerExplanation(exchange, request, count_only || total !== undefined);
        }
        if ((count_only && !query.paged) || exchange.form === "ndjson") {
          if (cursor !== undefined) {
            throw unreadable(
              { parameter: "cursor" },
              "streams have no pages, and counts only with paged",
            );
          }
          if (!count_only) {
            const piecesAt = hasQuery(request)
              ? (hold: SnapshotHold) => new QueryPieces(exchange, request, hold)
              : undefined;
            return await openStream(exchange, timeouts, { ...request, piecesAt });
          }
          if (exchange.form === "ndjson") {
            throw unreadable({ parameter: "count_only" }, "counts cannot be streamed");
          }
          if (hasQuery(request)) return await answerCounts(exchange, request);
          return await answerCount(exchange, request);
        }
        const token = cursor === undefined ? undefined : readToken(
          query,
          request,
          decodeCursor(cursor, restoredAt(exchange), takenOverAt(exchange)),
        );
        const next = token === undefined ? request : nextPage(request, token);
        if (next.isCount && hasQuery(next)) throw foreignCursor();
        // A lease may end while its page waits for memory, so the page then starts over.
        return await exchange.resources.memory.retrying(() =>
          answerPage(exchange, leases, { request: next, token, range: asked.range })
        );
      },
    }),
    deleteRange,
  ];
}

const deleteRange = workerRoute({
  method: "DELETE",
  path: "/v1/kv",
  operation: "deleteRange",
  traits: { ...traits.dataWrite, latencySeries: ["write"] },
  workload: "rangeDelete",
  access: "token",
  tag: "Keys",
  summary: "Atomically delete a key range",
  parameters: { limit: "Delete only about this many keys, and report whether more remain" },
  query: { ...selectionQuery, limit: integerText(1, rangeDeleteKeyCountMax) },
  headers: ["Idempotency-Key"],
  answer: objectSchema("RangeDeleted", {
    deleted: described("integer", "Number of keys deleted"),
    "more?": described("boolean", "With a limit: true if the range has more keys"),
    versionstamp,
  }),
  problems: [...keyWriteProblems, "key_too_large"],
  answerProblem: answerKeyProblem,
  async handle(exchange, query) {
    checkSelection(query);
    // With a limit the range is read first, and the command has only a part of it.
    exchange.caller.rights.checkRange("write", readRange(query));
    const { version, deletedCount, hasMore } = await runDeletion(exchange, query);
    const more = query.limit === undefined
      ? undefined
      // A repeated request gets its first answer, and the keys that this one has seen are others.
      : hasMore || await hasKeys(exchange, readRange(query));
    return exchange.answerObject({
      deleted: deletedCount,
      ...(more === undefined ? {} : { more }),
      versionstamp: versionstampText(version),
    });
  },
});

/** Deletes a range. With a limit it takes fewer keys if their entries in indexes are too much for one step. */
async function runDeletion(
  exchange: Exchange,
  query: ValuesOf<typeof rangeQuery> & { readonly limit?: number },
  scope: readonly string[] = ["DELETE", "/v1/kv"],
): Promise<{ version: number; deletedCount: number; hasMore: boolean }> {
  const { command, hasMore } = await readDeletion(exchange, query);
  const request = identityOf(exchange, () => ({ scope, content: [exchange.query] }));
  try {
    return { ...await runCommand(exchange, command, { request }), hasMore };
  } catch (error) {
    const limit = error instanceof RequestError ? Number(error.details?.limit) : NaN;
    if (!(limit < (query.limit ?? 0))) throw error;
    // The refusal is remembered too. So a repeated request comes the same way.
    return await runDeletion(exchange, { ...query, limit }, [...scope, String(limit)]);
  }
}

/** Tells whether a range has keys; true if that cannot be known in time, so that the client asks again. */
async function hasKeys({ context, deadlineMs }: Exchange, range: KeyRange): Promise<boolean> {
  try {
    const found = await context.database.scan(range, { deadlineMs, limit: 1, keysOnly: true });
    return found.entries.length > 0;
  } catch (error) {
    if (error instanceof ShardError) return true;
    throw error;
  }
}

/** Returns the command for a range, or for so much of it as `limit` keys take up. */
async function readDeletion(
  { context, deadlineMs }: Exchange,
  query: ValuesOf<typeof rangeQuery> & { readonly limit?: number },
): Promise<{ readonly command: Command; readonly hasMore: boolean }> {
  const range = readRange(query);
  const { limit } = query;
  const whole = { kind: "delete_range", range, keyCountMax: rangeDeleteKeyCountMax } as const;
  if (limit === undefined) return { command: whole, hasMore: false };
  const page = await context.database.scan(range, { deadlineMs, limit, keysOnly: true });
  const last = page.entries.at(-1);
  // Keys that have come in between since then go too: there must be room for them.
  const keyCountMax = 2 * rangeDeleteKeyCountMax;
  if (!page.hasMore || last === undefined) {
    return { command: { ...whole, keyCountMax }, hasMore: false };
  }
  const part = { start: range.start, end: `${last.key}\0` };
  return { command: { ...whole, range: part, within: range, keyCountMax }, hasMore: true };
}

function readList(exchange: Exchange, query: ListQuery): PageRequest {
  const { reverse = false, keys_only = false, exact = false, limit, at } = query;
  const text = queryTextOf(query);
  const isQuery = text !== undefined || totalsParameterOf(query) !== undefined ||
    query.explain === true;
  if (isQuery || query.paged) refuseClashes(query);
  if (query.paged && !query.count_only) {
    throw unreadable({ parameter: "paged" }, "it requires count_only");
  }
  if (query.count_only && limit !== undefined) {
    throw unreadable(
      { parameter: "limit" },
      "a count has none; to count part of a range, use paged",
    );
  }
  const parsed = isQuery ? parseQuery(query) : undefined;
  if (query.where !== undefined) checkOperands({ parameter: "where" }, query.where);
  return {
    isCount: query.paged,
    text,
    query: parsed,
    after: query.after === undefined ? undefined : parsePosition(query.after, parsed?.order ?? []),
    index: parseIndex(query.index),
    range: readRange(query),
    isReverse: reverse,
    isKeysOnly: keys_only,
    isExact: exact,
    limit,
    at: at?.version,
    freshness: exchange.freshness(query),
  };
}

function refuseClashes(query: ListQuery): void {
  const isGiven = (name: keyof ListQuery) => query[name] !== undefined && query[name] !== false;
  for (const [parameter, others] of clashes) {
    const other = isGiven(parameter) ? others.find(isGiven) : undefined;
    if (other !== undefined) throw unreadable({ parameter }, `it cannot be combined with ${other}`);
  }
}

function hasQuery(request: PageRequest): request is PageRequest & QueryRequest {
  return request.query !== undefined;
}

/** Checks a cursor. It may come alone. If any part of a query comes with it, that must be its whole query. */
function readToken(
  query: ListQuery,
  { range, at }: ListRequest,
  decoded: CursorToken,
): CursorToken {
  const token = { ...decoded, range: orderedRange(decoded.range) };
  // A paging loop repeats its parameters, and `at=5m` is a later time on each page. After a step of the clocks,
  // each node translates a time by its own measurements.
  if (query.at?.isFixed === true && at !== token.version) {
    throw unreadable({ parameter: "at" }, "it differs from the cursor's version");
  }
  const { where = [], order, select, reverse = false, keys_only: isKeysOnly } = query;
  const isAlone = !hasRange(query) &&
    (query.where ?? order ?? select ?? query.reverse) === undefined;
  const isSame = isAlone
    ? (isKeysOnly ?? token.isKeysOnly) === token.isKeysOnly
    : range.start === token.range.start && range.end === token.range.end &&
      reverse === token.isReverse && (isKeysOnly ?? false) === token.isKeysOnly &&
      order === token.query?.order && select === token.query?.select &&
      JSON.stringify(where) === JSON.stringify(token.query?.where ?? []);
  if (!isSame) throw foreignCursor();
  return token;
}

async function answerFolders(
  exchange: Exchange<TypeOf<typeof foldersSchema>>,
  query: ListQuery,
  { range, limit = pageEntryCountDefault, at, freshness }: ListRequest,
): Promise<Response> {
  const { prefix = "", delimiter = "", cursor, reverse, count_only } = query;
  if (delimiter === "") throw unreadable({ parameter: "delimiter" }, "it is empty");
  if (cursor !== undefined || reverse || count_only || exchange.form === "ndjson") {
    const message = "it cannot be combined with cursor, reverse, count_only or streaming";
    throw unreadable({ parameter: "delimiter" }, message);
  }
  const { deadlineMs, context: { clock } } = exchange;
  const request = {
    range,
    prefix,
    delimiter,
    groupsTuples: query.tuples,
    splitsAtColons: query.colons,
    limit,
    at,
    freshness,
    deadlineMs,
    onStep: clientCheck(exchange),
  };
  const database = readsOf(exchange);
  const { folders, entries, next, version } = await readFolders({ clock, database }, request);
  exchange.sawVersion(version, range);
  return exchange.answerObject({
    folders: folders.map(prefixDetails),
    entries: entries.map(({ key, version }) => ({
      ...keyDetails(key),
      versionstamp: versionstampText(version),
    })),
    next: next === undefined ? null : escapedBytes(next),
    versionstamp: versionstampText(version),
  });
}

async function answerCount(
  exchange: Exchange<TypeOf<typeof countSchema>>,
  request: ListRequest,
): Promise<Response> {
  const { range, at, freshness } = request;
  const { deadlineMs } = exchange;
  const options = { deadlineMs, at, freshness, onStep: clientCheck(exchange) };
  const { count, version } = await readsOf(exchange).count(range, options);
  exchange.sawVersion(version, range);
  return exchange.answerObject({ count, versionstamp: versionstampText(version) });
}

/** Answers a page: the first one of a list, or the one that a token names. */
async function answerPage(
  exchange: Exchange<TypeOf<typeof pageSchema | typeof countSchema>>,
  leases: CursorLeases,
  asked: {
    readonly request: PageRequest;
    readonly token: CursorToken | undefined;
    /** That of the parameters, before it was cut. */
    readonly range: KeyRange;
  },
): Promise<Response> {
  const { owner, deadlineMs, caller: { id: callerId, tenant } } = exchange;
  const { request, token } = asked;
  const range = token === undefined ? request.range : cutCursor(exchange, token, request);
  exchange.cursor = token;
  const listAt = (version: number, leaseId = seedFromHost()): PagedList => (
    { owner, callerId, tenant, leaseId, version, range }
  );
  const read = (snapshot?: SnapshotHold) => scan(exchange, request, snapshot);
  const describe = ({ leaseId, version }: PagedList): CursorActivity =>
    new CursorActivity(exchange, { leaseId, version, shape: shapeTextOf(exchange) });
  let list: PagedList | undefined;
  if (token !== undefined) {
    checkTimeline(exchange, token);
    if (token.version < unrestrictedFrom(exchange)) {
      await cutOldCursor(exchange, token, request);
    }
    list = await leases.resume(listAt(token.version, token.leaseId), deadlineMs);
  }
  let page = await (list === undefined ? read() : leases.read(list, read, describe));
  if (page.hasMore && list === undefined) {
    list = listAt(page.version);
    if (!await leases.open(list, describe) && request.at === undefined) {
      // The version was vacuumed since the page was read: hold a new one, and read the page again.
      const { freshness } = request;
      const newer = listAt(await exchange.context.database.fresh({ deadlineMs, freshness }));
      if (await leases.open(newer, describe)) {
        list = newer;
        page = await leases.read(list, read, describe);
      }
    }
  }
  const last = page.entries.at(-1);
  if (list === undefined || last === undefined || !page.hasMore) {
    // The page is read again if its response has to wait for memory.
    const response = await answerEntries(exchange, request, { page, cursor: null });
    if (list !== undefined) leases.close(list);
    return response;
  }
  const cursor = encodeCursor({
    range: token?.range ?? asked.range,
    isReverse: request.isReverse,
    isKeysOnly: request.isKeysOnly,
    version: list.version,
    isOffTimeline: isOffTimeline(exchange, list.version),
    origin: originAt(exchange, list.version),
    leaseId: list.leaseId,
    lastKey: last.key,
    limit: request.limit,
    query: request.text &&
      { ...request.text, resultCount: (token?.query?.resultCount ?? 0) + page.entries.length },
  }, restoredAt(exchange));
  return answerEntries(exchange, request, { page, cursor });
}

/** Refuses a cursor at whose version this cluster may have other data than the one that issued it. */
function checkTimeline(exchange: Exchange, token: CursorToken): void {
  if (token.isOffTimeline && !isOffTimeline(exchange, token.version)) {
    const message = "Cannot use the cursor: a former primary has issued it; restart the listing";
    throw new RequestError("version_abandoned", message, { parameter: "cursor" });
  }
  const origin = originAt(exchange, token.version);
  if (origin !== undefined && token.origin !== undefined && token.origin !== origin) {
    const message = "Cannot use the cursor: another cluster has issued it; restart the listing";
    throw new RequestError("cursor_expired", message);
  }
}

/** Undefined if the version may be inherited from another cluster: on a standby, or before a restore or a promotion. */
function originAt({ context: { database } }: Exchange, version: number): number | undefined {
  const isInherited = version < (database.abandoned?.before ?? 0);
  const scope = isInherited ? undefined : database.retryScope;
  return scope && originOf(scope.id);
}

/** Tells whether this cluster is a former primary whose timeline has ended before a version. */
function isOffTimeline({ role }: Exchange, version: number): boolean {
  return role.name === "former-primary" && version > role.lastVersion;
}

/** Checks a later page like a new request, and returns the range of the list as it is cut. */
function cutCursor(
  exchange: Exchange,
  token: CursorToken,
  { range, before }: PageRequest,
): KeyRange {
  const { rights } = exchange.caller;
  // An order goes on behind the value of that key, and would tell it.
  const isOwn = before === undefined
    ? rights.covers("read", range) || rights.cut(range).length > 0
    : rights.has("read", before.key);
  if (!isOwn) throw forbidden("read", "the remaining keys of the cursor");
  return cutRange(exchange, token.range);
}

/** Checks a cursor from before the caller's token was issued. */
async function cutOldCursor(
  exchange: Exchange,
  { range, version }: CursorToken,
  { before }: PageRequest,
): Promise<void> {
  // Unlike `at`, the version of a cursor cannot be raised.
  const hidden = await hiddenAt(exchange, range, version);
  if (hidden.some(({ prefix }) => (before?.key ?? "").startsWith(prefix))) {
    throw hiddenVersionError(hidden);
  }
  await cutPast(exchange, range, version);
}

/** Returns the first version of the cluster if it was restored, else 0. */
function restoredAt(exchange: Exchange): number {
  return takenOverAt(exchange) === undefined ? exchange.context.database.abandoned?.before ?? 0 : 0;
}

/** Returns the position of the last promotion, if that has abandoned no version. */
function takenOverAt({ context: { database: { abandoned } } }: Exchange): number | undefined {
  return abandoned && abandoned.before === abandoned.after + 1 ? abandoned.after : undefined;
}

function nextPage(
  { isExact, isCount, limit, index, after }: PageRequest,
  token: CursorToken,
): PageRequest {
  const { range, isReverse, isKeysOnly, lastKey, query: text } = token;
  const isOrdered = text?.order !== undefined;
  return {
    range: isOrdered ? range : orderedRange(restOf(range, { last: lastKey, isReverse })),
    text,
    query: text && parseQuery(text),
    index: index ?? parseIndex(text?.index),
    after,
    before: isOrdered ? { key: lastKey, count: text.resultCount } : undefined,
    isReverse,
    isKeysOnly,
    isExact,
    isCount,
    limit: limit ?? token.limit,
    at: undefined,
    freshness: undefined,
  };
}

async function scan(
  exchange: Exchange,
  request: PageRequest,
  snapshot: SnapshotHold | undefined,
): Promise<ScanResult | CountedPage> {
  const { range, limit = pageEntryCountDefault, isReverse, isKeysOnly, at, freshness } = request;
  const { deadlineMs } = exchange;
  const page = hasQuery(request)
    ? await queryPage(exchange, request, { snapshot })
    : request.isCount
    ? await countPage(exchange, request, snapshot)
    : await scanPage(exchange, range, {
      deadlineMs,
      limit,
      reverse: isReverse,
      keysOnly: isKeysOnly,
      snapshot,
      at,
      onStep: clientCheck(exchange),
      freshness,
    });
  exchange.sawVersion(page.version, range);
  return page;
}

function answerEntries(
  exchange: Exchange<TypeOf<typeof pageSchema | typeof countSchema>>,
  shape: PageRequest,
  { page, cursor }: { readonly page: ScanResult | CountedPage; readonly cursor: string | null },
): Response | Promise<Response> {
  if ("count" in page) {
    return exchange.answerObject({
      count: page.count,
      cursor,
      versionstamp: versionstampText(page.version),
    });
  }
  return answerInSlices(exchange, {
    items: page.entries,
    sizeOf: ({ key, bytes }) => key.length + bytes.length,
    build: (isLarge) => buildPage(exchange, shape, { page, cursor, isLarge }),
  });
}

function* buildPage(
  exchange: Exchange<TypeOf<typeof pageSchema>>,
  shape: PageRequest,
  { page, cursor, isLarge }: {
    readonly page: ScanResult & Pick<QueryResult, "lastRank">;
    readonly cursor: string | null;
    readonly isLarge: boolean;
  },
): Steps<Response> {
  const { entries, version } = page;
  const versionstamp = versionstampText(version);
  const after = page.lastRank && positionText(shape.query?.order ?? [], page.lastRank);
  const tail = after === undefined ? { cursor, versionstamp } : { cursor, after, versionstamp };
  if (exchange.form === "msgpack") {
    const objects = yield* mapInSteps(
      entries,
      (entry) => entryObject(entry.key, entry, shape),
      (_, { bytes }) => bytes.length,
    );
    return yield* packedAnswer(exchange, { entries: objects, ...tail }, isLarge);
  }
  const check = (entry: StoredEntry): void => warnOfUnportableJson(exchange, entry, shape);
  const rest = JSON.stringify(tail).slice(1, -1);
  if (!isLarge) {
    return exchange.answerJson(
      pageJson(entries, shape, rest, check) as Json<TypeOf<typeof pageSchema>>,
    );
  }
  const texts = pageChunks(entries, shape, check);
  return yield* jsonAnswer(
    exchange,
    { entries: [], ...tail },
    { list: "entries", texts },
  );
}
