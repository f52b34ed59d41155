/**
 * Parsed conditions, and the functions that inspect and convert them.
 *
 * @module
 */
import type { FieldPath, Scalar } from "./fields.ts";

/** A field as a test, an order or an index reads it. */
export interface ComparedField {
  readonly field: FieldPath;
  /** Set for `nocase(field)`. The operands of such a test are folded already. */
  readonly isFolded?: true;
}

/** A test of one field. It holds if one of the field's values passes. */
export interface FieldCondition extends ComparedField {
  /** `=` takes any of its operands, `there` has none, and all others have one. */
  readonly operator: "there" | "=" | "<" | "<=" | ">" | ">=" | "^=" | "*=";
  readonly operands: readonly Scalar[];
  /** Set if it holds wherever the test does not. */
  readonly isNegated: boolean;
}

/** It holds if all conditions of one alternative do. */
export interface Disjunction {
  readonly anyOf: readonly (readonly Condition[])[];
  /** Set only by the planner: it then holds if no alternative does. */
  readonly isNegated: boolean;
}

export type Condition = FieldCondition | Disjunction;

/** Returns whether a condition is a test of one field. */
export function isOfField(condition: Condition): condition is FieldCondition {
  return !("anyOf" in condition);
}

/** Returns the tests that every match must pass: those outside parentheses. */
export function requiredTests(where: readonly Condition[]): readonly FieldCondition[] {
  return where.every(isOfField) ? where : where.filter(isOfField);
}

/** Returns the tests at every depth. */
export function allTests(where: readonly Condition[]): readonly FieldCondition[] {
  if (where.every(isOfField)) return where;
  return where.flatMap((one) => isOfField(one) ? one : allTests(one.anyOf.flat()));
}

/** Returns whether a condition tests only segments of the key. */
export function isOfKey(condition: Condition): boolean {
  return allTests([condition]).every(({ field }) => typeof field === "number");
}

/** Returns conditions with each test converted. */
export function mapTests(
  where: readonly Condition[],
  convert: (test: FieldCondition) => FieldCondition,
): Condition[] {
  return where.map((one) =>
    isOfField(one)
      ? convert(one)
      : { ...one, anyOf: one.anyOf.map((all) => mapTests(all, convert)) }
  );
}

/**
 * Returns the conditions of one **branch** for each alternative of the condition at a place. A branch excludes the
 * alternatives before its own, so each match is in exactly one.
 */
export function branchesOf(where: readonly Condition[], place: number): Condition[][] {
  const split = where[place];
  if (isOfField(split) || split.isNegated) return [];
  const anyOf = alternativesOf(split);
  return anyOf.map((alternative, number) => [
    ...where.toSpliced(place, 1),
    ...alternative,
    ...number === 0 ? [] : [{ anyOf: anyOf.slice(0, number), isNegated: true }],
  ]);
}

/** Returns the alternatives of a condition without redundant parentheses, which would hide tests from the planner. */
function alternativesOf(condition: Condition): (readonly Condition[])[] {
  if (isOfField(condition) || condition.isNegated) return [[condition]];
  return condition.anyOf.flatMap((all) => {
    if (all.length === 1) return alternativesOf(all[0]);
    return [all.flatMap((one) => {
      const [first, second] = alternativesOf(one);
      return second === undefined ? first : [one];
    })];
  });
}

/** Returns whether release 0.6.0 would misread a condition, so that it requires peer protocol 20. */
export function needsProtocol20(condition: Condition): boolean {
  return !isOfField(condition) || condition.isFolded === true || condition.operator === "*=";
}
