/**
 * Queries on `/v1/kv`: lists with conditions, an order or some fields; their counts, groups and explanations.
 *
 * The shards do the work (`sharding/shard/query/`). Here are the parameters, the bounds and the answers. Pages and
 * streams are those of all lists: `range.ts` and `range_stream.ts`. `query_plans.ts` tells of plans.
 *
 * @module
 */
import {
  checkTestCount,
  type FieldCondition,
  fieldText,
  groupCountMax,
  indexFieldsText,
  isOfKey,
  type KeyRange,
  parseCondition,
  parseIndexFields,
  parseNewCondition,
  parseOrder,
  parseSelection,
  type Query,
  type QueryOptions,
  type QueryResult,
  QuerySyntaxError,
  requiredTests,
  restOf,
  type SnapshotHold,
  type StoredEntry,
} from "../../../node/mod.ts";
import { readsOf } from "../../../requests/access/cut.ts";
import { foreignCursor } from "../../../formats/cursor_checks.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import type { QueryText } from "../../../formats/cursor_token.ts";
import {
  flag,
  type Place,
  repeatedText,
  text,
  unreadable,
  type ValuesOf,
} from "../../../formats/fields.ts";
import { keyText } from "../../../formats/keys.ts";
import {
  conditionCountMax,
  orderedCountMax,
  orderedPageCountMin,
  pageEntryCountDefault,
  querySizeBytesMax,
  timeoutMsDefault,
} from "../../../formats/limits.ts";
import { versionstampText } from "../../../formats/times.ts";
import {
  advisedIndexOf,
  catalogOf,
  explanationOf,
  type explanationSchema,
  indexAdvice,
  narrowAdvice,
  type QueryRequest,
  rebuildNote,
} from "./query_plans.ts";
import { pieceEntryCountMax, type Pieces, pieceSizeBytesMax } from "./range_stream.ts";
import {
  answerTotals,
  type countSchema,
  type groupsSchema,
  parseTotals,
  tooManyDigits,
  totalsParameters,
  type totalsSchema,
  type TotalsText,
  unpairedTotals,
} from "./totals.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";
import { warnOfUnknownFields } from "./field_warnings.ts";
import { warnOfObjectFields } from "./object_fields.ts";
import { warnOfMistypedOperands } from "./operand_types.ts";
import { rankAt } from "./sort_position.ts";

/** Parameters of a query. */
export const queryParameters = {
  where: repeatedText("conditions such as country=AT or lat>=47", conditionCountMax),
  order: { ...text, rule: "up to 4 fields such as -lat,name" },
  after: { ...text, rule: 'the sort values and the key of an entry, such as [48.2,"city/Wien"]' },
  select: { ...text, rule: "fields such as name,address.city" },
  ...totalsParameters,
  index: { ...text, rule: "the fields of an index such as country,lat, or none" },
  explain: flag,
};

/** Entries that a piece of a stream examines at most: it has to be there within a deadline. */
const pieceExaminedCountMax = 65_536;
/** Each piece of an ordered stream reads the whole range again, so they are large. */
const orderedPieceSizeBytesMax = 4_194_304;
/** Entries in which `explain` looks for the type of a field. */
const sampleCount = 1_000;
/** Entries that `explain` checks for invalid JSON, unless the query itself has examined more. */
const validatedCountMin = 10_000;
/** Returns the text of the query that parameters state; undefined for a plain list. */
export function queryTextOf(given: ValuesOf<typeof queryParameters>): QueryText | undefined {
  const { where, order, select, index } = given;
  const isPlain = (where ?? order ?? select) === undefined && (index ?? "none") === "none";
  return isPlain ? undefined : { where: where ?? [], order, select, index };
}

/** Reads the name of an index; empty for none. @throws {RequestError} `invalid_request`. */
export function parseIndex(name: string | undefined): string | undefined {
  if (name === undefined) return undefined;
  return name === "none" ? "" : spelledFields(name, "index");
}

/** Runs a parser of the query language on a parameter or field. @throws {RequestError} `invalid_request`. */
export function parseAt<Part>(place: Place, parse: () => Part): Part {
  try {
    return parse();
  } catch (error) {
    throw error instanceof QuerySyntaxError ? unreadable(place, error.message) : error;
  }
}

/** Checks the quoting and the number of tests. @param where UTF-8, one character a byte. @throws {RequestError} */
export function checkOperands(place: Place, where: readonly string[]): void {
  parseAt(place, () => checkTestCount(where.map((one) => parseNewCondition(keyText(one) ?? ""))));
}

/** Returns the fields of an index in their one spelling. @throws {RequestError} `invalid_request`. */
export function spelledFields(fields: string, parameter: string): string {
  return indexFieldsText(parseAt({ parameter }, () => parseIndexFields(fields)));
}

/** Reads a query. @throws {RequestError} `invalid_request`. */
export function parseQuery(
  given: Partial<QueryText> & TotalsText,
): Query {
  const { where = [], order, select } = given;
  let sizeBytes = 0;
  const read = <Part>(parameter: string, bytes: string, parse: (text: string) => Part): Part => {
    sizeBytes += bytes.length;
    if (sizeBytes > querySizeBytesMax) {
      const message = `Cannot read ${parameter}: a query has at most ${querySizeBytesMax} bytes`;
      throw new RequestError("invalid_request", message, { parameter, limit: querySizeBytesMax });
    }
    const text = keyText(bytes);
    if (text === undefined) throw unreadable({ parameter }, "it is not UTF-8");
    return parseAt({ parameter }, () => parse(text));
  };
  const conditions = where.map((condition) => read("where", condition, parseCondition));
  // A cursor has conditions too.
  parseAt({ parameter: "where" }, () => checkTestCount(conditions));
  return {
    where: conditions,
    order: order === undefined ? [] : read("order", order, parseOrder),
    select: select === undefined ? undefined : read("select", select, parseSelected),
    ...parseTotals(given, read),
  };
}

/** Returns undefined for a selection that includes the whole value. */
function parseSelected(text: string): Query["select"] {
  const paths = parseSelection(text);
  return paths.some(({ length }) => length === 0) ? undefined : paths;
}

/** Reads a page. @throws {RequestError} `query_too_large`, `overloaded`. @throws {ShardError} */
export async function queryPage(
  exchange: Exchange,
  request: QueryRequest,
  { snapshot, isExplained }: Pick<QueryOptions, "snapshot" | "isExplained">,
): Promise<QueryResult> {
  const { limit = pageEntryCountDefault, before } = request;
  const after = request.after && await rankAt(exchange, request.after, { ...request, snapshot });
  if (after && before) await checkIsAfter(exchange, request, { key: before.key, after, snapshot });
  const start = before ? { afterKey: before.key } : { after };
  const page = { limit, isExplained, snapshot, ...start };
  const found = await runWhole(exchange, request, page);
  const countMax = Math.max(orderedCountMax, orderedPageCountMin * limit);
  const leftCount = countMax - (before?.count ?? 0);
  if (found.entries.length <= leftCount || isOrderGiven(found)) return found;
  if (leftCount <= 0) throw await tooManyOrdered(exchange, request, countMax);
  // A result tells only the position of its last entry.
  return await runWhole(exchange, request, { ...page, limit: leftCount });
}

/** Refuses a cursor whose last key does not follow the query's `after`. A cursor does not carry that parameter. */
async function checkIsAfter(
  exchange: Exchange,
  { query: { order } }: QueryRequest,
  { key, ...options }: Pick<QueryOptions, "after" | "snapshot"> & { readonly key: string },
): Promise<void> {
  const { entries } = await run(
    exchange,
    { start: key, end: `${key}\0` },
    {
      ...options,
      query: { where: [], order },
      index: "",
      limit: 1,
      keysOnly: true,
      examinedCountMax: Infinity,
    },
  );
  if (entries.length === 0) throw foreignCursor();
}

/** Answers with the number of matches, or with their groups or totals. */
export async function answerCounts(
  exchange: Exchange<TypeOf<typeof countSchema | typeof totalsSchema | typeof groupsSchema>>,
  request: QueryRequest,
): Promise<Response> {
  const found = await runCounts(exchange, request, {});
  const { matchedCount: count, version } = found;
  exchange.sawVersion(version, request.range);
  const { query } = request;
  if ((query.group ?? query.totals) !== undefined) {
    warnOfObjectFields(exchange, request, found);
    return await answerTotals(exchange, query, found);
  }
  return exchange.answerObject({ count, versionstamp: versionstampText(version) });
}

/** Runs the first page, the count or the groups, and answers with the figures of that. */
export async function answerExplanation(
  exchange: Exchange<TypeOf<typeof explanationSchema>>,
  request: QueryRequest,
  isCount: boolean,
): Promise<Response> {
  const found = await (isCount ? runCounts : queryPage)(exchange, request, { isExplained: true });
  const { matchedCount, version } = found;
  exchange.sawVersion(version, request.range);
  const { invalidCount: invalidJson = 0, examinedCount: validated } = await validate(
    exchange,
    request,
    found,
  );
  const isFieldInDoubt = matchedCount === 0 && invalidJson < validated;
  const advice = isFieldInDoubt ? await fieldAdvice(exchange, request, version) : undefined;
  const asked = isCount ? countOf(request) : request;
  return exchange.answerObject(
    await explanationOf(exchange, asked, { found, advice, invalidJson, validated }),
  );
}

/** Counts invalid JSON in a separate scan, because indexes and the prefilter skip such values. */
function validate(
  exchange: Exchange,
  { range, query }: QueryRequest,
  { version: at, examinedCount }: QueryResult,
): Promise<QueryResult> {
  const where = query.where.filter(isOfKey);
  const countMin = Math.min(validatedCountMin, exchange.context.config.queryEntryCountMax);
  return run(exchange, range, {
    query: { where, order: [], isValidation: true },
    at,
    index: "",
    limit: 0,
    isSample: true,
    // A query stops at the first entry beyond its bound.
    examinedCountMax: Math.max(countMin, examinedCount) - 1,
  });
}

/** Names a field that the first entries lack, or in which they have text while the condition has another type. */
async function fieldAdvice(
  exchange: Exchange,
  { range, query }: QueryRequest,
  at: number,
): Promise<string | undefined> {
  for (const { field, operands, isNegated } of requiredTests(query.where)) {
    if (isNegated || typeof field === "number") continue;
    const tryFirst = (test: Pick<FieldCondition, "operator" | "operands">) =>
      run(exchange, range, {
        ...{ query: { where: [{ field, isNegated, ...test }], order: [] }, at, index: "" },
        ...{ limit: 0, isSample: true, examinedCountMax: sampleCount },
      });
    const { matchedCount, examinedCount } = await tryFirst({ operator: "there", operands: [] });
    if (matchedCount === 0 && examinedCount > 0) {
      return `The first entries have no field ${fieldText(field)}: check its name, and that the ` +
        "values have the type application/json";
    }
    const operand = operands.find((one) => typeof one !== "string");
    if (operand === undefined) continue;
    if ((await tryFirst({ operator: "^=", operands: [""] })).matchedCount === 0) continue;
    return `The field ${
      fieldText(field)
    } contains strings, which only match strings: write "${operand}" ` +
      "in quotes";
  }
  return undefined;
}

/** The results of a query at one version, piece by piece. */
export class QueryPieces implements Pieces {
  readonly #exchange: Exchange;
  readonly #request: QueryRequest;
  readonly #snapshot: SnapshotHold;
  readonly #memory: ReturnType<Exchange["resources"]["queryMemory"]>;
  #leftCount: number;
  /** The last key that was returned or, in the order of keys, examined. */
  #last: string | undefined;
  /** In the order of keys: the bound of a piece, and its index. They change if a piece gets nowhere. */
  #examinedCountMax = pieceExaminedCountMax;
  #index: string | undefined;
  #first: readonly StoredEntry[] | undefined;
  #hasBegun = false;
  isOver = false;

  constructor(exchange: Exchange, request: QueryRequest, snapshot: SnapshotHold) {
    this.#exchange = exchange;
    this.#request = request;
    this.#snapshot = snapshot;
    this.#memory = exchange.resources.queryMemory();
    this.#leftCount = request.limit ?? Infinity;
    this.#index = request.index;
  }

  /** Reads the first piece before the response begins, because it may exceed the bounds of an order or cause a warning. */
  async begin(): Promise<void> {
    const { resources, deadlineMs } = this.#exchange;
    const isOrdered = this.#request.query.order.length > 0;
    // Without an order, the first piece is like the others: it has their time, and does not wait for memory.
    if (!isOrdered) this.#memory.startStream();
    const endMs = isOrdered ? deadlineMs : undefined;
    this.#first = await resources.memory.retrying(() => this.next(endMs));
    this.#memory.startStream();
  }

  async next(endMs?: number): Promise<readonly StoredEntry[]> {
    const first = this.#first;
    this.#first = undefined;
    if (first !== undefined) return first;
    const { context: { clock, config }, deadlineMs, startedAtMs } = this.#exchange;
    const { query, range, isReverse, isKeysOnly } = this.#request;
    const isOrdered = query.order.length > 0;
    const last = this.#last;
    const isFirst = !this.#hasBegun;
    const reads = readsOf(this.#exchange);
    const position = isFirst ? this.#request.after : undefined;
    const after = position && await rankAt(this.#exchange, position, this.#request);
    const found = await reads.query(isOrdered ? range : restOf(range, { last, isReverse }), {
      ...{ query, reverse: isReverse, keysOnly: isKeysOnly, snapshot: this.#snapshot },
      deadlineMs: endMs ??
        clock.monotonicMs() + Math.max(deadlineMs - startedAtMs, timeoutMsDefault),
      limit: Math.min(this.#leftCount, isOrdered ? orderedCountMax : pieceEntryCountMax),
      sizeBytesMax: isOrdered ? orderedPieceSizeBytesMax : pieceSizeBytesMax,
      examinedCountMax: isOrdered ? config.queryEntryCountMax : this.#examinedCountMax,
      index: this.#index,
      after,
      afterKey: isOrdered ? last : undefined,
      onStep: this.#memory.need,
    });
    const { entries, hasMore, reached, matchedCount } = found;
    if (isOrdered) await checkWhole(this.#exchange, this.#request, found);
    const isTooMany = Math.min(matchedCount, this.#leftCount) > orderedCountMax;
    if (isOrdered && isTooMany && !isOrderGiven(found)) {
      throw await tooManyOrdered(this.#exchange, this.#request, orderedCountMax);
    }
    if (hasMore && entries.length === 0 && reached === undefined) {
      // An index without the order of keys has to be read to its end. If that is too far, a scan goes on.
      if (this.#examinedCountMax >= config.queryEntryCountMax) this.#index = "";
      else this.#examinedCountMax = config.queryEntryCountMax;
    }
    // The piece is in memory until the client has read it.
    this.#memory.need(entries.reduce((sum, { key, bytes }) => sum + key.length + bytes.length, 0));
    if (isFirst) {
      warnOfUnknownFields(this.#exchange, this.#request, found);
      warnOfMistypedOperands(this.#exchange, this.#request, found);
    }
    this.#hasBegun = true;
    this.#leftCount -= entries.length;
    this.#last = reached ?? entries.at(-1)?.key ?? last;
    this.isOver = !hasMore || this.#leftCount === 0;
    return entries;
  }

  end(): void {
    this.#memory.end();
  }
}

function runCounts(
  exchange: Exchange,
  request: QueryRequest,
  { isExplained }: Pick<QueryOptions, "isExplained">,
): Promise<QueryResult> {
  return runWhole(exchange, countOf(request), { limit: 0, isExplained });
}

function countOf(request: QueryRequest): QueryRequest {
  const { where, group, totals } = request.query;
  return { ...request, query: { where, group, totals, order: [] } };
}

function isOrderGiven({ plans }: QueryResult): boolean {
  return plans.every(({ isOrderGiven }) => isOrderGiven);
}

/** Runs a query that may not stop before its end. */
async function runWhole(
  exchange: Exchange,
  request: QueryRequest,
  part: Pick<QueryOptions, "limit" | "after" | "afterKey" | "snapshot" | "isExplained">,
): Promise<QueryResult> {
  const { range, query, index, isReverse, isKeysOnly, at, freshness } = request;
  const isBounded = query.where.length > 0 || query.order.length > 0 || query.group !== undefined ||
    query.totals !== undefined ||
    !!index;
  const found = await run(exchange, range, {
    limit: part.limit,
    after: part.after,
    afterKey: part.afterKey,
    snapshot: part.snapshot,
    isExplained: part.isExplained,
    query,
    index,
    reverse: isReverse,
    keysOnly: isKeysOnly,
    at,
    freshness,
    examinedCountMax: isBounded ? exchange.context.config.queryEntryCountMax : Infinity,
  });
  if (found.stoppedBy !== undefined) await checkWhole(exchange, request, found);
  if (exchange.cursor !== undefined) return found;
  warnOfUnknownFields(exchange, request, found);
  // An explanation names the mismatch in its advice.
  if (part.isExplained !== true) warnOfMistypedOperands(exchange, request, found);
  return found;
}

async function run(
  exchange: Exchange,
  range: KeyRange,
  options: Omit<QueryOptions, "deadlineMs" | "sizeBytesMax">,
): Promise<QueryResult> {
  const { deadlineMs } = exchange;
  const memory = exchange.resources.queryMemory();
  try {
    const bounded = {
      ...options,
      deadlineMs,
      sizeBytesMax: exchange.resources.pageSizeBytesMax,
      onStep: memory.need,
    };
    const found = await exchange.resources.memory.retrying(() =>
      readsOf(exchange).query(range, bounded)
    );
    exchange.resources.memory.needForResponse(
      found.entries.reduce((sum, { bytes }) => sum + bytes.length, 0),
    );
    return found;
  } finally {
    memory.end();
  }
}

async function checkWhole(
  exchange: Exchange,
  request: QueryRequest,
  { stoppedBy, examinedCount, totals }: QueryResult,
): Promise<void> {
  if (totals?.failure?.limit === "digits" && request.query.totals !== undefined) {
    throw tooManyDigits(request.query.totals, totals.failure);
  }
  if (totals?.failure?.limit === "unpaired") throw unpairedTotals(totals.failure.key);
  if (stoppedBy === "examined") {
    const limit = exchange.context.config.queryEntryCountMax;
    const catalog = await catalogOf(exchange);
    throw tooLarge(`it examines more than ${limit} entries${rebuildNote(request, catalog)}`, {
      examined: examinedCount,
      limit,
      ...advisedIndexOf(request, catalog),
      advice: indexAdvice(request, catalog) ??
        `${narrowAdvice}, or stream the results without order=`,
    });
  }
  if (stoppedBy === "groups") {
    throw tooLarge(
      `it has more than ${groupCountMax} groups, or 16 MiB of their values and totals`,
      {
        parameter: "group",
        examined: examinedCount,
        limit: groupCountMax,
        advice: `${narrowAdvice}, or add a condition`,
      },
    );
  }
}

async function tooManyOrdered(
  exchange: Exchange,
  request: QueryRequest,
  limit: number,
): Promise<RequestError> {
  const catalog = await catalogOf(exchange);
  const reason = `sorting without an index returns at most ${limit} results`;
  return tooLarge(reason + rebuildNote(request, catalog), {
    parameter: "order",
    limit,
    ...advisedIndexOf(request, catalog),
    advice: indexAdvice(request, catalog) ??
      "Set a limit, or start a new list with the after of the last page",
  });
}

function tooLarge(
  reason: string,
  facts: { readonly advice: string; readonly [fact: string]: unknown },
): RequestError {
  return new RequestError("query_too_large", `Cannot run the query: ${reason}`, facts);
}
