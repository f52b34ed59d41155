/**
 * Versions, times and durations as text.
 *
 * A version is the time of a commit in microseconds since 1970. As a versionstamp it has 20 hex
 * digits: eight bytes of the version and two zero bytes.
 *
 * @module
 */

/** A version that no commit has: a condition on it never holds. */
export const versionNever = 0;

const microsPerSecond = 1_000_000;
const versionstampPattern = /^[0-9a-f]{16}0000$/;
const timePattern =
  /^(\d{4})-(\d\d)-(\d\d)[Tt](\d\d):(\d\d):(\d\d)(?:\.(\d{1,6})\d{0,3})?(?:[Zz]|([+-])(\d\d):(\d\d))$/;
const durationPattern = /^(\d{1,15})(ms|s|m|h|d)$/;
/** Units of durations, the largest first. */
const unitsMs: Readonly<Record<string, number>> = {
  d: 86_400_000,
  h: 3_600_000,
  m: 60_000,
  s: 1_000,
  ms: 1,
};
const hexCodes = new TextEncoder().encode("0123456789abcdef");
const quotedCodes = [...new TextEncoder().encode(`"${"0".repeat(20)}"`)];

let cachedVersion = -1;
let cachedText = "";

/** Returns the versionstamp of a version, a safe integer from 0 up. */
export function versionstampText(version: number): string {
  return quotedVersionstamp(version).slice(1, 21);
}

/**
 * Returns a versionstamp in double quotes. It is built in one step, because the runtime has to flatten a
 * concatenated string to validate a header. It is cached, because the response to a write needs it three times.
 */
export function quotedVersionstamp(version: number): string {
  if (version === cachedVersion) return cachedText;
  let high = Math.floor(version / 2 ** 32);
  let low = version | 0;
  for (let at = 8; at > 0; at--, high >>>= 4, low >>>= 4) {
    quotedCodes[at] = hexCodes[high & 15];
    quotedCodes[at + 8] = hexCodes[low & 15];
  }
  cachedVersion = version;
  return cachedText = String.fromCharCode(...quotedCodes);
}

const dateCacheSize = 1_024;
const cachedSeconds = new Float64Array(dateCacheSize).fill(NaN);
const cachedDates = new Array<string>(dateCacheSize).fill("");

/** Returns a time as an HTTP date. It is cached: formatting one takes longer than reading a key. */
export function httpDate(seconds: number): string {
  const at = seconds & (dateCacheSize - 1);
  if (cachedSeconds[at] !== seconds) {
    cachedSeconds[at] = seconds;
    cachedDates[at] = new Date(seconds * 1_000).toUTCString();
  }
  return cachedDates[at];
}

/** Returns the version of a versionstamp; `undefined` for any other text. */
export function parseVersionstamp(text: string): number | undefined {
  if (!versionstampPattern.test(text)) return undefined;
  const version = Number.parseInt(text.slice(0, 16), 16);
  return Number.isSafeInteger(version) ? version : undefined;
}

/**
 * Returns the version that a condition names; `undefined` for a text that is not 20 hex digits. A
 * versionstamp that no commit can have is `versionNever`.
 */
export function parseConditionVersion(text: string): number | undefined {
  return /^[0-9a-f]{20}$/.test(text) ? parseVersionstamp(text) ?? versionNever : undefined;
}

let secondKept = -1;
let secondText = "";

/** Returns the time of a version in RFC 3339, UTC, to the microsecond. */
export function timeText(version: number): string {
  const second = Math.floor(version / microsPerSecond);
  // Neighbours in a list often share their second.
  if (second !== secondKept) {
    secondKept = second;
    secondText = new Date(second * 1_000).toISOString().slice(0, 19);
  }
  return `${secondText}.${String(version % microsPerSecond).padStart(6, "0")}Z`;
}

/**
 * Returns the version of an RFC 3339 time: 0 for times before 1970, the largest safe integer for
 * times that no version can have, and `undefined` for any other text.
 */
export function parseTime(text: string): number | undefined {
  const match = timePattern.exec(text);
  if (match === null) return undefined;
  const [year, month, day, hour, minute, second] = match.slice(1, 7).map(Number);
  const [fraction = "", sign, offsetHour = "0", offsetMinute = "0"] = match.slice(7);
  if (hour > 23 || minute > 59 || second > 59) return undefined;
  if (Number(offsetHour) > 23 || Number(offsetMinute) > 59) return undefined;
  const date = new Date(0);
  // `Date.UTC` would move the years 0 to 99 to 1900.
  date.setUTCFullYear(year, month - 1, day);
  // A day that the month does not have has become a day of the next month.
  if (date.getUTCMonth() !== month - 1 || date.getUTCDate() !== day) return undefined;
  date.setUTCHours(hour, minute, second);
  const offsetMs = (Number(offsetHour) * 60 + Number(offsetMinute)) * unitsMs.m;
  const timeMs = date.getTime() - (sign === "-" ? -offsetMs : offsetMs);
  const micros = timeMs * 1_000 + Number(fraction.padEnd(6, "0"));
  return Math.min(Math.max(micros, 0), Number.MAX_SAFE_INTEGER);
}

/** Returns the version that a versionstamp or a time names; `undefined` for any other text. */
export function parseMoment(text: string): number | undefined {
  return parseVersionstamp(text) ?? parseTime(text);
}

/** Returns the fields that name the oldest readable version in a body. */
export function oldestDetails(
  oldestVersion: number | undefined,
): { oldest: string; oldestTime: string } | undefined {
  if (oldestVersion === undefined) return undefined;
  return { oldest: versionstampText(oldestVersion), oldestTime: timeText(oldestVersion) };
}

/** Returns the milliseconds of a duration such as `500ms` or `30d`; `undefined` for any other text. */
export function parseDurationMs(text: string): number | undefined {
  const match = durationPattern.exec(text);
  return match === null ? undefined : Number(match[1]) * unitsMs[match[2]];
}

/** Returns a duration in whole numbers of the largest unit that fits, rounded to milliseconds. */
export function durationText(durationMs: number): string {
  const wholeMs = Math.round(durationMs);
  if (wholeMs === 0) return "0s";
  const [unit, unitMs] = Object.entries(unitsMs).find(([, ms]) => wholeMs % ms === 0) ?? ["ms", 1];
  return `${wholeMs / unitMs}${unit}`;
}
