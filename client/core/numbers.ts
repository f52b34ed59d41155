/**
 * Integers beyond 2^53, which a JavaScript number cannot hold.
 *
 * With the option `bigint` they are read and written as bigints. Without it they are read as the nearest number, and
 * the client refuses to write it back to a field of the same name, which would corrupt another program's ID. Counters
 * are exempt, because `add` gives them extra digits even in a program that only uses doubles.
 *
 * Node 20 has no `JSON.rawJSON`, so digits pass through marked strings.
 *
 * @module
 */
import { AnkyloError } from "./errors.ts";

const mayHaveLargeInteger = /[:,[]\s*-?(?:9\d{15}|\d{17})/;
const tokenPattern = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[-+.\deE]*/g;
const roundedCountMax = 100_000;

/** Parses responses and prints requests for one client. */
export class JsonCodec {
  readonly #usesBigint: boolean;
  /** The most recent fields that `parse` has rounded. */
  readonly #rounded = new Set<string>();
  #drawnMark: string | undefined;

  constructor(usesBigint = false) {
    this.#usesBigint = usesBigint;
  }

  /** Drawn at its first use, because workerd provides no random numbers while modules load. */
  get #mark(): string {
    return this.#drawnMark ??= `${crypto.getRandomValues(new Uint32Array(4)).join("-")}:`;
  }

  /** As `Response.json`. */
  async read<Parsed>(response: Response): Promise<Parsed> {
    // A stub for the option `fetch` may implement only `json`.
    return response.text ? this.parse(await response.text()) : await response.json();
  }

  /** As `JSON.parse`. */
  parse<Parsed>(json: string): Parsed {
    if (!mayHaveLargeInteger.test(json)) return JSON.parse(json);
    const [mark, rounded, usesBigint] = [this.#mark, this.#rounded, this.#usesBigint];
    const marked = json.replace(tokenPattern, (token) => {
      if (!/^-?\d{16,}$/.test(token) || Number.isSafeInteger(+token)) return token;
      return usesBigint || `${+token}` !== token ? `"${mark}${token}"` : token;
    });
    if (marked === json) return JSON.parse(json);
    // In a response, users' documents are the objects and arrays named `value`.
    const restore = (holder: Record<string, unknown>, isDocument: boolean) => {
      for (const [name, item] of Object.entries(holder)) {
        if (typeof item === "object" && item) {
          restore(item as typeof holder, isDocument || name === "value");
        } else if (typeof item === "string" && item.startsWith(mark)) {
          const digits = item.slice(mark.length);
          holder[name] = usesBigint ? BigInt(digits) : +digits;
          if (isDocument && !usesBigint) rounded.add(fieldOf(holder, name, +digits));
        }
      }
    };
    const parsed = JSON.parse(marked);
    restore(parsed, false);
    for (const oldest of rounded) {
      if (rounded.size <= roundedCountMax) break;
      rounded.delete(oldest);
    }
    return parsed;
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
      const isRounded = typeof given === "number" && Math.abs(given) > Number.MAX_SAFE_INTEGER &&
        rounded.has(fieldOf(this, name, given));
      if (isRounded || (typeof given === "bigint" && !usesBigint)) {
        throw inexact(`${given}${locationOf(value, this, name)}`);
      }
      if (typeof given !== "bigint") {
        check?.(this, name);
        return shown;
      }
      isMarked = true;
      return mark + given;
    });
    return isMarked ? json.replace(new RegExp(`"${mark}(-?\\d+)"`, "g"), "$1") : json;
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

/** Identifies a number in a field, or at any position of an array. */
function fieldOf(holder: object, name: string, number: number): string {
  return Array.isArray(holder) ? `${number}` : `${number} ${name}`;
}

/** Returns the error for a number that the client cannot write exactly. */
function inexact(number: unknown): AnkyloError {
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
