/**
 * Rewrites timestamps as UTC text of a fixed width, because queries and indexes compare text.
 *
 * ISO 8601 gives a year outside 0000 to 9999 a sign, which sorts wrongly. Such a timestamp gets a
 * sort prefix and a space: `Y` and the year, or `/` and the year plus 10^9. The prefixes also sort
 * between PostgreSQL's `-infinity` and `infinity`.
 *
 * @module
 */
import { type DateOrder, isoText, padded, parseLocalDate } from "./local_dates.ts";

export interface Timestamp {
  /** Whole seconds since the Unix epoch. Those of a 64-bit date can exceed 2^53. */
  readonly seconds: bigint;
  /** The digits after the decimal point. */
  readonly fraction: string;
  /** The offset as it was written, or empty. */
  readonly zone: string;
}

export const sortPrefixNote: string =
  "dates outside the years 0000 to 9999, stored with a prefix that keeps them in order";

const pattern =
  /^([-+]?\d{4,9})-(\d\d)-(\d\d)(?:[T ](\d\d):(\d\d)(?::(\d\d)(?:[.,](\d+))?)?( ?(?:Z|UTC|([-+])(\d\d)(?::?([0-5]\d)(?::([0-5]\d))?)?))?)?( BC)?$/i;
/** PostgreSQL, MySQL and Ankylo itself count microseconds. */
const declaredDigitCount = 6;
/** The Gregorian calendar repeats after 400 years, which extends the range of `Date`. */
const cycleSeconds = 146_097n * 86_400n;

/** Parses ISO 8601 and PostgreSQL's default style. A time without an offset is in UTC. */
export function parseTimestamp(text: string): Timestamp | undefined {
  const match = pattern.exec(text);
  if (match === null) return undefined;
  const part = (index: number): number => Number(match[index] ?? 0);
  const year = match[13] === undefined ? part(1) : 1 - part(1);
  const cycles = Math.floor((year - 2_000) / 400);
  const day = new Date(Date.UTC(year - cycles * 400, part(2) - 1, part(3)));
  const isValid = day.getUTCMonth() === part(2) - 1 && part(4) < 24 && part(5) < 60 &&
    part(6) <= 60 && part(10) < 24;
  if (!isValid) return undefined;
  const offset = (match[9] === "-" ? -1 : 1) * (part(10) * 3_600 + part(11) * 60 + part(12));
  const time = part(4) * 3_600 + part(5) * 60 + part(6) - offset;
  return {
    seconds: BigInt(cycles) * cycleSeconds + BigInt(day.getTime() / 1_000 + time),
    fraction: match[7] ?? "",
    zone: match[8] ?? "",
  };
}

/**
 * Converts a value that `--types` declares as a timestamp. Returns undefined if it is none.
 *
 * @throws {TypeError} if the order of day and month is unknown.
 */
export function declaredTimestamp(
  text: string,
  { dateOrder, note }: {
    readonly dateOrder?: DateOrder;
    readonly note?: (text: string) => void;
  },
): string | undefined {
  if (text === "infinity" || text === "-infinity") return text;
  const iso = parseTimestamp(text);
  const local = iso === undefined ? parseLocalDate(text) : undefined;
  if (local?.needsOrder && dateOrder === undefined) {
    throw new TypeError(
      `the date "${text}" needs --date-order dmy (day first) or --date-order mdy (month first)`,
    );
  }
  const timestamp = local === undefined ? iso : parseTimestamp(isoText(local, dateOrder));
  if (timestamp === undefined) return undefined;
  if (local?.year.length === 2) note?.("two-digit years, read as 1969 to 2068");
  if (timestamp.zone === "") note?.("timestamps without an offset, read as UTC");
  if (/[1-9]/.test(timestamp.fraction.slice(declaredDigitCount))) {
    note?.("timestamps truncated to microseconds");
  }
  const sortable = sortableText(timestamp, declaredDigitCount);
  if (hasSortPrefix(sortable)) note?.(sortPrefixNote);
  return sortable;
}

/** Converts milliseconds since the Unix epoch. Returns undefined beyond 64 bits. */
export function timestampOfMs(ms: bigint): Timestamp | undefined {
  if (BigInt.asIntN(64, ms) !== ms) return undefined;
  const rest = (ms % 1_000n + 1_000n) % 1_000n;
  return {
    seconds: (ms - rest) / 1_000n,
    fraction: String(rest).padStart(3, "0"),
    zone: "Z",
  };
}

/** Returns the text with exactly `digitCount` digits of the fraction. */
export function sortableText({ seconds, fraction }: Timestamp, digitCount: number): string {
  const date = new Date(Number(seconds % cycleSeconds) * 1_000);
  const year = date.getUTCFullYear() + Number(seconds / cycleSeconds) * 400;
  const rest = `${date.toISOString().slice(4, 20)}${
    fraction.padEnd(digitCount, "0").slice(0, digitCount)
  }Z`;
  if (year > 9_999) return `Y${padded(year, 9)} +${padded(year, 6)}${rest}`;
  if (year < 0) return `/${padded(1e9 + year, 9)} -${padded(-year, 6)}${rest}`;
  return padded(year, 4) + rest;
}

export function hasSortPrefix(text: string): boolean {
  return text[0] === "Y" || text[0] === "/";
}
