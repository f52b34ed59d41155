/**
 * Evaluates `add`, `min` and `max` with doubles, as releases before peer protocol 14 did.
 *
 * Two kinds of mutations get these results: log entries that the decoder has marked with `usesDoubles`, and those of
 * linked keys until the linked clusters have agreed on exact sums. The results are replicated state: never change them.
 *
 * @module
 */
import type { Arithmetic } from "../commands/mutation_types.ts";
import { isLinked, type LinkSettings } from "../conflicts/settings.ts";
import { calculate } from "../model/decimal.ts";

/** The new number, or the reason why there is none. */
export type DoubleResult = { readonly number: number } | { readonly reason: string };

/** Returns whether a mutation calculates with doubles. Once links are exact, so is every entry. */
export function calculatesWithDoubles(
  { key, usesDoubles }: Arithmetic,
  links: LinkSettings | undefined,
): boolean {
  if (links?.isExact) return false;
  return usesDoubles === true || (links !== undefined && isLinked(links, key));
}

/** Calculates with doubles. @param stored The text of the current number; undefined if the key has no value. */
export function doubleResult(mutation: Arithmetic, stored: string | undefined): DoubleResult {
  const { op, operand, digits = String(operand), usesDoubles } = mutation;
  if (!usesDoubles && wouldRound(stored === undefined ? "add" : op, stored ?? "0", digits)) {
    const reason =
      `Cannot ${op}: a number beyond 2^53 would be rounded until all linked clusters are upgraded`;
    return { reason };
  }
  const number = stored === undefined ? operand : rounded(op, Number(stored), operand);
  return Number.isFinite(number)
    ? { number }
    : { reason: `Cannot ${op}: the result is not a finite number` };
}

/** Returns whether an operation involves a number beyond 2^53, and doubles would give an inexact result. */
function wouldRound(op: Arithmetic["op"], left: string, right: string): boolean {
  const [first, second] = [Number(left), Number(right)];
  const result = rounded(op, first, second);
  if ([first, second, result].every((one) => Math.abs(one) <= Number.MAX_SAFE_INTEGER)) {
    return false;
  }
  const exact = calculate(op, left, right);
  return exact !== undefined && calculate("add", exact, String(-result)) !== "0";
}

function rounded(op: Arithmetic["op"], left: number, right: number): number {
  return op === "add" ? left + right : Math[op](left, right);
}
