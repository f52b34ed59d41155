/**
 * Plans of queries as clients see them: the check of `index=`, the answer to `explain`, and advice.
 *
 * @module
 */
import {
  type Catalog,
  commonSpans,
  comparedText,
  type Estimate,
  helpfulIndex,
  indexOver,
  type KeyRange,
  keySpansOf,
  parseIndexFields,
  partitionsOf,
  prefixRange,
  type Query,
  type QueryResult,
  rebuildingIndex,
  spelledPrefix,
  treeRange,
  userKeyOf,
} from "../../../node/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { isWasteful } from "../../../telemetry/request_usage.ts";
import { unreadable } from "../../../formats/fields.ts";
import { keyText } from "../../../formats/keys.ts";
import {
  described,
  durationSchema,
  listSchema,
  nullable,
  objectSchema,
  versionstamp,
} from "../../../formats/schemas.ts";
import { ageText, versionstampText } from "../../../formats/times.ts";
import type { ListRequest } from "./range_stream.ts";
import type { SortPosition } from "./sort_position.ts";

/** A list with a query. */
export interface QueryRequest extends ListRequest {
  readonly query: Query;
  /** The fields of the index to take; empty for none. */
  readonly index?: string;
  /** With an order: the last key of the page before, and the number of results up to it. */
  readonly before?: { readonly key: string; readonly count: number };
  /** With an order: the position after which the first page begins. */
  readonly after?: SortPosition;
}

const planProperties = {
  plan: described(
    "string",
    "scan, or index and its fields; 'and sort' means that all matches are sorted",
  ),
  estimated: described("integer", "Entries that it was expected to examine"),
  cost: described(
    "integer",
    "Estimated cost: 1 per entry, or 3 if its value is fetched through an index, plus that of sorting",
  ),
};

/** Answer to `explain`. */
export const explanationSchema = objectSchema("Explanation", {
  ...planProperties,
  rivals: listSchema(objectSchema("Rival", planProperties)),
  examined: described("integer", "Entries that were read"),
  matched: described("integer", "Entries that matched the conditions"),
  invalidJson: described(
    "integer",
    "Validated entries that have a JSON media type but are not valid JSON",
  ),
  validated: described(
    "integer",
    "Entries at the start of the range that were checked for invalid JSON",
  ),
  partitions: nullable(objectSchema("PartitionsRead", { read: "integer", of: "integer" })),
  statistics: nullable(objectSchema("SampleState", { age: durationSchema, changed: "number" })),
  advice: "string|null",
  "advisedIndex?": objectSchema("AdvisedIndex", { prefix: "string", fields: "string" }),
  versionstamp,
});

/** Advice for a query that no index helps. */
export const narrowAdvice = "Narrow the range with prefix, start or end";

const rebuildAdvice = "wait until `ankylo index` shows no upgrade";

/** Most partitions that `explain` counts. Each takes a seek. */
const partitionCountMax = 10_000;
/** Advice and partitions need not be of the version of the query. */
const freshness = { kind: "eventual" } as const;

/** Checks that a request can use the index that it names. @throws {RequestError} `invalid_request`. */
export async function checkIndex(
  { context, deadlineMs, caller: { rights } }: Exchange,
  { index: fields, range, query, freshness }: QueryRequest,
): Promise<void> {
  if (!fields) return;
  const { indexes } = await context.database.catalog({ deadlineMs, freshness });
  const named = indexes.filter((index) =>
    index.fields === fields && rights.cut(keysOf(index)).length > 0
  );
  const keySpans = keySpansOf(range, query.where);
  const covering = named.filter((index) => keySpans.length === 0 || indexOver(index, keySpans));
  // While an index is rebuilt, its successor has the same name.
  const isRebuilding = covering.some(({ legacyRules }) => legacyRules !== undefined) &&
    !covering.some(({ legacyRules, wholeVersion }) =>
      legacyRules === undefined && wholeVersion > 0
    );
  if (covering.length > 0 && !isRebuilding) return;
  const reason = isRebuilding
    ? `that index is being rebuilt; leave out index=, or ${rebuildAdvice}`
    : named.length === 0
    ? `there is no index over ${keyText(fields)}; \`ankylo index\` lists them`
    : "the range is not inside the prefix of that index";
  throw unreadable({ parameter: "index" }, reason);
}

/** Returns the answer to `explain`. @param advice Goes before any other. */
export async function explanationOf(
  exchange: Exchange,
  request: QueryRequest,
  { found, advice, invalidJson, validated }: {
    readonly found: QueryResult;
    readonly advice: string | undefined;
    readonly invalidJson: number;
    readonly validated: number;
  },
) {
  const { plans, examinedCount, matchedCount, version } = found;
  const lists = plans.map(({ estimates = [] }) => estimates);
  const chosen = lists.flatMap((estimates) => estimates.slice(0, 1));
  const considered = plans.flatMap(({ rivals, estimates = [] }) => rivals ?? estimates);
  const plan = shown(chosen);
  const rivals = [...Map.groupBy(considered, planText).values()].map(shown)
    .filter((rival) => rival.plan !== plan.plan).sort((left, right) => left.cost - right.cost);
  const samples = plans.flatMap(({ statistics }) => statistics ?? []);
  const catalog = await catalogOf(exchange);
  const warning = invalidJson > 0 &&
    `${invalidJson} of ${validated} values checked ${
      invalidJson === 1 ? "is" : "are"
    } not valid JSON, ` +
      "and such values have no fields: look for NaN, comments, trailing commas or an encoding other than UTF-8";
  const remedy = advice ??
    (isWasteful(found) &&
      (indexAdvice(request, catalog) ?? `${narrowAdvice}: most examined entries were discarded`));
  return {
    ...plan,
    rivals,
    examined: examinedCount,
    matched: matchedCount,
    invalidJson,
    validated,
    partitions: await partitionsRead(exchange, request, catalog),
    statistics: samples.length < plans.length ? null : {
      age: ageText(Math.max(...samples.map(({ ageMs }) => ageMs))),
      changed: Math.round(1_000 * Math.max(...samples.map(({ changed }) => changed))) / 1_000,
    },
    advice: [warning, remedy].filter(Boolean).join(". ") || null,
    ...advice === undefined && isWasteful(found) && advisedIndexOf(request, catalog),
    versionstamp: versionstampText(version),
  };
}

/**
 * Returns the catalog for advice: the indexes and partitions of which the caller may read all keys. Patterns and
 * partitions by segment also count if it may read some, because they are the same for all tenants.
 */
export async function catalogOf(
  { context, deadlineMs, caller: { rights } }: Pick<Exchange, "context" | "deadlineMs"> & {
    readonly caller: Pick<Exchange["caller"], "rights">;
  },
): Promise<Catalog> {
  const catalog = await context.database.catalog({ deadlineMs, freshness });
  const isOwn = (one: { readonly prefix: string }) => rights.covers("read", keysOf(one));
  const { indexes, partitionings } = catalog;
  const isShared = (one: { readonly prefix: string }) => rights.cut(keysOf(one)).length > 0;
  return {
    ...catalog,
    indexes: indexes.filter((one) => one.tail === undefined ? isOwn(one) : isShared(one)),
    partitionings: partitionings.filter((one) =>
      one.unit === "segment" ? isShared(one) : isOwn(one)
    ),
  };
}

function keysOf({ prefix }: { readonly prefix: string }): KeyRange {
  return prefixRange(userKeyOf(prefix));
}

/** Names the index that would help; undefined if none would, or if the query may use it already. */
export function indexAdvice(
  request: Pick<QueryRequest, "query" | "range" | "index"> & { readonly at?: number },
  catalog: Catalog,
): string | undefined {
  const { query, range, at = Infinity, index: forced } = request;
  const index = helpfulIndex(query, { range, catalog });
  const prefix = index && keyText(userKeyOf(spelledPrefix(index)));
  if (index === undefined || prefix === undefined) return undefined;
  if (index.version === 0) {
    const words = [prefix, ...parseIndexFields(index.fields).map(comparedText)].map(shellWord);
    if (words.some((word) => /^'?-/.test(word))) words.unshift("--");
    return `An index would help: ankylo index create ${words.join(" ")}`;
  }
  const name = `The index ${keyText(index.fields)} would help`;
  if (index.wholeVersion === 0) return `${name}, but it is still being built`;
  if (index.legacyRules !== undefined) return `${name}, but it is being rebuilt: ${rebuildAdvice}`;
  if (index.wholeVersion > at) return `${name}, but it was not built at that version`;
  return forced === undefined || forced === index.fields ? undefined : `${name}: leave out index=`;
}

/** Returns the end of the error for a query that is too large: empty, unless one of its indexes is being rebuilt. */
export function rebuildNote({ query, range }: QueryRequest, catalog: Catalog): string {
  const index = rebuildingIndex(query, { range, catalog });
  return index === undefined ? "" : `, and the index ${keyText(index.fields)} is being rebuilt`;
}

/** Returns the parameters for creating the index that {@linkcode indexAdvice} names, unless it exists. */
export function advisedIndexOf(
  { query, range }: QueryRequest,
  catalog: Catalog,
): { advisedIndex?: { prefix: string; fields: string } } {
  const index = helpfulIndex(query, { range, catalog });
  if (index?.version !== 0) return {};
  const [prefix, fields] = [userKeyOf(spelledPrefix(index)), index.fields].map(keyText);
  return prefix === undefined || fields === undefined ? {} : { advisedIndex: { prefix, fields } };
}

export function shellWord(text: string): string {
  return /^[\w./:@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Returns the plans of several lanes as one. A holder of an older version tells none, and scans. */
function shown(estimates: readonly Estimate[]): { plan: string; estimated: number; cost: number } {
  return {
    plan: [...new Set(estimates.map(planText))].join("; ") || "scan",
    estimated: estimates.reduce((sum, { examinedCount }) => sum + examinedCount, 0),
    cost: estimates.reduce((sum, { cost }) => sum + cost, 0),
  };
}

function planText({ index, isSorting }: Estimate): string {
  const way = index === undefined ? "scan" : `index ${keyText(index.fields)}`;
  return isSorting ? `${way} and sort` : way;
}

/** Counts the partitions of the rules that a range touches, and those that the query does not leave out. */
async function partitionsRead(
  { context, deadlineMs, caller: { rights } }: Exchange,
  { range, query }: QueryRequest,
  { partitionings }: Catalog,
): Promise<{ read: number; of: number } | null> {
  const touches = (spans: Parameters<typeof commonSpans>[0], keys: KeyRange) =>
    commonSpans(spans, [treeRange(keys)]).length > 0;
  const rules = partitionings.filter((rule) => rights.covers("read", keysOf(rule)))
    .map((rule) => ({ ...rule, prefix: userKeyOf(rule.prefix) }))
    .filter(({ prefix }) => touches([treeRange(range)], prefixRange(prefix)));
  const spans = keySpansOf(range, query.where);
  const counts = { read: 0, of: 0 };
  for (const rule of rules) {
    for await (const one of partitionsOf(context.database, rule, { deadlineMs, freshness })) {
      if (touches(spans, prefixRange(one.prefix))) counts.read++;
      if (++counts.of === partitionCountMax) return counts;
    }
  }
  return rules.length === 0 ? null : counts;
}
