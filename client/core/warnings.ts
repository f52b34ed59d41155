/**
 * Reports likely mistakes that must not change a result: the server's warnings, and unknown options.
 *
 * @module
 */
import { refuseConditions } from "../keys/conditions.ts";
import type { Warning } from "../types.ts";

/** The options of every call. */
export const callOptions: readonly string[] = ["signal", "timeout", "onCut"];

/** Names from other clients and from the HTTP API, with the options that replace them. */
const replacements: ReadonlyMap<string, string> = new Map([
  ...["expirein", "expiresin", "expirationttl", "ex", "px"].map((name) => [name, "ttl"] as const),
  ["ifmatch", "ifVersion"],
  ["versionstamp", "ifVersion"],
  ["filter", "where"],
  ["consistency", "maxStaleness"],
  ["orderby", "order"],
  ["sort", "order"],
]);

/** The client overwrites these when it turns a range into a query. The server rejects unknown names. */
const misplacedOptions: readonly string[] = [
  ...["limit", "reverse", "order", "select", "index", "cursor", "maxStaleness"],
  ...["from", "prev", "conflicts"],
];

/** The durations that the client reads itself. It rejects every number but 0, which means their default. */
const ownDurations: readonly string[] = ["timeout", "wait", "grace"];

/** Each method and option that was reported. Bounded, because a caller may pass data as options. */
const reported = new Set<string>();
const reportedCountMax = 1_000;

/**
 * Calls `console.warn` once per process for each option that a method ignores.
 *
 * @param known The method's options, other than those of every call.
 * @throws {AnkyloError} `invalid` if such an option is a condition.
 */
export function checkOptions(
  method: string,
  options: unknown,
  known: readonly string[] = [],
): void {
  warnOfZeros(method, options);
  if (known.includes("ifVersion")) warnOfMissingVersion(method, options);
  if (hasUnknown(options, known, callOptions)) report(method, options, [...known, ...callOptions]);
}

/** As `checkOptions`, for a method that sends no request of its own. */
export function checkOnly(method: string, options: unknown, known: readonly string[]): void {
  warnOfZeros(method, options);
  if (hasUnknown(options, known, known)) report(method, options, known);
}

/** Warns of options that were put into a range, as in `list({ prefix, limit })`. */
export function checkRange(range: object): void {
  for (const name of misplacedOptions) {
    if ((range as Record<string, unknown>)?.[name] !== undefined && isNew(`range ${name}`)) {
      warn(`${name} is not part of a range: pass it in the options, after the range`);
    }
  }
}

/** Parses an `Ankylo-Warning` header. */
export function warningsOf(header: string): Warning[] {
  return header.split(/, (?=[a-z_]+: )/).map((line) => {
    const [, code = "", text] = /^(?:([a-z_]+): )?(.*)$/s.exec(line) ?? [];
    const message = text.replace(/(?:\\u[\da-f]{4})+/g, (escapes) => {
      const decoded: string = JSON.parse(`"${escapes}"`);
      // Control characters could rewrite a terminal or a log.
      return /[\p{C}\p{Zl}\p{Zp}]/u.test(decoded) ? escapes : decoded;
    });
    return { code, message };
  });
}

/** Prints a warning. */
export function warn(text: string): void {
  // The lint rule `ankylo/console` makes an exception for this file.
  globalThis.console.warn(`ankylo: ${text}`);
}

/** Prints a warning once per process. */
export function warnOnce(text: string): void {
  if (isNew(text)) warn(text);
}

function warnOfZeros(method: string, options: unknown): void {
  for (const name of ownDurations) {
    if ((options as Record<string, unknown>)?.[name] !== 0 || !isNew(`${method} ${name} 0`)) {
      continue;
    }
    warn(`${method}() uses the default for ${name}: 0, which has no unit; for no time, write "0s"`);
  }
}

/** `{ ifVersion: entry?.version }` for a missing entry would overwrite a concurrent write. */
function warnOfMissingVersion(method: string, options: unknown): void {
  const given: { readonly ifVersion?: unknown } = Object(options);
  if ("ifVersion" in given && given.ifVersion === undefined && isNew(`${method} no version`)) {
    warn(
      `${method}() checks nothing for ifVersion: undefined; to require a missing key, pass null`,
    );
  }
}

function hasUnknown(options: unknown, known: readonly string[], more: readonly string[]): boolean {
  if (typeof options !== "object") return options !== undefined;
  for (const name in options) if (!known.includes(name) && !more.includes(name)) return true;
  return false;
}

function report(method: string, options: unknown, known: readonly string[]): void {
  refuseConditions(method, options, { known });
  if (typeof options !== "object") {
    if (!isNew(method)) return;
    return warn(`${method}() ignores a ${typeof options} given as its options`);
  }
  const ignored = Object.keys(options as object).filter((name) =>
    !known.includes(name) &&
    (options as Record<string, unknown>)[name] !== undefined &&
    isNew(`${method} ${name}`)
  );
  if (ignored.length === 0) return;
  const shown = ignored.map((name) => {
    const plain = name.toLowerCase().replace(/[_-]/g, "");
    const meant = known.find((one) =>
      one.toLowerCase() === plain || one === replacements.get(plain)
    );
    return meant ? `${name} (did you mean ${meant}?)` : name;
  });
  warn(
    `${method}() ignores the unknown option ${shown.join(", ")}; ` +
      `its options are: ${known.join(", ") || "none"}`,
  );
}

function isNew(mistake: string): boolean {
  return reported.size < reportedCountMax && !reported.has(mistake) && !!reported.add(mistake);
}
