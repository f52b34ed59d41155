/**
 * Warns of a group or total over objects. An object has no comparable value, so its result is null, like that of a
 * missing field.
 *
 * @module
 */
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { fieldText, isSumState, type Query, type QueryResult } from "../../../node/mod.ts";
import { excerpt, warningCountMax } from "../../../formats/warnings.ts";
import type { QueryRequest } from "./query_plans.ts";
import { adviseByProbes } from "./query_probes.ts";

type Field = NonNullable<Query["group"]>;

/** Objects are looked for in this many entries, so that an indexed query causes no long scan. */
const sampleCount = 1_000;

/** Examines the groups or totals of a query. It needs no read unless one of them is null. */
export function warnOfObjectFields(
  exchange: Exchange,
  request: QueryRequest,
  found: QueryResult,
): void {
  const fields = nullFields(request.query, found).filter((field) => typeof field !== "number");
  if (fields.length === 0) return;
  adviseByProbes(exchange, { ...request, at: found.version }, async (probe) => {
    const byName = new Map(fields.map((field) => [fieldText(field), field]));
    for (const [name, field] of byName.entries().take(warningCountMax)) {
      const exists = { field, operator: "there", operands: [], isNegated: false } as const;
      const { groups } = await probe(
        { where: [exists], order: [], group: field },
        { index: "", examinedCountMax: sampleCount, isSample: true },
      );
      if (!groups.some(({ value }) => value === null)) continue;
      const example = field.length === 0 ? "" : `, as in ${excerpt(name)}.NAME`;
      exchange.warn(
        "object_field",
        `the field ${excerpt(name)} holds objects, which cannot be grouped or totaled; ` +
          `name one of their members${example}`,
      );
    }
  });
}

/** Returns the fields that have a null group, or no total in any group. */
function nullFields({ group, totals }: Query, found: QueryResult): Field[] {
  if (totals === undefined) {
    return group !== undefined && found.groups.some(({ value }) => value === null) ? [group] : [];
  }
  const rows = found.totals?.rows ?? [];
  if (found.matchedCount === 0) return [];
  return [
    ...totals.groupBy.filter((_, at) => rows.some(([values]) => values[at] === null)),
    ...totals.measures.filter((_, at) =>
      rows.every(([, , { [at]: state }]) => state === null || (isSumState(state) && state[0] === 0))
    ).map(({ field }) => field),
  ];
}
