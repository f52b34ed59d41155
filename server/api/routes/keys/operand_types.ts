/**
 * Warns of a comparison that can match nothing because the field spells its values in another type, as `year>=2000`
 * does if all years are text.
 *
 * Unrelated values, such as `"pending"` in a field that will have numbers, cause no warning.
 *
 * @module
 */
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  allTests,
  type FieldCondition as Condition,
  fieldText,
  type QueryResult,
  requiredTests,
} from "../../../node/mod.ts";
import { excerpt } from "../../../formats/warnings.ts";
import { adviseByProbes, type Probe } from "./query_probes.ts";
import type { QueryRequest } from "./query_plans.ts";

type Test = Pick<Condition, "operator" | "operands">;

/** The tests for a value of the operand's type and for one of the other, with the remedy. */
interface Mismatch {
  readonly own: readonly Test[];
  readonly other: readonly Test[];
  readonly reason: string;
}

/** The types are looked for in this many entries, so that an indexed query causes no long scan. */
const sampleCount = 1_000;
const numeralPattern = /^-?(?:0|[1-9]\d*)(?:\.\d+)?$/;
const anyText: Test = { operator: "^=", operands: [""] };
const anyNumber: Test = { operator: ">=", operands: [-Number.MAX_VALUE] };
const anyBoolean: Test = { operator: "=", operands: [true, false] };
const numberForText: Mismatch = {
  own: [anyNumber],
  other: [{ operator: ">=", operands: ["0"] }, { operator: "<", operands: [":"] }],
  reason: "has no number, but text that starts with a digit; put the operand in double quotes",
};
const booleanForText: Mismatch = {
  own: [anyBoolean],
  other: [{ operator: "=", operands: ["true", "false"] }],
  reason: "has no boolean, but the text true or false; put the operand in double quotes",
};
const textForNumber: Mismatch = {
  own: [anyText],
  other: [anyNumber],
  reason: "has no text, but numbers; compare it with a number, without quotes",
};
const textForBoolean: Mismatch = {
  own: [anyText],
  other: [anyBoolean],
  reason: "has no text, but booleans; compare it with true or false, without quotes",
};

/** Examines the first page, the count or the totals of a query. */
export function warnOfMistypedOperands(
  exchange: Exchange,
  request: QueryRequest,
  found: QueryResult,
): void {
  // A match proves the types of all conditions but the negated ones and the alternatives.
  const { where } = request.query;
  const suspects = allTests(where).filter((test) =>
    test.isNegated || found.matchedCount === 0 || !requiredTests(where).includes(test)
  ).flatMap(({ field, operands }) => {
    const [mismatch, ...others] = new Set(operands.map(mismatchOf));
    const isSuspect = mismatch !== undefined && others.length === 0 && typeof field !== "number";
    return isSuspect ? [{ field, mismatch }] : [];
  });
  if (suspects.length === 0) return;
  adviseByProbes(exchange, { ...request, at: found.version }, async (probe) => {
    for (const { field, mismatch } of suspects) {
      if (await has(probe, field, mismatch.own) || !await has(probe, field, mismatch.other)) {
        continue;
      }
      const subject = `among the first ${sampleCount} entries, the field ${
        excerpt(fieldText(field))
      }`;
      exchange.warn("mistyped_operand", `${subject} ${mismatch.reason}`);
    }
  });
}

async function has(
  probe: Probe,
  field: Condition["field"],
  tests: readonly Test[],
): Promise<boolean> {
  const where = tests.map((test) => ({ ...test, field, isNegated: false }));
  const found = await probe({ where, order: [] }, { index: "", examinedCountMax: sampleCount });
  return found.matchedCount > 0;
}

function mismatchOf(operand: Condition["operands"][number]): Mismatch | undefined {
  if (typeof operand === "boolean") return booleanForText;
  if (typeof operand !== "string") return numberForText;
  if (numeralPattern.test(operand)) return textForNumber;
  return operand === "true" || operand === "false" ? textForBoolean : undefined;
}
