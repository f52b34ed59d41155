/**
 * Selects a page of the token list.
 *
 * A page ends between two creation times, and the next one begins after the earlier of them. That position means the
 * same on every node, and outlasts the revocation of the page's last token.
 *
 * @module
 */
import type { MadeToken, TokenTable } from "../../../node/mod.ts";
import { integerText, repeatedText, textField, type ValuesOf } from "../../../formats/fields.ts";
import type { Rights } from "../../../requests/access/rights.ts";

/** Also the default, because clients of release 0.6.0 expect that many tokens in one response. */
export const pageLengthMax = 1_000;

/** The query parameters that select a page. */
export const pageFields = {
  limit: integerText(1, pageLengthMax),
  after: textField(
    "the `next` of a page",
    (given) => /^\d{1,16}$/.test(given) ? +given : undefined,
  ),
  only: repeatedText("token IDs or names", 100),
};

/** Returns the tokens that a caller may administer, or a superset. A tenant's lookup reads only its own. */
export function candidatesOf(
  table: TokenTable,
  rights: Rights,
  only: readonly string[] | undefined,
): readonly MadeToken[] {
  if (only === undefined && rights.isAll) return table.all;
  const found = only?.flatMap((word) => [table.get(word) ?? [], table.named(word) ?? []].flat()) ??
    rights.granted.flatMap(({ prefix, can }) => can === "admin" ? table.under(prefix) : []);
  return [...new Set(found)];
}

/** Returns a page, oldest first. Tokens of the same microsecond share one, even beyond the limit. */
export function pageOf(
  tokens: readonly MadeToken[],
  { limit = pageLengthMax, after = -1 }: ValuesOf<typeof pageFields>,
): { readonly tokens: readonly MadeToken[]; readonly next?: string } {
  const rest = tokens.filter(({ createdAtMicros }) => createdAtMicros > after)
    .sort((left, right) => left.createdAtMicros - right.createdAtMicros);
  const next = rest.at(limit - 1)?.createdAtMicros ?? Infinity;
  const end = rest.findIndex(({ createdAtMicros }) => createdAtMicros > next);
  return end < 0 ? { tokens: rest } : { tokens: rest.slice(0, end), next: String(next) };
}
