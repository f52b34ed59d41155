/**
 * Versions, times and durations as text.
 *
 * A version is the time of a commit in microseconds since 1970. As a versionstamp it has 20 hex
 * digits: eight bytes of the version and two zero bytes.
 *
 * @module
 */
import { durationHint, durationText, parseDurationMs } from "./durations.ts";

export { durationText, parseDurationMs } from "./durations.ts";

/** A version that no commit has: a condition on it never holds. */
export const versionNever = 0;

const microsPerSecond = 1_000_000;
/** A session is accepted for its version, so the last four digits need not be zeros (`sessions.ts`). */
const versionstampPattern = /^[0-9a-f]{20}$/;
/** In a query, a space may arrive as a plus sign, and the plus sign of an offset as a space. */
const timePattern = new RegExp(
  String.raw`^(\d{4})-(\d\d)-(\d\d)[T +](\d\d):(\d\d)(?::(\d\d)(?:[.,](\d{1,6})\d{0,3})?)?[ +]?` +
    String.raw`(?:Z|UTC|GMT|([+-]| (?=\d\d:?\d\d$))(\d\d)(?::?(\d\d))?)` +
    // Go and Java append the name of the zone.
    String.raw`(?:[ +][A-Z]{3,5}|\[[\w/+-]+\])?$`,
  "i",
);
/** A time in UTC as the names in an archive have it. */
const compactPattern = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d\.\d{6})$/;
/** Seconds, milliseconds, microseconds or nanoseconds. From 2001 on, the length identifies the unit. */
const unixPattern = /^@?([1-9]\d{9})(?:\.(\d{1,9})|((?:\d{3}){1,3}))?$/;
const hexCodes = new TextEncoder().encode("0123456789abcdef");
const quotedCodes = [...new TextEncoder().encode(`"${"0".repeat(20)}"`)];

// A cache of its own: consecutive reads share a session version, but not an ETag.
let unquotedVersion = NaN;
let unquotedText = "";
let cachedVersion = -1;
let cachedText = "";

/** Returns the versionstamp of a version, a safe integer from 0 up. */
export function versionstampText(version: number): string {
  if (version === unquotedVersion) return unquotedText;
  unquotedVersion = version;
  return unquotedText = entityTag(version).slice(1, 21);
}

/** Writes the versionstamp of a version and returns its end. It creates no string: the entries of a page mostly differ in it. */
export function writeVersionstamp(view: DataView, start: number, version: number): number {
  const high = Math.floor(version / 2 ** 32) | 0;
  const low = version | 0;
  view.setInt32(start, hexWord(high >>> 16));
  view.setInt32(start + 4, hexWord(high));
  view.setInt32(start + 8, hexWord(low >>> 16));
  view.setInt32(start + 12, hexWord(low));
  view.setInt32(start + 16, 0x3030_3030);
  return start + 20;
}

/** Returns the four hexadecimal digits of the low 16 bits, as a big-endian word. */
function hexWord(bits: number): number {
  return hexCodes[bits >> 12 & 15] << 24 | hexCodes[bits >> 8 & 15] << 16 |
    hexCodes[bits >> 4 & 15] << 8 | hexCodes[bits & 15];
}

/**
 * Returns a versionstamp in double quotes. It is built in one step, because the runtime has to flatten a
 * concatenated string to validate a header. It is cached, because the response to a write needs it three times.
 */
export function entityTag(version: number): string {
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
  if (!versionstampPattern.test(text)) return undefined;
  return text.endsWith("0000") ? parseVersionstamp(text) ?? versionNever : versionNever;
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
 * Returns the version of a date and time with an offset, as in RFC 3339: 0 for times before 1970, the largest safe integer for
 * times that no version can have, and `undefined` for any other text.
 */
export function parseTime(text: string): number | undefined {
  const match = timePattern.exec(text);
  if (match === null) return undefined;
  const [year, month, day, hour, minute, second] = match.slice(1, 7).map((part) =>
    Number(part ?? 0)
  );
  const [fraction = "", sign, offsetHour = "0", offsetMinute = "0"] = match.slice(7);
  if (hour > 23 || minute > 59 || second > 59) return undefined;
  if (Number(offsetHour) > 23 || Number(offsetMinute) > 59) return undefined;
  const date = new Date(0);
  // `Date.UTC` would move the years 0 to 99 to 1900.
  date.setUTCFullYear(year, month - 1, day);
  // A day that the month does not have has become a day of the next month.
  if (date.getUTCMonth() !== month - 1 || date.getUTCDate() !== day) return undefined;
  date.setUTCHours(hour, minute, second);
  const offsetMs = (Number(offsetHour) * 60 + Number(offsetMinute)) * 60_000;
  const timeMs = date.getTime() - (sign === "-" ? -offsetMs : offsetMs);
  const micros = timeMs * 1_000 + Number(fraction.padEnd(6, "0"));
  return Math.min(Math.max(micros, 0), Number.MAX_SAFE_INTEGER);
}

/**
 * Returns the version that a versionstamp or a time names; `undefined` for any other text. It reads every form that does
 * not depend on a time zone.
 *
 * @param nowMs Enables relative times, such as `10 minutes ago` and `5m`.
 */
export function parseMoment(given: string, nowMs?: number): number | undefined {
  const text = given.trim();
  return parseVersionstamp(text) ?? parseTime(text.replace(compactPattern, "$1-$2-$3T$4:$5:$6Z")) ??
    parseUnixTime(text) ?? parseHttpDate(text) ??
    (nowMs === undefined ? undefined : parseRelativeTime(text, nowMs));
}

/** Returns the end of an error message that explains why a time is ambiguous, or "". */
export function momentHint(text: string): string {
  if (/^\d\d?[/.-]\d\d?[/.-]\d{2,4}\b/.test(text)) {
    return "; the order of day and month is ambiguous, so write YYYY-MM-DD";
  }
  if (/^(\d{4}-\d\d-\d\d|(\d{4}-\d\d-\d\d[T +])?\d\d?:[\d:.]+)$/.test(text)) {
    return "; the time zone is unknown, so give the date and time with Z or an offset";
  }
  if (/:\d\d[ +][A-Z]{1,3}[SDE]T$/.test(text)) {
    return "; time zone abbreviations are ambiguous, so give an offset such as +01:00";
  }
  return /^\d+$/.test(text) ? "; a Unix time has 10, 13, 16 or 19 digits" : durationHint(text);
}

type OldestDetails = { oldest: string; oldestTime: string };

/** Returns the fields that name the oldest readable version in a body. */
export function oldestDetails(oldestVersion: number): OldestDetails;
export function oldestDetails(oldestVersion: number | undefined): OldestDetails | undefined;
export function oldestDetails(
  oldestVersion: number | undefined,
): OldestDetails | undefined {
  if (oldestVersion === undefined) return undefined;
  return { oldest: versionstampText(oldestVersion), oldestTime: timeText(oldestVersion) };
}

function parseUnixTime(text: string): number | undefined {
  const match = unixPattern.exec(text);
  if (match === null) return undefined;
  const micros = (match[2] ?? match[3] ?? "").padEnd(6, "0").slice(0, 6);
  return Math.min(Number(match[1] + micros), Number.MAX_SAFE_INTEGER);
}

/** Returns an age in whole seconds, in milliseconds below one second. */
export function ageText(ageMs: number): string {
  return durationText(ageMs < 1_000 ? ageMs : Math.floor(ageMs / 1_000) * 1_000);
}

function parseHttpDate(given: string): number | undefined {
  if (!given.endsWith("GMT")) return undefined;
  const text = given.replaceAll("+", " ");
  const date = new Date(text);
  return date.toUTCString() === text ? parseTime(date.toISOString()) : undefined;
}

function parseRelativeTime(text: string, nowMs: number): number | undefined {
  // `from=0` is more likely to mean the beginning than the present.
  if (text === "0") return undefined;
  const ageMs = parseDurationMs(text.replace(/^(?:now)?-|[\s+]ago$/i, ""));
  return ageMs === undefined ? undefined : Math.max(0, Math.floor(nowMs) - ageMs) * 1_000;
}
