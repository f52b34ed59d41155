/**
 * Warns of a comparison or a total that fits no value of its field, as `year>=2000` does if all years are text.
 *
 * The types come from further queries with the caller's permissions, because an index examines only values of the
 * operand's type.
 *
 * @module
 */
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  allTests,
  type FieldCondition,
  type FieldPath,
  fieldText,
  type FieldValue,
  isOfKey,
  isSumState,
  queriedValueOf,
  type Query,
  type QueryResult,
  requiredTests,
  valuesOf,
} from "../../../node/mod.ts";
import { excerpt, warningCountMax } from "../../../formats/warnings.ts";
import { adviseByProbes, type Probe } from "./query_probes.ts";
import type { QueryRequest } from "./query_plans.ts";

type ScalarType = "text" | "number" | "boolean";
type ValueType = ScalarType | "object";

/** A field whose values the results do not show to fit the query. */
interface Suspect {
  readonly field: FieldPath;
  /** The types that the query can use. */
  readonly types: readonly ScalarType[];
  /** Selects the entries that concern it. */
  readonly where: Query["where"];
  /** Set for a total: its name. */
  readonly total?: string;
}

/** The types are looked for in this many entries, so that an indexed query causes no long scan. */
const sampleCount = 1_000;
const parsedSizeBytesMax = 32_768;
const anyValueOf: Readonly<Record<ScalarType, Pick<FieldCondition, "operator" | "operands">>> = {
  text: { operator: "^=", operands: [""] },
  number: { operator: ">=", operands: [-Number.MAX_VALUE] },
  boolean: { operator: "=", operands: [true, false] },
};
const plurals: Readonly<Record<ValueType, string>> = {
  text: "text",
  number: "numbers",
  boolean: "booleans",
  object: "objects or empty arrays",
};
const remedies: Readonly<Record<ValueType, string>> = {
  text: "put the operand in double quotes",
  number: "compare it with a number, without quotes",
  boolean: "compare it with true or false, without quotes",
  object: "name one of their members",
};

/** Examines the first page, the count or the totals of a query. */
export function warnOfMistypedOperands(
  exchange: Exchange,
  request: QueryRequest,
  found: QueryResult,
): void {
  const { query } = request;
  const suspects = [...suspectTests(query, found), ...suspectTotals(query, found)];
  if (suspects.length === 0) return;
  const isScan = found.plans.every(({ index }) => index === undefined);
  const examinedCount = isScan ? found.examinedCount : 0;
  adviseByProbes(exchange, { ...request, at: found.version }, async (probe) => {
    const warned = new Set<string>();
    for (const suspect of suspects) {
      const name = fieldText(suspect.field);
      if (warned.has(name)) continue;
      const types = await misfitsOf(suspect, { probe, examinedCount });
      // A total of objects has a warning of its own.
      if (suspect.total !== undefined) types.delete("object");
      if (types.size === 0) continue;
      exchange.warn("mistyped_operand", describe(suspect, types));
      if (warned.add(name).size === warningCountMax) return;
    }
  });
}

function suspectTests({ where, select }: Query, found: QueryResult): Suspect[] {
  const required = requiredTests(where);
  const tests = allTests(where);
  const [first] = found.entries;
  const isShown = select === undefined && first?.bytes.length <= parsedSizeBytesMax;
  return tests.flatMap((test) => {
    const { field, operands, isNegated } = test;
    const isRequired = required.includes(test);
    // A match proves the types of all conditions but the negated ones and the alternatives.
    const isProven = isRequired && !isNegated && found.matchedCount > 0;
    // `a>=""` asks which entries have text, so finding none is no mistake.
    const isTypeTest = test.operator === ">=" && operands[0] === "";
    if (isProven || isTypeTest || typeof field === "number" || operands.length === 0) return [];
    // Alternatives may each cover one type of a field.
    const related = isRequired
      ? [test]
      : tests.filter((one) => !required.includes(one) && fieldText(one.field) === fieldText(field));
    const types = [...new Set(related.flatMap((one) => one.operands.map(scalarTypeOf)))];
    const shown = isShown
      ? valuesOf(field, "", queriedValueOf(first.bytes, first.contentType))
      : [];
    const fits = shown.some((value) => value !== null && types.includes(scalarTypeOf(value)));
    return fits ? [] : [{ field, types, where: where.filter(isOfKey) }];
  });
}

/** Returns the totals that no group has a value for. */
function suspectTotals({ where, totals }: Query, found: QueryResult): Suspect[] {
  if (totals === undefined || found.matchedCount === 0) return [];
  return totals.measures.flatMap(({ kind, field }, at) => {
    const isEmpty = found.totals?.rows.every(([, , { [at]: state }]) =>
      state === null || (isSumState(state) && state[0] === 0)
    );
    if (!isEmpty || typeof field === "number") return [];
    const types: ScalarType[] = kind === "min" || kind === "max" ? ["number", "text"] : ["number"];
    return [{ field, types, where, total: kind }];
  });
}

/** Returns the types of a field; none if one of them fits. @param examinedCount The length of the query's own scan. */
async function misfitsOf(
  { field, types, where, total }: Suspect,
  { probe, examinedCount }: { readonly probe: Probe; readonly examinedCount: number },
): Promise<Set<ValueType>> {
  const queryOf = (test: Pick<FieldCondition, "operator" | "operands">): Query => (
    { where: [...where, { ...test, field, isNegated: false }], order: [] }
  );
  // Usually the first entry fits, or an index has one that does. An empty total has shown that none does.
  for (const type of total === undefined ? types : []) {
    const fitting = await probe(queryOf(anyValueOf[type]), { examinedCountMax: sampleCount });
    if (fitting.matchedCount > 0) return new Set();
  }
  const present = queryOf({ operator: "there", operands: [] });
  // In a long scan, the sample begins with the first entry that has the field.
  const leading = examinedCount > sampleCount
    ? await probe(present, { examinedCountMax: examinedCount })
    : undefined;
  if (leading?.matchedCount === 0) return new Set();
  const { groups } = await probe(
    { ...present, group: field },
    { examinedCountMax: (leading?.examinedCount ?? 0) + sampleCount, isSample: true },
  );
  const found = new Set(groups.map(({ value }) => value === null ? "object" : scalarTypeOf(value)));
  return types.some((type) => found.has(type)) ? new Set() : found;
}

function scalarTypeOf(value: NonNullable<FieldValue>): ScalarType {
  return typeof value === "string" ? "text" : typeof value === "boolean" ? "boolean" : "number";
}

function describe({ field, types, total }: Suspect, found: ReadonlySet<ValueType>): string {
  const others = (Object.keys(plurals) as ValueType[]).filter((type) => found.has(type));
  const remedy = total === undefined ? remedies[others[0]] : `${total} ignores such values`;
  return `in the examined values, the field ${excerpt(fieldText(field))} has no ` +
    `${types.join(" or ")}, only ${others.map((type) => plurals[type]).join(" and ")}; ${remedy}`;
}
