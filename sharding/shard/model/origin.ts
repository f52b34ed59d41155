/**
 * The origins of a version of a key: the writes that caused its commit, each with its site, token and time.
 *
 * They are stored in the writer of the value or the tombstone, so they last as long as the version, also in archives.
 * An origin has four lines. Releases up to 0.6.0 read the first three lines of the first one.
 *
 * ```
 * node "/" token
 * label
 * site, or nothing for a local write
 * effect " " time " " [earliest] [" " increment]      times in base 36
 * ```
 *
 * On disk and on the wire: only add fields at the end of the last line.
 *
 * @module
 */
import { base36 } from "./base36.ts";
import { type WriterNames, writerNames } from "./value.ts";

const effectCodes = { replace: "v", add: "a", edit: "f", merge: "m" } as const;
const effects = Object.keys(effectCodes) as readonly Effect[];
const lineCount = 4;

/** The `cluster` of a received change whose site was not recorded. No site has this name. */
export const unknownSite = "?";

/** How a write changed a value. `edit` changes fields, and `merge` does so beside a concurrent write. */
export type Effect = keyof typeof effectCodes;

/** What the last line of an origin says. */
export interface OriginDetails {
  readonly effect: Effect;
  /** The version of the write at its site. */
  readonly time: number;
  /**
   * A link sends only the latest state of a key. This write stands for all that its site made from this version on, so
   * it is alone if that equals `time`. Absent if that is unknown.
   */
  readonly earliest?: number;
  /** Of `add`: the number as text. That of a `KvU64` ends in "n". */
  readonly increment?: string;
}

/** A write that caused a commit. It has no details in older history, or if it is local and its value is stored as given. */
export interface Origin extends WriterNames, Partial<OriginDetails> {}

/** The writer of a version as the history shows it. */
export interface Attribution extends WriterNames {
  /** Latest first. Absent for an ordinary local write. */
  readonly origins?: readonly Origin[];
}

/** The attribution of a version that came over a link, but names a local writer or none. */
export const unknownAttribution: Attribution = {
  node: "",
  token: "",
  cluster: unknownSite,
  origins: [{ node: "", token: "", cluster: unknownSite }],
};

/** Returns a writer with details. @param site Is used unless the writer names one. */
export function withDetails(writer: string, details: OriginDetails, site = ""): string {
  const [who, label = "", named] = writer.includes("\n") ? writer.split("\n") : [writer];
  const { effect, time, earliest, increment } = details;
  const text = base36(time);
  const times = `${text} ${
    earliest === undefined ? "" : earliest === time ? text : base36(earliest)
  }`;
  const rest = increment === undefined ? "" : ` ${increment}`;
  return `${who}\n${label}\n${named || site}\n${effectCodes[effect]} ${times}${rest}`;
}

/** Tells whether a writer has a line for details, without parsing it. */
export function hasDetails(writer: string): boolean {
  let count = 0;
  for (let at = writer.indexOf("\n"); at >= 0; at = writer.indexOf("\n", at + 1)) count++;
  return count >= lineCount - 1;
}

/** Returns the details of the first origin in a writer, if it has valid ones. */
export function detailsOf(writer: string): OriginDetails | undefined {
  if (!hasDetails(writer)) return undefined;
  const line = writer.split("\n", lineCount).at(lineCount - 1) ?? "";
  const [, code, time, earliest, increment] =
    /^(\w) ([\da-z]{1,10}) ([\da-z]{1,10})?(?: (\S*)|$)/.exec(line) ?? [];
  const effect = effects.find((one) => effectCodes[one] === code);
  return effect && {
    effect,
    time: parseInt(time, 36),
    ...earliest && { earliest: parseInt(earliest, 36) },
    ...increment && { increment },
  };
}

/** Reads the writer of the version of a key. No origin is later than that version, whatever its site's clock said. */
export function attributionOf(writer: string, version: number): Attribution {
  const names = writerNames(writer);
  const lines = writer.split("\n");
  if (lines.length < lineCount - 1) return names;
  const origins: Origin[] = [];
  for (let start = 0; start < lines.length; start += lineCount) {
    const text = lines.slice(start, start + lineCount).join("\n");
    const details = detailsOf(text);
    // An older release has copied the writer of one part into a sum.
    const isCopied = details?.effect === "add" && details.increment === undefined;
    const times = details && !isCopied && {
      ...details,
      time: Math.min(details.time, version),
      ...details.earliest !== undefined && { earliest: Math.min(details.earliest, version) },
    };
    origins.push({ ...writerNames(text), ...times });
  }
  return { ...names, origins };
}

/** Returns the time of a received change at its site; undefined for a local one, and if it is unknown. */
export function originTimeOf({ cluster, origins }: Attribution): number | undefined {
  return cluster === undefined ? undefined : origins?.[0].time;
}
