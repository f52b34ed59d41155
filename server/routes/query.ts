/**
 * Queries on `/v1/kv`: lists with conditions, an order or some fields; their counts, groups and explanations.
 *
 * The shards do the work (`sharding/shard/query/`). Here are the parameters, the bounds and the answers. Pages and
 * streams are those of all lists: `range.ts` and `range_stream.ts`.
 *
 * @module
 */
import {
  groupCountMax,
  type KeyRange,
  parseCondition,
  parseField,
  parseOrder,
  parseSelection,
  type Query,
  type QueryOptions,
  type QueryResult,
  QuerySyntaxError,
  restOf,
  type SnapshotHold,
  type StoredEntry,
} from "../../sharding/mod.ts";
import { latin1Bytes } from "../../storage/env/mod.ts";
import { RequestError } from "../errors.ts";
import type { Exchange } from "../middleware/exchange.ts";
import type { QueryText } from "../wire/cursor_token.ts";
import { flag, repeatedText, text, textField, unreadable, type ValuesOf } from "../wire/fields.ts";
import { keyText } from "../wire/keys.ts";
import {
  conditionCountMax,
  orderedCountMax,
  pageEntryCountDefault,
  pageSizeBytesMax,
  querySizeBytesMax,
  timeoutMsDefault,
} from "../wire/limits.ts";
import { described, listSchema, objectSchema, versionstamp } from "../wire/schemas.ts";
import { versionstampText } from "../wire/times.ts";
import {
  type ListRequest,
  pieceEntryCountMax,
  type Pieces,
  pieceSizeBytesMax,
} from "./range_stream.ts";

/** Parameters of a query. */
export const queryParameters = {
  where: repeatedText("conditions such as country=AT or lat>=47", conditionCountMax),
  order: { ...text, rule: "up to 4 fields such as -lat,name" },
  select: { ...text, rule: "fields such as name,address.city" },
  group: { ...text, rule: "a field such as country" },
  index: textField("none: there is no index", (given) => given === "none" ? given : undefined, {
    enum: ["none"],
  }),
  explain: flag,
};

/** Answer with groups. */
export const groupsSchema = objectSchema("Groups", {
  groups: listSchema(objectSchema("Group", {
    "value?": {
      type: ["string", "number", "boolean", "null"],
      description: "Null for the entries without a value in the field",
    },
    "valueBase64?": described("string", "A segment of keys that is not UTF-8"),
    count: "integer",
  })),
  versionstamp,
});

/** Answer to `explain`. */
export const explanationSchema = objectSchema("Explanation", {
  plan: { type: "string", enum: ["scan", "scan and sort"] },
  examined: described("integer", "Entries that were read"),
  matched: described("integer", "Those of them that met the conditions"),
  advice: "string|null",
  versionstamp,
});

/** A list with a query. */
export interface QueryRequest extends ListRequest {
  readonly query: Query;
  /** With an order: the last key of the page before, and the number of results up to it. */
  readonly before?: { readonly key: string; readonly count: number };
}

/** Entries that a piece of a stream examines at most: it has to be there within a deadline. */
const pieceExaminedCountMax = 65_536;
/** Each piece of an ordered stream reads the whole range again, so they are large. */
const orderedPieceSizeBytesMax = 4_194_304;
/** Entries in which `explain` looks for the type of a field. */
const sampleCount = 1_000;
const narrowAdvice = "Narrow the range with prefix, start or end";

/** Returns the text of the query that parameters state; undefined for a plain list. */
export function queryTextOf(given: ValuesOf<typeof queryParameters>): QueryText | undefined {
  const { where, order, select } = given;
  if (where === undefined && order === undefined && select === undefined) return undefined;
  return { where: where ?? [], order, select };
}

/** Reads a query. @throws {RequestError} `invalid_request`. */
export function parseQuery(
  { where = [], order, select, group }: Partial<QueryText> & { readonly group?: string },
): Query {
  let sizeBytes = 0;
  const read = <Part>(parameter: string, bytes: string, parse: (text: string) => Part): Part => {
    sizeBytes += bytes.length;
    if (sizeBytes > querySizeBytesMax) {
      const message = `Cannot read ${parameter}: a query has at most ${querySizeBytesMax} bytes`;
      throw new RequestError("invalid_request", message, { parameter, limit: querySizeBytesMax });
    }
    const text = keyText(bytes);
    if (text === undefined) throw unreadable({ parameter }, "it is not UTF-8");
    try {
      return parse(text);
    } catch (error) {
      throw error instanceof QuerySyntaxError ? unreadable({ parameter }, error.message) : error;
    }
  };
  return {
    where: where.map((condition) => read("where", condition, parseCondition)),
    order: order === undefined ? [] : read("order", order, parseOrder),
    select: select === undefined ? undefined : read("select", select, parseSelection),
    group: group === undefined ? undefined : read("group", group, parseField),
  };
}

/** Reads a page. @throws {RequestError} `query_too_large`, `overloaded`. @throws {ShardError} */
export function queryPage(
  exchange: Exchange,
  request: QueryRequest,
  snapshot?: SnapshotHold,
): Promise<QueryResult> {
  const { limit = pageEntryCountDefault, before } = request;
  const leftCount = orderedCountMax - (before?.count ?? 0);
  if (leftCount <= 0) throw tooManyOrdered();
  const page = { limit: Math.min(limit, leftCount), afterKey: before?.key, snapshot };
  return runWhole(exchange, request, page);
}

/** Answers with the number of matches, or with those of each group. */
export async function answerCounts(exchange: Exchange, request: QueryRequest): Promise<Response> {
  const { groups, matchedCount, version } = await runCounts(exchange, request);
  exchange.sawVersion(version, request.range);
  const versionstamp = versionstampText(version);
  if (request.query.group === undefined) {
    return exchange.answerObject({ count: matchedCount, versionstamp });
  }
  const shown = groups.map(({ value, count }) => {
    const shown = typeof value === "string" ? keyText(value) : value;
    if (shown !== undefined) return { value: shown, count };
    const bytes = latin1Bytes(String(value));
    return exchange.form === "msgpack"
      ? { value: bytes, count }
      : { valueBase64: bytes.toBase64(), count };
  });
  return exchange.answerObject({ groups: shown, versionstamp });
}

/** Runs the first page, the count or the groups, and answers with the figures of that. */
export async function answerExplanation(
  exchange: Exchange,
  request: QueryRequest,
  isCount: boolean,
): Promise<Response> {
  const { examinedCount, matchedCount, version } = await (isCount ? runCounts : queryPage)(
    exchange,
    request,
  );
  exchange.sawVersion(version, request.range);
  const isMistyped = matchedCount === 0 && examinedCount > 0;
  const isWasteful = examinedCount > sampleCount && examinedCount > 10 * matchedCount;
  return exchange.answerObject({
    plan: isCount || request.query.order.length === 0 ? "scan" : "scan and sort",
    examined: examinedCount,
    matched: matchedCount,
    advice: (isMistyped ? await typeAdvice(exchange, request, version) : undefined) ??
      (isWasteful ? `${narrowAdvice}: most entries were read in vain` : null),
    versionstamp: versionstampText(version),
  });
}

/** Names a field that is compared with a number, true or false, while the first entries have text there. */
async function typeAdvice(
  exchange: Exchange,
  { range, query }: QueryRequest,
  at: number,
): Promise<string | undefined> {
  for (const { field, operands, isNegated } of query.where) {
    const operand = operands.find((one) => typeof one !== "string");
    if (operand === undefined || isNegated || typeof field === "number") continue;
    const isText = { field, operator: "^=", operands: [""], isNegated } as const;
    const { matchedCount } = await run(exchange, range, {
      ...{ query: { where: [isText], order: [] }, at },
      ...{ limit: 0, examinedCountMax: sampleCount },
    });
    if (matchedCount === 0) continue;
    return `The field ${field.join(".")} has text, which only text can meet: write "${operand}" ` +
      "in quotes";
  }
  return undefined;
}

/** The results of a query at one version, piece by piece. */
export class QueryPieces implements Pieces {
  readonly #exchange: Exchange;
  readonly #request: QueryRequest;
  readonly #snapshot: SnapshotHold;
  readonly #memory: ReturnType<Exchange["queryMemory"]>;
  #leftCount: number;
  /** The last key that was returned or, in the order of keys, examined. */
  #last: string | undefined;
  #first: readonly StoredEntry[] | undefined;
  isOver = false;

  constructor(exchange: Exchange, request: QueryRequest, snapshot: SnapshotHold) {
    this.#exchange = exchange;
    this.#request = request;
    this.#snapshot = snapshot;
    this.#memory = exchange.queryMemory();
    this.#leftCount = request.limit ?? Infinity;
  }

  /** Reads the first piece of an order, so that its bounds are met before the answer begins. */
  async begin(): Promise<void> {
    if (this.#request.query.order.length > 0) {
      this.#first = await this.next(this.#exchange.deadlineMs);
    }
  }

  async next(endMs?: number): Promise<readonly StoredEntry[]> {
    const first = this.#first;
    this.#first = undefined;
    if (first !== undefined) return first;
    const { context: { clock, config, database }, deadlineMs, startedAtMs } = this.#exchange;
    const { query, range, isReverse, isKeysOnly } = this.#request;
    const isOrdered = query.order.length > 0;
    const last = this.#last;
    const found = await database.query(isOrdered ? range : restOf(range, { last, isReverse }), {
      ...{ query, reverse: isReverse, keysOnly: isKeysOnly, snapshot: this.#snapshot },
      deadlineMs: endMs ??
        clock.monotonicMs() + Math.max(deadlineMs - startedAtMs, timeoutMsDefault),
      limit: Math.min(this.#leftCount, isOrdered ? orderedCountMax : pieceEntryCountMax),
      sizeBytesMax: isOrdered ? orderedPieceSizeBytesMax : pieceSizeBytesMax,
      examinedCountMax: isOrdered ? config.queryEntryCountMax : pieceExaminedCountMax,
      afterKey: isOrdered ? last : undefined,
      onStep: this.#memory.need,
    });
    const { entries, hasMore, reached, matchedCount } = found;
    if (isOrdered) checkWhole(this.#exchange, found);
    if (isOrdered && Math.min(matchedCount, this.#leftCount) > orderedCountMax) {
      throw tooManyOrdered();
    }
    // The piece is in memory until the client has read it.
    this.#memory.need(entries.reduce((sum, { key, bytes }) => sum + key.length + bytes.length, 0));
    this.#leftCount -= entries.length;
    this.#last = reached ?? entries.at(-1)?.key;
    this.isOver = !hasMore || this.#leftCount === 0;
    return entries;
  }

  end(): void {
    this.#memory.end();
  }
}

function runCounts(exchange: Exchange, request: QueryRequest): Promise<QueryResult> {
  const { where, group } = request.query;
  return runWhole(exchange, { ...request, query: { where, group, order: [] } }, { limit: 0 });
}

/** Runs a query that may not stop before its end. */
async function runWhole(
  exchange: Exchange,
  { range, query, isReverse, isKeysOnly, at, freshness }: QueryRequest,
  part: Pick<QueryOptions, "limit" | "afterKey" | "snapshot">,
): Promise<QueryResult> {
  const isBounded = query.where.length > 0 || query.order.length > 0 || query.group !== undefined;
  const found = await run(exchange, range, {
    ...{ ...part, query, reverse: isReverse, keysOnly: isKeysOnly, at, freshness },
    examinedCountMax: isBounded ? exchange.context.config.queryEntryCountMax : Infinity,
  });
  checkWhole(exchange, found);
  return found;
}

async function run(
  exchange: Exchange,
  range: KeyRange,
  options: Omit<QueryOptions, "deadlineMs" | "sizeBytesMax">,
): Promise<QueryResult> {
  const { context: { database }, deadlineMs } = exchange;
  const memory = exchange.queryMemory();
  try {
    const bounds = { deadlineMs, sizeBytesMax: pageSizeBytesMax, onStep: memory.need };
    return await database.query(range, { ...options, ...bounds });
  } finally {
    memory.end();
  }
}

function checkWhole({ context }: Exchange, { stoppedBy, examinedCount }: QueryResult): void {
  if (stoppedBy === "examined") {
    const limit = context.config.queryEntryCountMax;
    throw tooLarge(`it examines more than ${limit} entries`, {
      examined: examinedCount,
      limit,
      advice: `${narrowAdvice}, or ask for a stream without an order`,
    });
  }
  if (stoppedBy === "groups") {
    throw tooLarge(`it has more than ${groupCountMax} groups, or 16 MiB of their values`, {
      parameter: "group",
      examined: examinedCount,
      limit: groupCountMax,
      advice: `${narrowAdvice}, or add a condition`,
    });
  }
}

function tooManyOrdered(): RequestError {
  return tooLarge(`an order gives at most ${orderedCountMax} results`, {
    parameter: "order",
    limit: orderedCountMax,
    advice: "Give a limit, or go on with a condition on the first field of the order",
  });
}

function tooLarge(
  reason: string,
  facts: { readonly advice: string; readonly [fact: string]: unknown },
): RequestError {
  return new RequestError("query_too_large", `Cannot answer the query: ${reason}`, facts);
}
