/**
 * Totals and groups on `/v1/kv`: their parameters and responses. The shards compute them.
 *
 * @module
 */
import { latin1Bytes, mapInSteps, type Steps } from "../../../../storage/env/mod.ts";
import {
  decimalPlaceCountMax,
  ExactSum,
  exactText,
  fieldText,
  type FieldValue,
  isSumState,
  type Measure,
  measureCountMax,
  measureKinds,
  type MeasureState,
  parseGroupFields,
  parseMeasures,
  type Query,
  type QueryResult,
  type Totals,
  type TotalsFailure,
  type TotalsRow,
} from "../../../node/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  answerInSlices,
  jsonAnswer,
  packedAnswer,
} from "../../../requests/exchange/large_messages.ts";
import { RequestError } from "../../../formats/errors.ts";
import { text, unreadable } from "../../../formats/fields.ts";
import type { BodyForm } from "../../../formats/forms.ts";
import { keyDetails, keyShown, keyText, packedKey } from "../../../formats/keys.ts";
import { responseNumber } from "../../../formats/numbers.ts";
import { described, listSchema, objectSchema, versionstamp } from "../../../formats/schemas.ts";
import { versionstampText } from "../../../formats/times.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

/** The parameters of groups and totals, as they were given. */
export type TotalsText = { readonly [Name in keyof typeof totalsParameters]?: string };

const measureFields = { ...text, rule: "fields such as price,stock.count" };

export const totalsParameters = {
  group: { ...text, rule: "up to 4 fields such as country,state" },
  sum: measureFields,
  avg: measureFields,
  min: measureFields,
  max: measureFields,
};

export const totalsParameterNames = ["group", ...measureKinds] as const;

const byField = <Type extends string>(type: readonly Type[], description: string) => ({
  type: "object",
  additionalProperties: { type },
  description: `${description} of each requested field; null if it has no such value`,
});
const measureProperties = {
  "sum?": byField(["number", "null"], "The exact sum of the numbers"),
  "avg?": byField(["number", "null"], "The mean of the numbers"),
  "min?": byField(["number", "string", "null"], "The least number, or else string,"),
  "max?": byField(["number", "string", "null"], "The greatest number, or else string,"),
};

type Measures = Pick<TypeOf<typeof totalsSchema>, "count" | Measure["kind"]>;

/** Response with a count only. */
export const countSchema = objectSchema("Count", {
  count: "integer",
  "cursor?": described("string|null", "With paged: cursor of the next page; null on the last page"),
  versionstamp,
});

/** Response with groups. */
export const groupsSchema = objectSchema("Groups", {
  groups: listSchema(objectSchema("Group", {
    "value?": {
      type: ["string", "number", "boolean", "null", "array"],
      items: {},
      description: "Null for the entries without a value in the field. With several fields, an " +
        "array of their values, in which a key segment that is not UTF-8 is {valueBase64}",
    },
    "valueBase64?": described("string", "A segment of keys that is not UTF-8"),
    count: "integer",
    ...measureProperties,
  })),
  versionstamp,
});

/** Response with totals but no groups. */
export const totalsSchema = objectSchema("Totals", {
  count: "integer",
  ...measureProperties,
  versionstamp,
});

/** Returns the first parameter that asks for groups or totals, if any. */
export function totalsParameterOf(given: TotalsText): string | undefined {
  return totalsParameterNames.find((name) => given[name] !== undefined);
}

/** Parses the groups and totals of a query. @throws {RequestError} `invalid_request`. */
export function parseTotals(
  given: TotalsText,
  read: <Part>(parameter: string, bytes: string, parse: (text: string) => Part) => Part,
): Pick<Query, "group" | "totals"> {
  const groupBy = given.group === undefined ? [] : read("group", given.group, parseGroupFields);
  const measures: Measure[] = [];
  for (const kind of measureKinds) {
    const fields = given[kind];
    if (fields === undefined) continue;
    measures.push(...read(kind, fields, (text) => parseMeasures(kind, text)));
    if (measures.length > measureCountMax) {
      throw unreadable({ parameter: kind }, `a query has at most ${measureCountMax} totals`);
    }
  }
  // Every release can count by one field.
  const isCount = measures.length === 0 && groupBy.length <= 1;
  return isCount ? { group: groupBy.at(0) } : { totals: { groupBy, measures } };
}

/** Responds with the groups or totals of a query. */
export function answerTotals(
  exchange: Exchange<TypeOf<typeof totalsSchema | typeof groupsSchema>>,
  { group, totals = { groupBy: group === undefined ? [] : [group], measures: [] } }: Query,
  found: QueryResult,
): Response | Promise<Response> {
  const rows = found.totals?.rows ??
    found.groups.map(({ value, count }): TotalsRow => [[value], count, []]);
  const versionstamp = versionstampText(found.version);
  const { form } = exchange;
  const shown = (row: TotalsRow) => rowObject(row, totals, form);
  if (totals.groupBy.length === 0) {
    return exchange.answerObject({ ...measuresObject(rows[0], totals, form), versionstamp });
  }
  function* build(isLarge: boolean): Steps<Response> {
    const groups = yield* mapInSteps(rows, shown, (_, row) => sizeOf(row));
    if (form === "msgpack") return yield* packedAnswer(exchange, { groups, versionstamp }, isLarge);
    if (!isLarge) return exchange.answerObject({ groups, versionstamp });
    const texts = groups.values().map((group) => JSON.stringify(group));
    return yield* jsonAnswer(exchange, { groups: [], versionstamp }, { list: "groups", texts });
  }
  return answerInSlices(exchange, { items: rows, sizeOf, build });
}

/** Returns the error for a number that cannot be added exactly. */
export function tooManyDigits(
  { measures }: Totals,
  { key, measure }: Extract<TotalsFailure, { limit: "digits" }>,
): RequestError {
  const { kind: parameter, field } = measures[measure];
  const message = `Cannot run the query: ${fieldText(field)} of ${keyShown(key)} has more than ` +
    `${decimalPlaceCountMax} digits before or after the decimal point`;
  return new RequestError("query_too_large", message, {
    parameter,
    ...keyDetails(key),
    limit: decimalPlaceCountMax,
    advice: "Correct that value, or exclude it with a condition",
  });
}

/** Returns the error for a group field that shares an array with another field of the totals. */
export function unpairedTotals(key: string): RequestError {
  const message =
    `Cannot run the query: a group and another field reach into one array of ${keyShown(key)}, ` +
    "so each group would get the values of all its elements. Give positions, as in items.0.sku, " +
    "or store each element under its own key";
  return new RequestError("invalid_request", message, { parameter: "group", ...keyDetails(key) });
}

function rowObject(row: TotalsRow, totals: Totals, form: BodyForm) {
  const shown = row[0].map((value) => valueObject(value, form));
  const label = shown.length <= 1
    ? shown.at(0)
    : { value: shown.map((one) => "value" in one ? one.value : one) };
  return { ...label, ...measuresObject(row, totals, form) };
}

function measuresObject([, count, states]: TotalsRow, totals: Totals, form: BodyForm): Measures {
  const object: Measures = { count };
  for (const [place, { kind, field }] of totals.measures.entries()) {
    // A computed name defines `__proto__` like any other.
    const value = { [fieldText(field)]: measureValue(states[place], kind, form) };
    Object.assign(object, { [kind]: { ...object[kind], ...value } });
  }
  return object;
}

function valueObject(
  value: FieldValue,
  form: BodyForm,
): { readonly value: string | number | boolean | null } | { readonly valueBase64: string } {
  if (typeof value === "bigint") return { value: responseNumber(value, form) };
  const shown = typeof value === "string" ? keyText(value) : value;
  if (shown !== undefined) return { value: shown };
  const bytes = String(value);
  return form === "msgpack"
    ? { value: packedKey(bytes) }
    : { valueBase64: latin1Bytes(bytes).toBase64() };
}

function measureValue(state: MeasureState, kind: Measure["kind"], form: BodyForm): unknown {
  if (state === null) return null;
  if (typeof state === "string") return keyText(state);
  const sum = isSumState(state) ? ExactSum.of(state) : undefined;
  const digits = !isSumState(state)
    ? exactText(state)
    : kind === "avg"
    ? sum?.meanText()
    : sum?.text();
  return digits === undefined ? null : responseNumber(digits, form);
}

/** Estimates the bytes of a group in a response. */
function sizeOf([values, , states]: TotalsRow): number {
  return [...values, ...states.flat()].reduce<number>(
    (sum, item) => sum + (typeof item === "string" ? item.length : 16),
    0,
  );
}
