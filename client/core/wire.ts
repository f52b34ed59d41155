/**
 * Keys, values and queries in the form of the HTTP API.
 *
 * @module
 */
import { AnkyloError, type ShownProblem } from "./errors.ts";
import type { Entry, Key, KeyOf, Moment, Range, StandardSchemaV1, Value } from "../types.ts";
import type { JsonCodec } from "./numbers.ts";
import { parse, schemaOf } from "../schemas/schemas.ts";

/** An entry, the result of an operation, an event or a problem, as the server writes it. */
export interface Shown extends ShownProblem {
  readonly key: string;
  readonly value?: unknown;
  readonly valueBase64?: string;
  readonly contentType?: string;
  readonly versionstamp: string;
  readonly expiresAt: string | null;
  readonly lease?: string;
  readonly deleted?: boolean;
  readonly touched?: boolean;
  /** Of a watch event, which has no headers. */
  readonly warning?: string;
}

/** Decodes an entry, and applies the schema of its key or range. */
export async function entryOf<K extends Key | Range>(
  named: K,
  found: Shown,
  json: JsonCodec,
): Promise<Entry<Value<K>>> {
  const entry = uncheckedEntryOf<Value<K>>(found, json);
  if (!schemaOf(named)) return entry;
  return { ...entry, value: await parse(named, entry.value, entry.key) as Value<K> };
}

/** Decodes an entry without a schema. */
export function uncheckedEntryOf<Stored>(found: Shown, json: JsonCodec): Entry<Stored> {
  const { key, versionstamp: version, lease } = found;
  const expiresAt = found.expiresAt === null ? null : new Date(found.expiresAt);
  const entry = { key, value: json.exact(valueOf(found), key) as Stored, version, expiresAt };
  return lease ? { ...entry, lease } : entry;
}

/** The consistency of a read that may be stale. */
export type WeakConsistency = "bounded" | "eventual";

/** Returns the consistency that the option `maxStaleness` selects; undefined for a linearizable read. */
export function consistencyOf(maxStaleness: unknown): WeakConsistency | undefined {
  if (maxStaleness === undefined) return undefined;
  return maxStaleness === "any" ? "eventual" : "bounded";
}

/** Returns a path with a query: what is undefined is left out. */
export function pathOf(
  path: string,
  { schema: _, maxStaleness, ...fields }: Record<string, unknown>,
): string {
  if (Object.values(fields).some((value) => /\p{Cs}/u.test(`${value}`))) {
    throw new AnkyloError("invalid", "Cannot use a string with an unpaired surrogate");
  }
  const query = Object.entries({
    ...fields,
    consistency: consistencyOf(maxStaleness),
    max_staleness: maxStaleness === "any" ? undefined : maxStaleness,
  }).filter(([, value]) => value !== undefined)
    .flatMap(([name, value]) =>
      (name === "where" ? value as string[] : [value]).map((one) =>
        `${name}=${encodeURIComponent(`${one}`)}`
      )
    ).join("&");
  return query ? `${path}?${query}` : path;
}

/** Compares texts by their UTF-8 bytes. */
export function inOrder(left: string, right: string): number {
  let at = 0;
  while (at < left.length && left[at] === right[at]) at++;
  // Surrogates stand for characters above all others.
  const rank = (code: number) => code >= 0xd800 && code < 0xe000 ? code + 0x2800 : code;
  return (rank(left.charCodeAt(at)) || 0) - (rank(right.charCodeAt(at)) || 0) ||
    left.length - right.length;
}

/** Tells whether a key is in a range. */
export function isIn(
  key: string,
  { prefix = "", start = "", end }: { readonly [Bound in "prefix" | "start" | "end"]?: unknown },
): boolean {
  return key.startsWith(String(prefix)) && inOrder(String(start), key) <= 0 &&
    (end === undefined || inOrder(key, String(end)) < 0);
}

/** Returns a version or a time as the server reads it. */
export function momentOf(moment: Moment | undefined): string | undefined {
  if (!(moment instanceof Date)) return moment;
  if (isNaN(+moment)) throw new AnkyloError("invalid", "Cannot use an invalid date");
  return moment.toISOString();
}

/** Returns the headers of a JSON request that requires a version; null: no value. */
export function conditionHeaders(ifVersion: string | null | undefined): Record<string, string> {
  const headers: Record<string, string> = { "content-type": "application/json" };
  if (ifVersion === null) headers["if-none-match"] = "*";
  else if (ifVersion !== undefined) {
    headers["if-match"] = ifVersion === "*" ? "*" : `"${ifVersion}"`;
  }
  return headers;
}

export function nameOf(key: Key): string {
  return (key as Partial<KeyOf<StandardSchemaV1>>).key ?? key as string;
}

/** Returns the value that an answer shows. */
export function valueOf({ value, valueBase64 }: Partial<Shown>): unknown {
  return valueBase64 === undefined ? value : Uint8Array.fromBase64(valueBase64);
}
