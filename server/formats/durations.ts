/**
 * Parses and prints durations, for flags, settings and HTTP requests alike.
 *
 * @module
 */

/** Largest first. The first name is the one that is printed. */
const units: readonly (readonly [number, ...string[]])[] = [
  [604_800_000, "w", "wk", "wks", "week", "weeks"],
  [86_400_000, "d", "day", "days"],
  [3_600_000, "h", "hr", "hrs", "hour", "hours"],
  [60_000, "m", "min", "mins", "minute", "minutes"],
  [1_000, "s", "sec", "secs", "second", "seconds"],
  [1, "ms", "msec", "msecs", "millisecond", "milliseconds"],
];
const unitsMs = new Map(units.flatMap(([ms, ...names]) => names.map((name) => [name, ms])));
/** Earlier releases cannot read weeks. */
const printedUnits = units.slice(1);

const textLengthMax = 100;
const barePattern = /^\d+(?:\.\d+)?$/;
const simplePattern = /^(\d{1,15})(ms|s|m|h|d)$/;
const leadingMinutePattern = /^\s*[\d.]+[\s+]*m(?![a-z])/;
/** A form encoder writes a space as a plus sign. */
const termPattern = /(\d+(?:\.\d+)?|\.\d+)[\s+]*([a-z]+)(?:[\s+]+(?=\d))?/giy;
const isoPattern = /^P([\d.]+W)?([\d.]+D)?(?:T([\d.]+H)?([\d.]+M)?([\d.]+S)?)?$/;

/**
 * Returns the milliseconds of a duration such as `500ms`, `1h30m`, `1.5 hours` or `PT90M`; `undefined` for any other
 * text. Fractions of a millisecond are rounded, but never to zero, which turns many settings off.
 */
export function parseDurationMs(text: string): number | undefined {
  // Clients send this form with every request.
  const simple = simplePattern.exec(text);
  const durationMs = simple === null
    ? sumOfTerms(text.trim())
    : Number(simple[1]) * (unitsMs.get(simple[2]) ?? NaN);
  return Number.isSafeInteger(durationMs) ? durationMs : undefined;
}

/**
 * Like {@linkcode parseDurationMs}, for `keep`: how long data is kept. Someone who means months must not get minutes,
 * so `m` needs a larger unit before it, as in `1h30m`.
 */
export function parseKeepMs(text: string): number | undefined {
  return leadingMinutePattern.test(text) ? undefined : parseDurationMs(text);
}

/** Returns a duration in a form that {@linkcode parseKeepMs} reads. */
export function keepText(durationMs: number): string {
  return durationText(durationMs).replace(/m$/, "min");
}

/** Like {@linkcode durationHint}, for `keep`. */
export function keepHint(text: string): string {
  return leadingMinutePattern.test(text)
    ? "; m could mean minutes or months, so write min for minutes, and months as days, such as 180d"
    : durationHint(text);
}

/** Returns a duration in whole numbers of the largest unit that fits, rounded to milliseconds. */
export function durationText(durationMs: number): string {
  const wholeMs = Math.round(durationMs);
  if (wholeMs === 0) return "0s";
  const [unitMs, unit] = printedUnits.find(([ms]) => wholeMs % ms === 0) ?? [1, "ms"];
  return `${wholeMs / unitMs}${unit}`;
}

/** Returns the end of an error message that explains why a duration is ambiguous, or "". */
export function durationHint(text: string): string {
  if (text.length > textLengthMax || parseDurationMs(text) !== undefined) return "";
  if (/\d,\d/.test(text)) return commaHint;
  if (/\d\s*M\b/.test(text)) {
    return "; M could mean minutes or months, so write min for minutes, and months as days, such as 180d";
  }
  if (/\d[\s+]*(mo|month|y|yr|year)s?\b/i.test(text)) {
    return "; months and years vary in length, so use days";
  }
  if (barePattern.test(text)) return `; the number needs a unit, as in ${text}s or ${text}ms`;
  return /^(\d+[a-z]+\s*)*[\d.]+$/.test(text) ? "; the number needs a unit" : "";
}

/** The end of an error message about a number with a comma. */
export const commaHint = "; a comma could separate decimals or thousands, so write 1.5 or 1500";

function sumOfTerms(given: string): number | undefined {
  if (given === "0") return 0;
  if (given.length > textLengthMax) return undefined;
  const text = isoPattern.exec(given)?.slice(1).join("").toLowerCase() ?? given;
  let sumMs = 0;
  let length = 0;
  let previousMs = Infinity;
  for (const [term, count, unit] of text.matchAll(termPattern)) {
    const unitMs = unitsMs.get(unit.toLowerCase());
    if (unitMs === undefined || unitMs >= previousMs) return undefined;
    // A capital M may mean months, unless it follows a larger unit.
    if (unit === "M" && length === 0) return undefined;
    sumMs += Number(count) * unitMs;
    length += term.length;
    previousMs = unitMs;
  }
  if (length === 0 || length < text.length) return undefined;
  return sumMs === 0 ? 0 : Math.max(1, Math.round(sumMs));
}
