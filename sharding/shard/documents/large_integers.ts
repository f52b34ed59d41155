/**
 * Integers that a double cannot distinguish, such as 64-bit IDs.
 *
 * In a field or a condition, a number with a magnitude from 2^53 up to 10^100 is a bigint, without its fraction. Every
 * other number is a double. Each value therefore has one representation, and `===` and `<` compare correctly.
 *
 * On disk, in exact indexes: never change the bounds.
 *
 * @module
 */
import { readValidJson } from "../../../storage/env/definitions.ts";
import { integerPart } from "../model/decimal.ts";

/** Returns whether the numbers that round to a double are represented as bigints. */
export function isLargeInteger(rounded: number): boolean {
  const magnitude = Math.abs(rounded);
  return magnitude > Number.MAX_SAFE_INTEGER && magnitude < 1e100;
}

/** Returns the value of a JSON number for which `isLargeInteger` holds. */
export function largeIntegerOf(text: string): number | bigint {
  const integer = integerPart(text);
  // 9007199254740991.5 rounds up to 2^53.
  return isLargeInteger(Number(integer)) ? integer : Number(integer);
}

/**
 * Parses valid JSON so that `String` gives the original spelling of each large integer. A reviver recurses, and replicas
 * must agree regardless of their stack size.
 */
export function parseWithIntegerTexts(json: string): object {
  return readValidJson(
    json,
    (text) => isLargeInteger(Number(text)) ? text : Number(text),
  ) as object;
}

/** Returns a copy of a shallow value with bigints. `texts` is the same value from `parseWithIntegerTexts`. */
export function withLargeIntegers(item: unknown, texts: unknown): unknown {
  if (typeof item === "number") return isLargeInteger(item) ? largeIntegerOf(String(texts)) : item;
  if (typeof item !== "object" || item === null) return item;
  const parts = Object.entries(item).map((
    [name, part],
  ) => [name, withLargeIntegers(part, Reflect.get(Object(texts), name))]);
  return Array.isArray(item) ? parts.map(([, part]) => part) : Object.fromEntries(parts);
}
