/**
 * Moments and spans of time for people, in the time zone of this machine. `--to` takes a moment as it is printed.
 *
 * @module
 */
import type { PastView } from "../../api/archive_tasks/backups_view.ts";
import { parseTime } from "../../formats/times.ts";
import { localTimeText, repeatedVersion } from "./moment_argument.ts";
import { ageText } from "./output.ts";

const gapCountMax = 5;
/** Age of the newest moment up to which it counts as now. */
const nowMsMax = 2_000;

/** Returns the offset of this machine's time, such as `+01:00`. */
export function zoneText(atMs: number): string {
  return localTimeText(atMs * 1_000).split(" ")[2];
}

/**
 * Returns a moment such as `2026-12-03 14:05:07.250000`. It is never rounded, which would name another state, and has
 * an offset if the local time occurs twice.
 *
 * @param time RFC 3339, as responses have it.
 */
export function momentText(time: string): string {
  const version = parseTime(time) ?? 0;
  const text = localTimeText(version);
  return repeatedVersion(version) === undefined ? text.slice(0, text.lastIndexOf(" ")) : text;
}

/** Returns one line about what can be restored: `2026-12-03 03:00:00 to now, but for …`. */
export function reachText(
  { from, to, gaps }: Pick<PastView, "from" | "to" | "gaps">,
  nowMs: number,
): string {
  if (from === null || to === null) return "none yet: there is no complete full backup";
  if (from === to) return `only ${localTimeText(parseTime(to) ?? 0)}`;
  const ageMs = nowMs - Date.parse(to);
  const end = ageMs <= nowMsMax ? "now" : `${momentText(to)} (${ageText(ageMs)} ago)`;
  const shown = gaps.slice(-gapCountMax).map((gap) =>
    `${momentText(gap.from)} to ${momentText(gap.to)}`
  );
  if (gaps.length > gapCountMax) shown.unshift(`${gaps.length - gapCountMax} older gaps`);
  const but = shown.length === 0 ? "" : `, except ${shown.join(" and ")}`;
  return `${momentText(from)} to ${end}${but}`;
}
