/**
 * Converts users' numbers between JSON text and the formats that have only doubles and 64-bit integers.
 *
 * @module
 */
import { finishSteps, parseUserJson } from "../../storage/env/mod.ts";
import { calculate } from "../node/values.ts";
import { exactNumber, isRawNumber, parseExactJsonInSteps, roundedNumber } from "./exact_json.ts";
import type { BodyForm } from "./forms.ts";

/** Matches all JSON that has a number beyond 2^53. */
const largeNumberPattern = /(?:^|[:,[])\s*-?(?:9\d{15}|\d{17}|[\d.]+[eE]\+?\d)/;
/** Matches all JSON that has the name `__proto__`, also with escaped letters. */
const prototypeNamePattern = /__proto__|\\u00[5-7]/;
const safeIntegerMax = BigInt(Number.MAX_SAFE_INTEGER);
const int64Min = -(2n ** 63n);
const uint64Max = 2n ** 64n - 1n;

/** Returns the text of a finite number in a parsed request, or undefined for any other value. */
export function numberText(value: unknown): string | undefined {
  if (typeof value !== "bigint" && !Number.isFinite(roundedNumber(value))) return undefined;
  return isRawNumber(value) ? value.rawJSON : String(value);
}

/** Returns the double for a JSON number, or undefined if that would change a number beyond 2^53. */
export function doubleOf(text: string): number | undefined {
  const number = Number(text);
  const isKept = Math.abs(number) <= Number.MAX_SAFE_INTEGER ||
    calculate("add", text, String(-number)) === "0";
  return isKept ? number : undefined;
}

/** Returns a calculated number for a response. In MessagePack, one that no numeric type holds is a string. */
export function responseNumber(number: number | bigint | string, form: BodyForm): number {
  if (Number.isSafeInteger(number)) return number as number;
  const text = String(number);
  // The result is only for the encoder of the response, and stands where a schema has a number.
  return (form === "msgpack" ? packableNumber(text) ?? text : exactNumber(text)) as number;
}

/**
 * Parses JSON for a MessagePack response. Returns undefined if it is invalid, has a number that does not fit, or
 * has a field named `__proto__`, for which JavaScript decoders reject the message or rename the field.
 */
export function packableJson(text: string): unknown {
  try {
    const value = largeNumberPattern.test(text)
      ? finishSteps(parseExactJsonInSteps(text, requirePackable))
      : parseUserJson(text);
    return prototypeNamePattern.test(text) && hasPrototypeName(value) ? undefined : value;
  } catch {
    return undefined;
  }
}

function hasPrototypeName(value: unknown): boolean {
  return typeof value === "object" && value !== null &&
    (Object.hasOwn(value, "__proto__") || Object.values(value).some(hasPrototypeName));
}

function requirePackable(text: string): number | bigint {
  const number = packableNumber(text);
  if (number === undefined) throw new RangeError("MessagePack has no type for the number");
  return number;
}

function packableNumber(text: string): number | bigint | undefined {
  if (!/^-?\d{16,20}$/.test(text)) return doubleOf(text);
  const integer = BigInt(text);
  const isWide = integer > 0n
    ? integer > safeIntegerMax && integer <= uint64Max
    : -integer > safeIntegerMax && integer >= int64Min;
  return isWide ? integer : doubleOf(text);
}
