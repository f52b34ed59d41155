/**
 * Warns when a query names a field that none of the values that it examined has.
 *
 * The results usually prove that the fields exist. For any other field, a second query at the same version looks for
 * one value that has it. Shards read ahead by different amounts, so their own observations would not give the same
 * warning in every layout.
 *
 * @module
 */
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  type FieldPath,
  fieldsOfQuery,
  fieldText,
  isOfKey,
  isSumState,
  type KeyRange,
  parseIndexFields,
  queriedValueOf,
  type Query,
  type QueryResult,
  requiredTests,
  valuesOf,
} from "../../../node/mod.ts";
import { excerpt, warningCountMax } from "../../../formats/warnings.ts";
import type { QueryRequest } from "./query_plans.ts";
import { adviseByProbes, type Probe } from "./query_probes.ts";

/** The results in which a field is looked for. */
const parsedCountMax = 4;
const parsedSizeBytesMax = 32_768;
/** A query that used an index must not cause a long scan. */
const scannedCountMax = 256;

/** Examines the first page, the count or the totals of a query. It needs no read if they show every field. */
export function warnOfUnknownFields(
  exchange: Exchange,
  request: QueryRequest,
  found: QueryResult,
): void {
  if (found.stoppedBy !== undefined) return;
  const fields = unprovenFields(request.query, found);
  if (fields.length === 0) return;
  const covered = { ...request, range: coveredRange(request, found), at: found.version };
  adviseByProbes(exchange, covered, async (probe) => {
    let warnedCount = 0;
    for (const [name, field] of new Map(fields.map((one) => [fieldText(one), one]))) {
      if (!await isUnknown(field, { query: request.query, found, probe })) continue;
      const text = `no examined value has the field ${excerpt(name)}; ${adviceFor(name)}`;
      exchange.warn("unknown_field", text);
      if (++warnedCount === warningCountMax) return;
    }
  });
}

function unprovenFields(query: Query, found: QueryResult): FieldPath[] {
  const { where, group, totals } = query;
  const rows = found.totals?.rows ?? [];
  const proven = [
    ...requiredTests(where).filter(({ isNegated }) => !isNegated && found.matchedCount > 0).map((
      { field },
    ) => field),
    ...group !== undefined && found.groups.some(({ value }) => value !== null) ? [group] : [],
    ...totals?.groupBy.filter((_, at) => rows.some(([values]) => values[at] !== null)) ?? [],
    ...totals?.measures.filter((_, at) =>
      rows.some(([, , { [at]: state }]) => state !== null && (!isSumState(state) || state[0] > 0))
    ).map(({ field }) => field) ?? [],
  ];
  let fields = fieldsOfQuery(query).filter((one) =>
    typeof one !== "number" && !proven.includes(one)
  );
  for (const { bytes, contentType } of found.entries.slice(0, parsedCountMax)) {
    if (fields.length === 0 || bytes.length > parsedSizeBytesMax) break;
    const document = queriedValueOf(bytes, contentType);
    fields = fields.filter((field) => valuesOf(field, "", document).length === 0);
  }
  return fields;
}

/** A page in the order of keys depends only on the keys up to its last one. */
function coveredRange({ range, query, isReverse }: QueryRequest, found: QueryResult): KeyRange {
  const last = found.hasMore && query.order.length === 0 ? found.entries.at(-1)?.key : undefined;
  if (last === undefined) return range;
  return isReverse ? { start: last, end: range.end } : { start: range.start, end: `${last}\0` };
}

async function isUnknown(
  field: FieldPath,
  { query, found, probe }: {
    readonly query: Query;
    readonly found: QueryResult;
    readonly probe: Probe;
  },
): Promise<boolean> {
  const exists = { field, operator: "there", operands: [], isNegated: false } as const;
  const ofKey = query.where.filter(isOfKey);
  const index = found.plans.find(({ index }) => index !== undefined)?.index?.fields;
  const scan = { index: "", examinedCountMax: index === undefined ? Infinity : scannedCountMax };
  const scanned = await probe({ where: [...ofKey, exists], order: [] }, scan);
  if (scanned.matchedCount > 0 || scanned.examinedCount === 0) return false;
  if (index === undefined || scanned.stoppedBy === undefined) {
    return ofKey.length === 0 || (await probe({ where: ofKey, order: [] }, scan)).matchedCount > 0;
  }
  if (found.examinedCount === 0) return false;
  // The range is too large to scan, so only the part of the index that the query has read is searched.
  const indexed = parseIndexFields(index).map(({ field }) => fieldText(field));
  const ofIndex = requiredTests(query.where).filter(({ field, isNegated }) =>
    typeof field === "number" || (!isNegated && indexed.includes(fieldText(field)))
  );
  const options = { index, examinedCountMax: found.examinedCount };
  const walk = (where: Query["where"]): Promise<QueryResult> =>
    probe({ where, order: query.order }, options);
  return (await walk([...ofIndex, exists])).matchedCount === 0 &&
    (await walk(ofIndex)).matchedCount > 0;
}

function adviceFor(name: string): string {
  if (/^(value|\$|@)$/.test(name)) {
    return "write . for the whole value, as in order=-. or where=.>5";
  }
  if (/^(value|\$)\./.test(name)) return "a path starts inside the value, so omit its first name";
  if (name === "key") {
    return "lists are in key order, or its reverse, and /2 is a key's second segment";
  }
  if (/^(versionstamp|expiresAt|contentType)$/.test(name)) {
    return "queries cannot read an entry's metadata, so store it in the value";
  }
  return "check its name, and that the values are stored as application/json";
}
