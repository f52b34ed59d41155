/**
 * Decides what `+` means in a query string. Form encoders write a space as `+`, while people and earlier clients
 * mean a plus.
 *
 * The node that receives a request rewrites its query once, so that every space is `%20` and every remaining `+` is a
 * plus. Routes, permissions, the audit log and other nodes, including older ones, all read that form.
 *
 * @module
 */

/** The meaning of `+` in query values. */
export type PlusMeaning = "auto" | "plus" | "space";

/** A query in ASCII, in which `+` is a plus. */
export interface NormalizedQuery {
  readonly query: string;
  /** The first parameter in which a `+` could be a plus or a space. */
  readonly ambiguous: string | undefined;
}

const candidate = /[+\u0080-\uffff]|%20/;
const nonAscii = /[\u0080-\uffff]+/g;
const escapedSeparator = /%(?:2f|3d|3a)/i;
/** Parameters whose value is a time on every route. */
const timeParameters: readonly string[] = ["at", "from", "to", "after"];
/** A space in place of the sign of a UTC offset, after a time of day. */
const offsetSign = /((?::|%3a)\d\d(?:(?:[.,]|%2c)\d+)?(?:%20)?)%20(?=\d\d)/i;

/** Returns false if `normalizeQuery` would have nothing to do. */
export function needsNormalizing(query: string): boolean {
  return query !== "" && candidate.test(query);
}

/** Resolves each `+`, and escapes the non-ASCII characters that curl sends as they are. */
export function normalizeQuery(given: string, meaning: PlusMeaning): NormalizedQuery {
  let ambiguous: string | undefined;
  const ascii = given.toWellFormed().replace(nonAscii, encodeURIComponent);
  const parts = ascii.split("&").map((part) => {
    const mark = part.indexOf("=");
    if (mark < 0) return part;
    const [name, value] = [part.slice(0, mark), part.slice(mark + 1)];
    if (timeParameters.includes(name)) {
      return `${name}=${value.replace(/(?!^)\+/g, "%20").replace(offsetSign, "$1+")}`;
    }
    if (!value.includes("+")) return part;
    const found = meaning === "auto" ? evidentMeaning(value) : meaning;
    if (found === undefined) ambiguous ??= name;
    return found === "space" ? `${name}=${value.replaceAll("+", "%20")}` : part;
  });
  return { query: parts.join("&"), ambiguous };
}

function evidentMeaning(value: string): "plus" | "space" | undefined {
  if (value.includes("%20")) return "plus";
  if (escapedSeparator.test(value)) return /[/=:]/.test(value) ? undefined : "space";
  // A raw colon proves nothing: some form encoders leave it unescaped.
  return /[/=]/.test(value) ? "plus" : undefined;
}
