/**
 * Translates the compares of a transaction into checks.
 *
 * @module
 */
import { type CompareCheck, Compared, comparedAttributes } from "../../node/mod.ts";
import { type Compare, compareFields, CompareResult } from "./requests.ts";
import { keyOf } from "./snapshot.ts";

const acceptedByResult: Readonly<Record<number, number>> = {
  [CompareResult.equal]: Compared.equal,
  [CompareResult.greater]: Compared.greater,
  [CompareResult.less]: Compared.less,
  [CompareResult.notEqual]: Compared.less | Compared.greater,
};

/** Returns a valid compare as a check. The numbers of a missing key count as 0, and its value meets no compare. */
export function checkOf(compare: Compare): CompareCheck {
  const subject = { key: keyOf(compare.key), attribute: comparedAttributes[compare.target] };
  const operand = compare[compareFields[compare.target]];
  const accepted = acceptedByResult[compare.result];
  if (typeof operand !== "bigint") return { ...subject, operand: keyOf(operand), accepted };
  const ofZero = 0n < operand ? Compared.less : 0n > operand ? Compared.greater : Compared.equal;
  return { ...subject, operand, accepted: accepted | (accepted & ofZero ? Compared.absent : 0) };
}

/** Returns the check that holds whenever another fails. */
export function negated(check: CompareCheck): CompareCheck {
  return { ...check, accepted: Compared.any & ~check.accepted };
}

/** Tells whether a check that holds at a revision can be committed, and may outlast a put of its key. */
export function outlastsPuts(
  { attribute, operand, accepted }: CompareCheck,
  revision: number,
): boolean {
  if (typeof operand === "string" || attribute === "lease") return true;
  if (operand > Number.MAX_SAFE_INTEGER) return true;
  if (attribute !== "writeCount" && operand > revision) return false;
  const isEquality = (accepted & ~Compared.absent) === Compared.equal;
  return !isEquality || (attribute === "createdAt" && operand > 0n);
}
