/**
 * Integers beyond 2^53, which a JavaScript number cannot hold.
 *
 * With the option `bigint` they are read and written as bigints. Without it they are read as the nearest number, and
 * the client refuses to write that number back. Node 20 has no `JSON.rawJSON`, so digits pass through marked strings.
 *
 * @module
 */
import { AnkyloError } from "./errors.ts";

const mayHaveLargeInteger = /[:,[]\s*-?\d{16}/;
const tokenPattern = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[-+.\deE]*/g;
const roundedCountMax = 100_000;

/** Parses responses and prints requests for one client. */
export class JsonCodec {
  readonly #usesBigint: boolean;
  /** The most recent numbers that `parse` has rounded. */
  readonly #rounded = new Set<unknown>();
  readonly #mark = `${crypto.getRandomValues(new Uint32Array(4)).join("-")}:`;

  constructor(usesBigint = false) {
    this.#usesBigint = usesBigint;
  }

  /** As `Response.json`. */
  async read<Parsed>(response: Response): Promise<Parsed> {
    // A stub for the option `fetch` may implement only `json`.
    return response.text ? this.parse(await response.text()) : await response.json();
  }

  /** As `JSON.parse`. */
  parse<Parsed>(json: string): Parsed {
    if (!mayHaveLargeInteger.test(json)) return JSON.parse(json);
    const mark = this.#mark;
    const marked = json.replace(tokenPattern, (token) => {
      if (!/^-?\d{16,}$/.test(token) || Number.isSafeInteger(+token)) return token;
      if (this.#usesBigint) return `"${mark}${token}"`;
      if (`${+token}` !== token) this.#rounded.add(+token);
      return token;
    });
    for (const oldest of this.#rounded) {
      if (this.#rounded.size <= roundedCountMax) break;
      this.#rounded.delete(oldest);
    }
    if (marked === json) return JSON.parse(json);
    return JSON.parse(
      marked,
      (_, value) =>
        typeof value === "string" && value.startsWith(mark)
          ? BigInt(value.slice(mark.length))
          : value,
    );
  }

  /** As `JSON.stringify`. `check` sees each original item other than a bigint. @throws {AnkyloError} */
  stringify(
    value: unknown,
    check?: (holder: Record<string, unknown>, name: string) => void,
  ): string {
    const [mark, rounded, usesBigint] = [this.#mark, this.#rounded, this.#usesBigint];
    let isMarked = false;
    const json = JSON.stringify(value, function (this: Record<string, unknown>, name, shown) {
      const given = this[name];
      if (typeof given === "bigint" ? !usesBigint : rounded.has(given)) throw inexact(given);
      if (typeof given !== "bigint") {
        check?.(this, name);
        return shown;
      }
      isMarked = true;
      return mark + given;
    });
    return isMarked ? json.replace(new RegExp(`"${mark}(-?\\d+)"`, "g"), "$1") : json;
  }

  /** Returns whether a parsed value contains a number that was rounded. */
  hasRounded(value: unknown): boolean {
    return this.#rounded.size > 0 && largeNumbersIn(value).some((one) => this.#rounded.has(one));
  }
}

/** Returns the numbers beyond 2^53 in a value. */
export function largeNumbersIn(value: unknown): number[] {
  if (typeof value === "number") return Math.abs(value) > Number.MAX_SAFE_INTEGER ? [value] : [];
  const isParent = typeof value === "object" && value && !(value instanceof Uint8Array);
  return isParent ? Object.values(value).flatMap(largeNumbersIn) : [];
}

/** Returns the error for a number that the client cannot write exactly. */
export function inexact(number: unknown): AnkyloError {
  const message =
    `Cannot store ${number} exactly: connect with { bigint: true } to use integers beyond 2^53`;
  return new AnkyloError("invalid", message, { code: "inexact_number" });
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
