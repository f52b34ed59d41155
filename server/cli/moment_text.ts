/**
 * Moments and spans of time for people, in the time zone of this machine. `--to` takes a moment as it is printed.
 *
 * @module
 */
import type { PastView } from "../archive/backups_view.ts";
import { parseTime } from "../wire/times.ts";
import { localTimeText } from "./moment_argument.ts";
import { ageText } from "./output.ts";

const microsPerSecond = 1_000_000;
const gapCountMax = 5;
/** Age of the newest moment up to which it counts as now. */
const nowMsMax = 2_000;

/** Returns the offset of this machine's time, such as `+01:00`. */
export function zoneText(atMs: number): string {
  return localTimeText(atMs * 1_000).split(" ")[2];
}

/** Returns a moment such as `2026-12-03 14:05:07`. @param time RFC 3339, as answers have it. */
export function momentText(time: string): string {
  return localSecond(parseTime(time) ?? 0);
}

/** Returns one line about what can be restored: `2026-12-03 03:00:00 to now, but for …`. */
export function reachText(
  { from, to, gaps }: Pick<PastView, "from" | "to" | "gaps">,
  nowMs: number,
): string {
  if (from === null || to === null) return "nothing yet: there is no whole full backup";
  if (from === to) return `only ${localTimeText(parseTime(to) ?? 0)}`;
  // No whole second lies in it.
  if (firstSecond(from) > momentText(to) && Date.parse(to) - Date.parse(from) < 1_000) {
    return [from, to].map((time) => localTimeText(parseTime(time) ?? 0)).join(" to ");
  }
  const ageMs = nowMs - Date.parse(to);
  const end = ageMs <= nowMsMax ? "now" : `${momentText(to)} (${ageText(ageMs)} ago)`;
  const shown = gaps.slice(-gapCountMax).map((gap) => spanText(momentText(gap.from), gap.to));
  if (gaps.length > gapCountMax) shown.unshift(`${gaps.length - gapCountMax} older gaps`);
  const but = shown.length === 0 ? "" : `, but for ${shown.join(" and ")}`;
  return `${firstSecond(from)} to ${end}${but}`;
}

/** Returns a span, without the day of its end if that is the same. */
function spanText(start: string, to: string): string {
  const end = firstSecond(to);
  const [day, clock] = end.split(" ");
  return `${start} to ${start.startsWith(day) ? clock : end}`;
}

/** Returns the first second all of whose moments come after a time. */
function firstSecond(time: string): string {
  return localSecond(Math.ceil((parseTime(time) ?? 0) / microsPerSecond) * microsPerSecond);
}

function localSecond(version: number): string {
  const [day, clock] = localTimeText(version).split(" ");
  return `${day} ${clock.split(".")[0]}`;
}
