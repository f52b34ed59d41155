/**
 * Reads dates as people and spreadsheets write them, such as `3/1/2024 2:30 PM` and `1-Mar-24`.
 *
 * @module
 */

export const dateOrders = ["dmy", "mdy"] as const;
export type DateOrder = typeof dateOrders[number];

/** A date in a notation other than ISO 8601. */
export interface LocalDate {
  /** As written: two or four digits. */
  readonly year: string;
  /** The month and the day, or in either order if `needsOrder` is set. */
  readonly numbers: readonly [number, number];
  readonly needsOrder: boolean;
  /** The time and the offset in ISO 8601, or empty. */
  readonly time: string;
}

const lengthMax = 64;
/** As in POSIX `strptime`, 69 is 1969 and 68 is 2068. */
const firstShortYear = 69;
const months = [
  ...["january", "february", "march", "april", "may", "june", "july", "august", "september"],
  ...["october", "november", "december"],
];
const weekday = /^(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? /i;
const clock =
  /(?:,? |T)(\d\d?)(:\d\d(?::\d\d(?:[.,]\d+)?)?)(?:\s?([AP])M)?(?: ?(Z|UTC|GMT|[-+]\d\d(?::?\d\d)?))?$/i;
/** `1.2.24` is more likely a version number. */
const yearLast = /^(?!\d\.\d\d?\.\d\d$|\d\d\.\d\.\d\d$)(\d\d?)([-/.]) ?(\d\d?)\2 ?(\d{4}|\d\d)$/;
const yearFirst = /^(\d{4})([-/.])(\d\d?)\2(\d\d?)$/;
const dayAndName = /^(\d\d?)\.?[- ]([a-z]{3,9})\.?,?[- ](\d{4}|\d\d)$/i;
const nameAndDay = /^([a-z]{3,9})\.? (\d\d?)(?:st|nd|rd|th)?,? (\d{4})$/i;

/** Returns undefined for other text. The day is not checked against the length of its month. */
export function parseLocalDate(text: string): LocalDate | undefined {
  if (text.length > lengthMax) return undefined;
  const [written = "", hour, rest, half, zone = ""] = clock.exec(text) ?? [];
  const date = parseDate(text.slice(0, text.length - written.length).replace(weekday, ""));
  if (date === undefined) return undefined;
  const { numbers } = date;
  if (numbers.includes(0) || Math.min(...numbers) > 12 || Math.max(...numbers) > 31) {
    return undefined;
  }
  if (written === "") return { ...date, time: "" };
  if (half !== undefined && Number(hour) > 12) return undefined;
  const hours = half === undefined ? Number(hour) : Number(hour) % 12 + (/p/i.test(half) ? 12 : 0);
  return { ...date, time: `T${padded(hours, 2)}${rest}${zone.replace(/GMT/i, "Z")}` };
}

/** Returns the date in ISO 8601. `order` matters only if the date needs one. */
export function isoText({ year, numbers, needsOrder, time }: LocalDate, order?: DateOrder): string {
  const [month, day] = needsOrder && order === "dmy" ? numbers.toReversed() : numbers;
  const century = year.length > 2 ? "" : Number(year) < firstShortYear ? "20" : "19";
  return `${century}${year}-${padded(month, 2)}-${padded(day, 2)}${time}`;
}

/** Returns the order that a day beyond 12 proves. */
export function provenOrder({ numbers, needsOrder }: LocalDate): DateOrder | undefined {
  if (!needsOrder) return undefined;
  return numbers[0] > 12 ? "dmy" : numbers[1] > 12 ? "mdy" : undefined;
}

/** Returns a number with leading zeros. */
export function padded(value: number, length: number): string {
  return String(value).padStart(length, "0");
}

function parseDate(text: string): Omit<LocalDate, "time"> | undefined {
  const date = (year: string, first: string | number, second: string, needsOrder = false) => (
    { year, numbers: [Number(first), Number(second)] as const, needsOrder }
  );
  let match = yearLast.exec(text);
  if (match !== null) return date(match[4], match[1], match[3], true);
  match = yearFirst.exec(text);
  if (match !== null) return date(match[1], match[3], match[4]);
  match = dayAndName.exec(text);
  if (match !== null) return date(match[3], monthOf(match[2]), match[1]);
  match = nameAndDay.exec(text);
  return match === null ? undefined : date(match[3], monthOf(match[1]), match[2]);
}

/** Returns 0 for an unknown name. */
function monthOf(name: string): number {
  return months.findIndex((month) => month.startsWith(name.toLowerCase())) + 1;
}
