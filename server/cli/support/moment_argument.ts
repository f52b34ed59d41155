/**
 * A moment of the past as a person names it: a time of the clock on the wall, or what a list has shown.
 *
 * @module
 */
import { momentHint, parseMoment, parseTime, parseVersionstamp } from "../../formats/times.ts";
import { usageError } from "./cli_error.ts";

/** A moment that was asked for. */
export type AskedMoment =
  /** Everything committed up to this version, itself included. A restore point called `name` takes precedence. */
  | { readonly kind: "version"; readonly version: number; readonly name?: string }
  /** The newest that there is. */
  | { readonly kind: "latest" }
  /** A restore point. */
  | { readonly kind: "point"; readonly name: string };

/** Help text of an option that takes one. */
export const momentHelp =
  '14:05, "yesterday 14:05", "10 minutes ago", 2026-12-03T14:05:00Z, a versionstamp, a restore point, or latest';

const localPattern =
  /^(?:(today|yesterday|\d{4}-\d\d-\d\d)[ t])?(\d{1,2}):(\d\d)(?::(\d\d)(?:\.(\d{1,6})\d{0,3})?)?$/;
const dayPattern = /^(today|yesterday|\d{4}-\d\d-\d\d)$/;
const dayMs = 86_400_000;
const pointPattern = /^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$/;

/**
 * Reads a moment. Without an offset it is a time of this machine's zone; without a day, one of today.
 *
 * @throws {CliError} `invalid_usage`.
 */
export function readMoment(given: string, nowMs: number): AskedMoment {
  const text = given.trim();
  if (text === "latest" || text === "now") return { kind: "latest" };
  const version = parseMoment(text, nowMs) ?? localVersion(text, nowMs);
  // Versionstamps and the times in the names of archive objects always mean a version.
  const isName = pointPattern.test(text) && parseVersionstamp(text) === undefined &&
    withLocalTimes(text) === text;
  if (version !== undefined) return { kind: "version", version, ...isName && { name: text } };
  if (isName) return { kind: "point", name: text };
  throw usageError(
    `Invalid point in time ${JSON.stringify(text)}: use ${momentHelp}${momentHint(text)}`,
  );
}

/** Returns the version of a time in this machine's zone, or of the start of a day; undefined for any other text. @throws {CliError} */
export function localVersion(text: string, nowMs: number): number | undefined {
  const lower = text.trim().toLowerCase();
  if (dayPattern.test(lower)) {
    const date = dateOf(lower, nowMs);
    if (lower.includes("-") && localDay(date) !== lower) return undefined;
    return Math.max(0, date.setHours(0, 0, 0, 0) * 1_000);
  }
  const match = localPattern.exec(lower);
  if (match === null) return undefined;
  const [, day = "today", hour, minute, second = "0", fraction = ""] = match;
  const date = dateOf(day, nowMs);
  const dayOfMonth = date.getDate();
  date.setHours(Number(hour), Number(minute), Number(second), 0);
  // A day that the month does not have, or an hour that is left out when the clocks change.
  const isThere = date.getDate() === dayOfMonth && date.getHours() === Number(hour) &&
    date.getMinutes() === Number(minute) && (!day.includes("-") || localDay(date) === day);
  if (!isThere) throw usageError(`Invalid time ${text}: it does not exist in the local time zone`);
  const version = date.getTime() * 1_000 + Number(fraction.padEnd(6, "0"));
  if (match[1] === undefined && version > nowMs * 1_000) {
    throw usageError(`${text} is in the future; did you mean "yesterday ${text}"?`);
  }
  const twin = repeatedVersion(version);
  if (twin === undefined) return version;
  const choices = [version, twin].map((one) => `"${localTimeText(one)}"`).join(" or ");
  throw usageError(
    `Ambiguous time ${text}: it occurs twice when daylight saving time ends; use ${choices}`,
  );
}

/** Returns the other version with the same local time, when daylight saving time ends; else undefined. */
export function repeatedVersion(version: number): number | undefined {
  const offsetMsAt = (timeMs: number) => new Date(timeMs).getTimezoneOffset() * 60_000;
  const atMs = Math.floor(version / 1_000);
  for (const offsetMs of [atMs - dayMs, atMs + dayMs].map(offsetMsAt)) {
    const shiftMs = offsetMs - offsetMsAt(atMs);
    if (shiftMs !== 0 && offsetMsAt(atMs + shiftMs) === offsetMs) return version + shiftMs * 1_000;
  }
  return undefined;
}

/** Returns a version as a time of this machine's zone, with its offset. */
export function localTimeText(version: number): string {
  const date = new Date(Math.floor(version / 1_000));
  const two = (value: number) => String(value).padStart(2, "0");
  const micros = String(version % 1_000_000).padStart(6, "0");
  const fraction = micros === "000000" ? "" : `.${micros}`;
  const offset = -date.getTimezoneOffset();
  const size = Math.abs(offset);
  const zone = `${offset < 0 ? "-" : "+"}${two(Math.floor(size / 60))}:${two(size % 60)}`;
  const time = [date.getHours(), date.getMinutes(), date.getSeconds()].map(two).join(":");
  return `${localDay(date)} ${time}${fraction} ${zone}`;
}

/** Shows the versions in a message as times of this machine's zone. Names of objects stay as they are. */
export function withLocalTimes(message: string): string {
  const pattern = /(?<![\w/-])(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d\.\d{6})(?![\w-])/g;
  return message.replace(pattern, (name, year, month, day, hour, minute, second) => {
    const version = parseTime(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
    return version === undefined ? name : localTimeText(version);
  });
}

/** Returns some time within a day. */
function dateOf(day: string, nowMs: number): Date {
  const date = day.includes("-") ? new Date(`${day}T12:00:00`) : new Date(nowMs);
  if (day === "yesterday") date.setDate(date.getDate() - 1);
  return date;
}

function localDay(date: Date): string {
  const two = (value: number) => String(value).padStart(2, "0");
  return `${date.getFullYear()}-${two(date.getMonth() + 1)}-${two(date.getDate())}`;
}
