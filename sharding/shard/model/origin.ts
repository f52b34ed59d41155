/**
 * The origins of a version of a key: the writes that caused its commit, each with its site, token and time.
 *
 * They are stored in the writer of the value or the tombstone, so they last as long as the version, also in archives.
 *
 * ```
 * writer:  node ["~" details {"~" further origin}] "/" token ["\n" label ["\n" site]]
 * details: effect "," time "," [earliest] ["," increment]      times in base 36
 * ```
 *
 * A further origin is a writer in base64url. The details follow the node's name because release 0.6.0 only displays
 * that, whereas it acts on the token, the label and the site: a standby of that release may be promoted.
 *
 * On disk and on the wire: only add fields at the end of the details.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { base36 } from "./base36.ts";
import { type WriterNames, writerNames } from "./value.ts";

const effectCodes = { replace: "v", add: "a", edit: "f", merge: "m" } as const;
const effects = Object.keys(effectCodes) as readonly Effect[];
/** Matches every writer: the node, the details, further origins, and the other names. */
const partsPattern = /^([^~/\n]*)(?:~([^~/\n]*)([^/\n]*))?(.*)$/s;

/** The `cluster` of a received change whose site was not recorded. No site has this name. */
export const unknownSite = "?";

/** How a write changed a value. `edit` changes fields, and `merge` does so beside a concurrent write. */
export type Effect = keyof typeof effectCodes;

/** What an origin says beside its names. */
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

/** Returns a writer with other details, and no further origins. @param site Is used unless the writer names one. */
export function withDetails(writer: string, details: OriginDetails, site = ""): string {
  const { node, names } = partsOf(writer);
  const { effect, time, earliest, increment } = details;
  const last = base36(time);
  const first = earliest === undefined ? "" : earliest === time ? last : base36(earliest);
  const rest = increment === undefined ? "" : `,${increment}`;
  const text = `${node}~${effectCodes[effect]},${last},${first}${rest}${names}`;
  const labelAt = names.indexOf("\n") + 1;
  if (site === "" || names.includes("\n", labelAt)) return text;
  return `${text}${labelAt === 0 ? "\n\n" : "\n"}${site}`;
}

/** Returns a writer as release 0.6.0 writes it. */
export function withoutDetails(writer: string): string {
  const { node, names } = partsOf(writer);
  return node + names;
}

/** Returns one writer for several that have details, with the names of the first. */
export function joinedOrigins([first, ...others]: readonly string[]): string {
  if (others.length === 0) return first ?? "";
  const { node, details, names } = partsOf(first);
  const further = others.map((one) => Buffer.from(one, "latin1").toString("base64url"));
  return [node, details, ...further].join("~") + names;
}

/** Returns whether a writer has details, without parsing them. */
export function hasDetails(writer: string): boolean {
  return /^[^~/\n]*~/.test(writer);
}

/** Returns the details of the first origin in a writer, if it has valid ones. */
export function detailsOf(writer: string): OriginDetails | undefined {
  if (!hasDetails(writer)) return undefined;
  const [, code, time, earliest, increment] =
    /^(\w),([\da-z]{1,10}),([\da-z]{1,10})?(?:,([^,]*)|$)/.exec(partsOf(writer).details) ?? [];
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
  if (names.cluster === undefined && !hasDetails(writer)) return names;
  const further = partsOf(writer).further.split("~").slice(1)
    .map((one) => Buffer.from(one, "base64url").toString("latin1"));
  const origins: Origin[] = [];
  for (const text of [writer, ...further]) {
    const details = detailsOf(text);
    // An older release has copied the writer of one part into a sum.
    const isCopied = details?.effect === "add" && details.increment === undefined;
    // Both times move together, or several writes would pass for one.
    const aheadMicros = Math.max(0, (details?.time ?? 0) - version);
    const times = details && !isCopied && {
      ...details,
      time: details.time - aheadMicros,
      ...details.earliest !== undefined &&
        { earliest: Math.max(0, details.earliest - aheadMicros) },
    };
    origins.push({ ...writerNames(text), ...times });
  }
  return { ...names, origins };
}

/** Returns the time of a received change at its site; undefined for a local one, and if it is unknown. */
export function originTimeOf({ cluster, origins }: Attribution): number | undefined {
  return cluster === undefined ? undefined : origins?.[0].time;
}

function partsOf(writer: string): Record<"node" | "details" | "further" | "names", string> {
  const [, node = "", details = "", further = "", names = ""] = partsPattern.exec(writer) ?? [];
  return { node, details, further, names };
}
