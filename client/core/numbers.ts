/**
 * Integers beyond 2^53, which a JavaScript number cannot hold.
 *
 * With the option `bigint` they are read and written as bigints, and with `roundIntegers` they are read as the nearest
 * number. By default, reading one fails unless a number prints as the same digits, as every double that a JavaScript
 * program has stored does. A response may serve several calls, so `parse` leaves bigints in it, and `exact` fails only
 * the call that would return one.
 *
 * @module
 */
import { AnkyloError } from "./errors.ts";
import type { ConnectOptions } from "../types.ts";

/** TypeScript does not declare this function yet. */
declare const JSON: typeof globalThis.JSON & { rawJSON(text: string): unknown };

/** A reviver makes parsing several times slower, so this skips most digits in strings, such as those of a key. */
const mayHaveLargeInteger = /[:,[]\s*-?(?:9\d{15}|\d{17,})\s*[,\]}]/;
const bigintAdvice = "connect with { bigint: true } to use integers beyond 2^53";

/** Parses responses and prints requests for one client. */
export class JsonCodec {
  readonly #usesBigint: boolean;
  readonly #rounds: boolean;
  /** Until `parse` has left a bigint that the program did not ask for, `exact` has nothing to find. */
  #hasParsedInexact = false;

  constructor({ bigint = false, roundIntegers = false }: ConnectOptions = {}) {
    // Such a runtime gives a reviver no source text either, so `parse` would round large integers.
    if (JSON.rawJSON === undefined) {
      const message = "Cannot run the client: this runtime lacks JSON.rawJSON; use Node.js 26 or " +
        "another current runtime";
      throw new AnkyloError("invalid", message);
    }
    this.#usesBigint = bigint;
    this.#rounds = roundIntegers;
  }

  /** As `Response.json`. */
  async read<Parsed>(response: Pick<Response, "text" | "json">): Promise<Parsed> {
    // A stub for the option `fetch` may implement only `json`.
    return response.text ? this.parse(await response.text()) : await response.json();
  }

  /** As `JSON.parse`. Pass a part of the result through `exact` before the program sees it. */
  parse<Parsed>(json: string): Parsed {
    if (this.#rounds || !mayHaveLargeInteger.test(json)) return JSON.parse(json);
    return JSON.parse(json, (_: string, item: unknown, context?: { source?: string }) => {
      if (typeof item !== "number" || Number.isSafeInteger(item)) return item;
      const digits = context?.source ?? "";
      if (!/^-?\d+$/.test(digits) || (!this.#usesBigint && `${item}` === digits)) return item;
      this.#hasParsedInexact = !this.#usesBigint;
      return BigInt(digits);
    });
  }

  /** Returns a parsed value. @throws {AnkyloError} `invalid` if a number cannot hold one of its integers. */
  exact<Value>(value: Value, key?: string): Value {
    if (!this.#hasParsedInexact || !hasBigint(value)) return value;
    throw new AnkyloError(
      "invalid",
      `Cannot read ${key === undefined ? "the result" : JSON.stringify(key)} exactly: ` +
        `${bigintAdvice}, or with { roundIntegers: true } to round them`,
      { code: "inexact_number", ...key !== undefined && { key } },
    );
  }

  /** As `JSON.stringify`. `check` sees each original item other than a bigint. @throws {AnkyloError} */
  stringify(
    value: unknown,
    check?: (holder: Record<string, unknown>, name: string) => void,
  ): string {
    const usesBigint = this.#usesBigint;
    function replacer(this: Record<string, unknown>, name: string, shown: unknown): unknown {
      const given = this[name];
      if (typeof given !== "bigint") {
        check?.(this, name);
        return shown;
      }
      if (!usesBigint) {
        const message = `Cannot store ${given}${
          locationOf(value, this, name)
        } exactly: ${bigintAdvice}`;
        throw new AnkyloError("invalid", message, { code: "inexact_number" });
      }
      return JSON.rawJSON(`${given}`);
    }
    try {
      return JSON.stringify(value, replacer);
    } catch (error) {
      // These come from a value that is circular or too deep.
      if (!(error instanceof TypeError || error instanceof RangeError)) throw error;
      throw new AnkyloError(
        "invalid",
        `Cannot store the value: ${error.message}`,
        undefined,
        error,
      );
    }
  }
}

/** Returns the words that name a member of `holder` within a value, for an error. Empty for the value itself. */
export function locationOf(value: unknown, holder: object, name: string): string {
  const paths = new Map<unknown, string>([[value, ""]]);
  for (const [item, path] of paths) {
    if (item === holder) return ` in the field ${path}${name}`;
    for (const [step, child] of Object.entries(item ?? {})) {
      if (typeof child === "object" && !paths.has(child)) paths.set(child, `${path}${step}.`);
    }
  }
  return "";
}

function hasBigint(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return typeof value === "bigint";
  return !(value instanceof Uint8Array) && Object.values(value).some(hasBigint);
}

/** Adds in decimal, as the server does. Returns a bigint for an integer beyond 2^53. */
export function decimalSum(left: number | bigint, right: number | bigint): number | bigint {
  const rounded = Number(left) + Number(right);
  if (!Number.isFinite(rounded)) return rounded;
  const parts = [left, right].map((number) => {
    const [mantissa, power = 0] = `${number}`.split("e");
    const [whole, fraction = ""] = mantissa.split(".");
    return { digits: whole + fraction, exponent: +power - fraction.length };
  });
  const least = Math.min(0, parts[0].exponent, parts[1].exponent);
  const [first, second] = parts.map(({ digits, exponent }) =>
    BigInt(digits + "0".repeat(exponent - least))
  );
  const sum = Number(`${first + second}e${least}`);
  return least === 0 && !Number.isSafeInteger(sum) ? first + second : sum;
}
