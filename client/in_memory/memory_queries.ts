/**
 * The conditions, orders and positions of lists, for `memory()`.
 *
 * @module
 */
import { refusal } from "../core/errors.ts";
import {
  afterTestOf,
  type Document,
  fieldsIn,
  filterOf,
  orderOf,
  positionOf,
} from "../documents/documents.ts";
import { queriedValueOf } from "../documents/mutations.ts";
import type { Stored } from "./memory_state.ts";

type Fields = Readonly<Record<string, unknown>>;

/** An entry as a response shows it. */
export type Listed = Stored & { readonly key: string };

/** Returns the entries that match a query, in its order. @throws {AnkyloError} `invalid`. */
export function matchesOf(entries: readonly Listed[], query: Fields): Listed[] {
  const fields = fieldsIn(String(query.order ?? ""));
  if (fields.length > 0 && query.reverse === "true") {
    const detail = "Cannot read order: it cannot be combined with reverse";
    throw refusal(400, "invalid_request", detail, { parameter: "order" });
  }
  const matches = filterOf(query.where as readonly string[] | undefined ?? []);
  const isAfter = query.after === undefined ? () => true : afterTestOf(fields, String(query.after));
  const compare = orderOf(fields);
  return entries.map((entry) => ({ ...documentOf(entry), entry }))
    .filter((one) => matches(one) && isAfter(one)).sort(compare).map(({ entry }) => entry);
}

/** Returns the `after` of a page; undefined if it is empty or in key order. */
export function afterOf(page: readonly Listed[], { order }: Fields): string | undefined {
  const last = page.at(-1);
  if (order === undefined || last === undefined) return undefined;
  const parts = positionOf(fieldsIn(String(order)), documentOf(last));
  return `[${parts.map((one) => typeof one === "bigint" ? one : JSON.stringify(one))}]`;
}

function documentOf(entry: Listed): Document {
  return { key: entry.key, value: queriedValueOf(entry) };
}
