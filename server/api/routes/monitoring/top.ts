/**
 * `/v1/top`: the tokens, request shapes and addresses that cause the most work, on all nodes.
 *
 * Without `admin` on all keys, a token sees only its own requests.
 *
 * @module
 */
import { ignore } from "../../../../storage/env/mod.ts";
import { Rights } from "../../../requests/access/rights.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { NodeQuestion } from "../../../requests/context/node_question.ts";
import { route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { type Right, ShardError } from "../../../node/mod.ts";
import { shapeText } from "../../../requests/pipeline/request_shape.ts";
import type { RequestServer } from "../../../requests/pipeline/request_server.ts";
import type { SlowRequest } from "../../../telemetry/request_log.ts";
import {
  mergedRows,
  minuteMs,
  other,
  type RowId,
  rowId,
  rowName,
  type Rows,
  type Totals,
  windowMsMax,
} from "../../../telemetry/request_statistics.ts";
import { duration, integerText, word } from "../../../formats/fields.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";
import { catalogOf, indexAdvice } from "../keys/query_plans.ts";
import { latestSlow, missingNodesSchema, slowRequestSchema } from "./requests.ts";

/** On the wire between nodes, as is the report. */
interface Question {
  readonly windowMs: number;
  /** Absent for all tokens. */
  readonly tokenId?: string;
  /** Advice names only the indexes that these cover. */
  readonly rights: readonly Right[];
}

interface Report {
  readonly rows: Rows;
  /** By token and address. Release 0.6.0 sends none. */
  readonly addresses?: Rows;
  readonly advice: readonly (readonly [RowId, string])[];
  readonly slow: readonly SlowRequest[];
}

/** The nodes of interest are the busy ones. */
const askMsMax = 3_000;
const catalogMsMax = 500;
const limitMax = 100;

const tokenProperties = {
  token: described("string|null", "Name of the token; null for requests without a valid one"),
  tokenId: "string|null",
} as const;

const totalsProperties = {
  cost: described("integer", "Estimated work, in units of one scanned entry"),
  share: described(
    "number",
    "Part of the cost of all requests that the caller may see, from 0 to 1",
  ),
  calls: described("integer", "Requests; each operation of a batch counts"),
  timeMs: described("number", "Total duration, without waiting for admission or for a change"),
  examined: described("integer", "Entries scanned, and keys read or written"),
  bytes: described("integer", "Size of request and response bodies, before compression"),
  refusals: described("integer", "Calls that ended with an error other than 404, 409 or 412"),
} as const;

export const topSchema = objectSchema("Top", {
  tokens: listSchema(objectSchema("TokenLoad", {
    ...tokenProperties,
    ...totalsProperties,
    "requestsPerSecond?": described(
      "integer|null",
      "Its rate limit; present for a valid API-issued token",
    ),
  })),
  addresses: listSchema(objectSchema("AddressLoad", {
    address: described("string|null", "IP address of the client; null if it is unknown"),
    tokens: described(
      listSchema({ type: ["string", "null"] }),
      "Names of its tokens, costliest first",
    ),
    ...totalsProperties,
  })),
  requests: listSchema(objectSchema("RequestLoad", {
    ...tokenProperties,
    ...totalsProperties,
    operation: described("string", "Operation ID, as in the metrics"),
    shape: described("string", "Pattern of the keys, and the query without its values"),
    advice: described("string|null", "The index that would help"),
  })),
  slow: described(listSchema(slowRequestSchema), "The latest of the last hour, latest first"),
  windowMs: "integer",
  isTruncated: described(
    "boolean",
    "True if tokens, addresses or requests has more rows than the limit",
  ),
  isOwnOnly: described("boolean", "True if only the requests of the caller's token are included"),
  missingNodes: missingNodesSchema,
});

/** The route of request statistics. */
export function topRoutes(server: RequestServer) {
  const { context } = server;
  const { clock } = context;
  const question = new NodeQuestion<Question, Report>(context, {
    kind: "top",
    async answer({ windowMs, tokenId, rights }) {
      await server.fronts?.gather();
      const { statistics, addresses } = server.recorder.usage;
      const rows = statistics.recent(clock.monotonicMs(), { windowMs, tokenId });
      return {
        rows: withoutQueries(rows),
        addresses: withoutQueries(addresses.recent(clock.monotonicMs(), { windowMs, tokenId })),
        advice: await adviceFor(rows, { context, rights: new Rights(rights) }),
        slow: server.requestLog.recent(clock.wallMicros() / 1_000).slow
          .filter(({ token }) => tokenId === undefined || token === tokenId),
      };
    },
  });
  return [route({
    method: "GET",
    path: "/v1/top",
    operation: "getTop",
    traits: traits.localRead,
    access: "token",
    tag: "Monitoring",
    summary: "Rank tokens, request shapes and addresses by the work that they cause, on all nodes",
    parameters: {
      limit: "Maximum length of each list; 10 by default",
      window: "Period to cover, extended to whole minutes; 5m by default",
      sort: "Total to rank by; cost by default",
    },
    query: {
      limit: integerText(1, limitMax),
      window: duration(minuteMs, windowMsMax),
      sort: word("cost", "calls", "time", "examined", "bytes", "refusals"),
    },
    answer: topSchema,
    async handle(exchange, { limit = 10, window: windowMs = 5 * minuteMs, sort = "cost" }) {
      const { id, rights } = exchange.caller;
      const reports = await question.ask(
        { windowMs, tokenId: rights.isAll ? undefined : id, rights: rights.granted },
        Math.min(exchange.deadlineMs, clock.monotonicMs() + askMsMax),
      );
      const rows = mergedRows([...reports.values()].flatMap(({ rows }) => rows));
      const advice = new Map([...reports.values()].flatMap(({ advice }) => advice));
      const wholeCost = rows.reduce((sum, [, { cost }]) => sum + cost, 0);
      const column = sort === "time" ? "timeMs" : sort;
      const ranked = (all: Rows): Rows =>
        all.toSorted(([, left], [, right]) => right[column] - left[column]).slice(0, limit);
      const tokens = byToken(rows);
      const addresses = byAddress([...reports.values()].flatMap(addressRowsOf));
      return exchange.answerObject({
        tokens: ranked(tokens).map(([id, totals]) => {
          const made = context.cluster.access.tokens.get(rowName(id)[0]);
          return {
            ...tokenObject(id),
            ...totalsObject(totals, wholeCost),
            ...made && { requestsPerSecond: made.requestsPerSecond ?? null },
          };
        }),
        addresses: ranked(addresses.rows).map(([address, totals]) => ({
          address: address || null,
          tokens: [...addresses.tokenNames.get(address) ?? []],
          ...totalsObject(totals, wholeCost),
        })),
        requests: ranked(rows).map((row) => {
          const [, , operation, pattern, detail] = rowName(row[0]);
          return {
            ...tokenObject(row[0]),
            ...totalsObject(row[1], wholeCost),
            operation,
            shape: shapeText({ pattern, detail }),
            advice: advice.get(row[0]) ?? null,
          };
        }),
        slow: latestSlow(reports, limit),
        windowMs: Math.round(windowMs),
        isTruncated: Math.max(rows.length, addresses.rows.length) > limit,
        isOwnOnly: !rights.isAll,
        missingNodes: question.missingFrom(reports),
      });
    },
  })];
}

/** Asks the planner with the current catalog, so that advice disappears once it has been followed. */
async function adviceFor(
  rows: Rows,
  { context, rights }: { readonly context: AppContext; readonly rights: Rights },
): Promise<Report["advice"]> {
  const queries = rows.flatMap(([id, { wasteful }]) =>
    wasteful === undefined || rowName(id)[4] === other ? [] : [{ id, wasteful }]
  );
  if (queries.length === 0) return [];
  const deadlineMs = context.clock.monotonicMs() + catalogMsMax;
  const catalog = await catalogOf({ context, deadlineMs, caller: { rights } })
    .catch(ignore(ShardError));
  if (catalog === undefined) return [];
  return queries.slice(0, limitMax).flatMap(({ id, wasteful }) => {
    const advice = indexAdvice(JSON.parse(wasteful), catalog);
    return advice === undefined ? [] : [[id, advice] as const];
  });
}

function byToken(rows: Rows): Rows {
  return mergedRows(rows.map(([id, totals]) => {
    const [tokenId, tokenName] = rowName(id);
    return [rowId([tokenId, tokenName, "", "", ""]), totals];
  }));
}

function withoutQueries(rows: Rows): Rows {
  return rows.map(([id, totals]) => [id, { ...totals, wasteful: undefined }]);
}

/** The requests of a node that reports no addresses have an unknown one. */
function addressRowsOf({ addresses, rows }: Report): Rows {
  return addresses ?? byToken(rows);
}

/** Adds up rows of tokens and addresses. The ID of each sum is its address. */
function byAddress(given: Rows): { rows: Rows; tokenNames: Map<string, Set<string | null>> } {
  const tokenNames = new Map<string, Set<string | null>>();
  const rows = mergedRows(
    mergedRows(given).map(([id, totals]) => {
      const [, tokenName, address] = rowName(id);
      tokenNames.getOrInsert(address, new Set()).add(tokenName || null);
      return [address, totals];
    }),
  );
  return { rows, tokenNames };
}

function tokenObject(id: RowId) {
  const [tokenId, tokenName] = rowName(id);
  return { token: tokenName || null, tokenId: tokenId || null };
}

function totalsObject(totals: Totals, wholeCost: number) {
  return {
    cost: Math.round(totals.cost),
    share: Math.round(1_000 * totals.cost / Math.max(1, wholeCost)) / 1_000,
    calls: totals.calls,
    timeMs: Math.round(10 * totals.timeMs) / 10,
    examined: Math.round(totals.examined),
    bytes: Math.round(totals.bytes),
    refusals: totals.refusals,
  };
}
