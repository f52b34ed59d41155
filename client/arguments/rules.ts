/**
 * The rules that arguments and options must meet. `signatures.ts` assigns them to the methods.
 *
 * A message never quotes a string, because it may be a token.
 *
 * @module
 */
import { durationAdviceOf } from "../core/time.ts";

/** Returns what is wrong with a value, as a sentence about `name`; undefined if it is valid. */
export type Rule = (given: unknown, name: string) => string | undefined;

/** A rule for each field of a type, so that the compiler reports a field without one. */
export type Rules<Shape> = { readonly [Name in keyof Required<Shape>]: Rule };

/** The rule of an object with named fields. */
export type FieldsRule = Rule & { readonly fields: Readonly<Record<string, Rule>> };

export type Fields = Readonly<Record<string, unknown>>;

const unpairedSurrogate = /\p{Cs}/u;

/** Returns the rule that a test must hold. */
export function expecting(expected: string, test: (given: unknown) => boolean): Rule {
  return (given, name) => test(given) ? undefined : `${name} must be ${expected}`;
}

/** Accepts `undefined` as an omission. Not for conditions and selectors, whose omission widens a call. */
export function optional(rule: Rule): Rule {
  return (given, name) => given === undefined ? undefined : rule(given, name);
}

/** As `optional`, for what programs commonly get from an API that returns null. */
export function nullable(rule: Rule): Rule {
  return (given, name) => given === undefined || given === null ? undefined : rule(given, name);
}

export function listOf(rule: Rule): Rule {
  return (given, name) => {
    if (!Array.isArray(given)) return `${name} must be an array`;
    for (const item of given) {
      const mistake = rule(item, `each element of ${name}`);
      if (mistake) return mistake;
    }
    return undefined;
  };
}

export function oneOf(...words: readonly string[]): Rule {
  const expected = words.map((word) => `"${word}"`).join(" or ");
  return expecting(expected, (given) => words.includes(given as string));
}

/**
 * Returns the rule for a plain object with only the given fields.
 *
 * @param together Returns what is wrong with a combination of valid fields.
 */
export function fieldsOf<Shape>(
  rules: Rules<Shape>,
  together?: (given: Shape) => string | undefined,
): FieldsRule {
  const known = new Map<string, Rule>(Object.entries(rules));
  const list = [...known.keys()].join(", ");
  const rule: Rule = (given, name) => {
    if (!isPlain(given)) return `${name} must be a plain object, with any of: ${list}`;
    for (const field of Object.getOwnPropertyNames(given)) {
      const fieldRule = known.get(field);
      if (!fieldRule) return `${name} cannot have ${field}, only: ${list}`;
      const mistake = fieldRule(given[field], field);
      if (mistake) {
        return given[field] === undefined
          ? `${field} is undefined; omit it if none is meant, or else ${mistake}`
          : mistake;
      }
    }
    return together?.(given as Shape);
  };
  return Object.assign(rule, { fields: rules });
}

/** Returns true for an object that inherits nothing but `Object.prototype`, which under Jest may be another realm's. */
export function isPlain(given: unknown): given is Fields {
  if (typeof given !== "object" || given === null) return false;
  const prototype = Object.getPrototypeOf(given);
  return prototype === Object.prototype || prototype === null ||
    (Object.getPrototypeOf(prototype) === null && Object.hasOwn(prototype, "isPrototypeOf"));
}

/** Names a value that JSON cannot represent, for an error. */
export function describe(given: unknown): string {
  return Object(given) === given
    ? `an instance of ${Object.getPrototypeOf(given)?.constructor?.name || "a class"}`
    : String(given);
}

/** UTF-8 has no encoding for half of a surrogate pair. */
export function isText(given: unknown): given is string {
  return typeof given === "string" && !unpairedSurrogate.test(given);
}

/** For an argument whose content the method validates itself. */
export const defined: Rule = expecting("given", (given) => given !== undefined);
export const flag: Rule = expecting("true or false", (given) => typeof given === "boolean");
export const callback: Rule = expecting("a function", (given) => typeof given === "function");
export const text: Rule = expecting("a string without unpaired surrogates", isText);
export const word: Rule = expecting(
  "a non-empty string without unpaired surrogates",
  (given) => given !== "" && isText(given),
);
export const count: Rule = expecting(
  "a whole number",
  (given) => given === Infinity || (Number.isInteger(given) && given as number >= 0),
);
export const operand: Rule = expecting(
  "a finite number or a bigint",
  (given) => Number.isFinite(given) || typeof given === "bigint",
);
export const signal: Rule = expecting(
  "an AbortSignal",
  (given) => typeof (given as AbortSignal | undefined)?.aborted === "boolean",
);
export const moment: Rule = expecting(
  "a version, a Date or a time such as 2026-11-23T08:00:00Z",
  (given) => given instanceof Date || (typeof given === "string" && given !== ""),
);
export const version: Rule = expecting(
  "a version, or null for a key without a value, as in entry?.version ?? null",
  (given) => given === null || (typeof given === "string" && given !== ""),
);

/** Checks only that there is a unit. The reader of the duration checks the rest. */
export const duration: Rule = (given, name) =>
  given === 0 || given === "0" || (typeof given === "string" && Number.isNaN(Number(given)))
    ? undefined
    : `${name} is not a duration: ${durationAdviceOf(given)}`;

/** Elsewhere 0 may mean no limit, while here every call would time out. */
export const timeout: Rule = (given, name) =>
  duration(given, name) ??
    (/^[0.]+[a-z]*$/.test(`${given}`) ? `${name} must be above 0, such as "10s"` : undefined);
