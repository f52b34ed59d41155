/**
 * Requests about a range of keys, and the pages of a list.
 *
 * @module
 */
import { describe } from "../arguments/rules.ts";
import type { Connection } from "../connection/connection.ts";
import { AnkyloError } from "../core/errors.ts";
import { jsonSizeOf, readAhead } from "./read_ahead.ts";
import { parse, schemaOf, skipInvalid } from "../schemas/schemas.ts";
import { now } from "../core/time.ts";
import type {
  Call,
  Child,
  Condition,
  Entries,
  Entry,
  Filtering,
  Listing,
  Page,
  Range,
  Reading,
  Scalar,
} from "../types.ts";
import type { JsonCodec } from "../core/numbers.ts";
import {
  consistencyOf,
  inOrder,
  momentOf,
  pathOf,
  type Shown,
  uncheckedEntryOf,
} from "../core/wire.ts";

/** Options of a list, perhaps of some fields. */
export type Selecting = Listing & {
  readonly select?: readonly string[];
  readonly keysOnly?: boolean;
};

/** What a list was asked for, and the codec that has parsed its pages. */
interface Listed {
  readonly range: Range;
  readonly options: Selecting;
  readonly json: JsonCodec;
}

type Combination = Exclude<Condition, string | readonly unknown[]>;

const operators: readonly unknown[] = ["=", "!=", "<", "<=", ">", ">=", "^=", "*=", ":"];

/** An answer about a range: of a list, a count or a delete. */
interface RangeAnswer {
  readonly entries: readonly Shown[];
  readonly cursor: string | null;
  readonly after?: string;
  readonly versionstamp: string;
  readonly count: number;
  readonly groups: { readonly value: Scalar | null; readonly count: number }[];
  readonly deleted: number;
  /** Set if a delete has left some. */
  readonly more: boolean;
}

/** Sends a request about a range. */
export function ask<Answer = RangeAnswer>(
  connection: Connection,
  query: Record<string, unknown>,
  options: Call,
  method?: string,
): Promise<Answer> {
  return connection.call({
    kind: "data",
    consistency: consistencyOf(query.maxStaleness),
    path: pathOf("/v1/kv", query),
    method,
    isWrite: !!method,
    options,
  });
}

/** Returns the query for the entries of a range that meet conditions. */
export function queryOf(
  range: Range,
  { at, maxStaleness, where, index }: Filtering,
): Record<string, unknown> {
  // A field of that name is no word of the API.
  const fields = index?.join().replace(/^none$/, '"none"');
  return {
    ...range,
    ...at !== undefined && { at: momentOf(at) },
    maxStaleness,
    where: where && conditionsOf(where),
    index: fields === "" ? "none" : fields,
  };
}

/** Returns conditions in the query language. Values go as JSON, so they stay values. */
export function conditionsOf(where: readonly Condition[]): string[] {
  // With one pair of brackets too few, a condition would be read as three.
  if (!Array.isArray(where) || operators.includes(where[1])) {
    throw new AnkyloError("invalid", 'Invalid where: expected a list such as [["stock", ">=", 1]]');
  }
  return Array.from(where, (condition: Condition) => {
    if (typeof condition === "string") return condition;
    if (isCombination(condition)) return combinationOf(condition);
    const isWhole = Array.isArray(condition) && typeof condition[0] === "string" &&
      (condition.length === 1 || (condition.length === 3 && operators.includes(condition[1])));
    if (!isWhole) {
      throw new AnkyloError(
        "invalid",
        `Invalid condition: expected [field], or [field, operator, value] with one of ${
          operators.join(" ")
        }`,
      );
    }
    const [field, operator, value] = condition;
    if (!operator) return field;
    const values = operator === ":" ? Array.from(Array.isArray(value) ? value : [value]) : [value];
    if (values.length > 0 && values.every(isScalar)) return field + operator + values.map(jsonOf);
    const shown = values.length > 0
      ? describe(values.find((one) => !isScalar(one)))
      : "an empty list";
    const message = `Cannot compare ${field} with ${shown}: ` +
      "pass a string, a finite number, a bigint or a boolean";
    throw new AnkyloError("invalid", message);
  });
}

/** Returns the query for the first page of a list. */
export function listQueryOf(range: Range, options: Selecting): Record<string, unknown> {
  const { reverse, after, select } = options;
  const order = options.order?.length ? options.order.join() : undefined;
  const query: Record<string, unknown> = {
    ...queryOf(range, options),
    reverse,
    order,
    select: select?.join(),
    keys_only: options.keysOnly || undefined,
  };
  if (after === undefined || after === null) return query;
  if (order) query.after = typeof after === "string" ? after : positionOf(after);
  else if (typeof after !== "string") {
    throw new AnkyloError("invalid", "Invalid after: without an order, expected a key");
  } else {
    // It may come from a stranger, as the mark of a page: it narrows the range, and never widens it.
    const [name, bound, way] = reverse ? ["end", after, -1] : ["start", `${after}\0`, 1];
    if (inOrder(bound, `${query[name] ?? bound}`) * way >= 0) query[name] = bound;
  }
  return query;
}

function isCombination(condition: Condition): condition is Combination {
  return typeof condition === "object" && condition !== null && !Array.isArray(condition);
}

function combinationOf(combination: Combination): string {
  const [[word, parts = []] = [], ...others] = Object.entries(combination);
  if ((word === "or" || word === "and") && others.length === 0 && parts?.length > 0) {
    return `(${conditionsOf(parts).join(` ${word} `)})`;
  }
  const message = "Invalid condition: expected { or: [...] } or { and: [...] }, not empty";
  throw new AnkyloError("invalid", message);
}

function positionOf(parts: readonly unknown[]): string {
  if (Array.from(parts).every((one) => one === null || isScalar(one))) {
    return `[${parts.map(jsonOf)}]`;
  }
  throw new AnkyloError(
    "invalid",
    "Invalid after: expected the sort values, with null for a missing one, and then the key",
  );
}

function isScalar(value: unknown): boolean {
  return /^(string|boolean|bigint)$/.test(typeof value) || Number.isFinite(value);
}

function jsonOf(scalar: unknown): string {
  return typeof scalar === "bigint" ? `${scalar}` : JSON.stringify(scalar);
}

/** Counts a range in one request or, if that times out, in pages. */
export async function countOf(
  connection: Connection,
  range: Range,
  given: Filtering,
): Promise<Pick<RangeAnswer, "count" | "versionstamp">> {
  const options = given.timeout ? { ...given, endsAt: connection.endOf(given) } : given;
  const query = queryOf(range, given);
  const isPlain = !given.where?.length && !given.index?.length;
  const isLate = (error: unknown) =>
    isPlain && error instanceof AnkyloError && error.problem?.code === "deadline_exceeded";
  try {
    const path = pathOf("/v1/kv", { ...query, count_only: true });
    const failed = (error: AnkyloError) => {
      if (isLate(error)) throw error;
    };
    const consistency = consistencyOf(query.maxStaleness);
    return await connection.call<RangeAnswer>({ kind: "data", consistency, path, options, failed });
  } catch (error) {
    if (!isLate(error)) throw error;
  }
  const shape = { index: undefined, keys_only: true, count_only: true, paged: true };
  let cursor: string | undefined;
  for (let count = 0;;) {
    const page = await readPage(connection, { ...query, ...shape, cursor }, options);
    count += page.count;
    if (!page.cursor) return { count, versionstamp: page.versionstamp };
    if (now() >= connection.endOf(options)) {
      throw new AnkyloError("unavailable", "Cannot finish the count within its timeout");
    }
    cursor = page.cursor;
  }
}

/** Lists a range page by page. All pages show one version. */
export function pagesOf(
  connection: Connection,
  range: Range,
  options: Selecting,
): AsyncGenerator<RangeAnswer> {
  return readAhead(
    (signal, isFull) => readPages(connection, range, { ...options, signal, isFull }),
    {
      sizeOf: jsonSizeOf,
      renews: true,
      signals: [options.signal],
      closing: connection.closing.signal,
    },
  );
}

async function* readPages(
  connection: Connection,
  range: Range,
  options: Selecting & { isFull(): boolean },
): AsyncGenerator<RangeAnswer> {
  const query = listQueryOf(range, options);
  let cursor: string | undefined;
  let left = options.limit ?? Infinity;
  let size = 100;
  while (left > 0) {
    const limit = options.isFull() ? 1 : Math.min(left, size);
    const page = await readPage(connection, { ...query, limit, cursor }, options);
    yield page;
    if (!page.cursor) return;
    cursor = page.cursor;
    left -= page.entries.length;
    // Without an index, every page of a sorted list reads all matches again.
    size = Math.min(10 * size, query.order ? 10_000 : 1_000);
  }
}

/** A cursor goes with its whole query, so that the server rejects that of another. Alone, it would supply its own. */
function readPage(
  connection: Connection,
  query: Record<string, unknown>,
  options: Call,
): Promise<RangeAnswer> {
  const expects = query.count_only ? "count" : "entries";
  const isBare = query.cursor !== undefined &&
    (query.prefix ?? query.start ?? query.end) === undefined;
  const path = pathOf("/v1/kv", isBare ? { ...query, prefix: "" } : query);
  const consistency = consistencyOf(query.maxStaleness);
  return connection.call<RangeAnswer>({ kind: "data", consistency, path, expects, options });
}

/** Reads one page. */
export async function pageOf(
  connection: Connection,
  range: Range,
  options: Selecting & { readonly cursor?: string | null },
): Promise<Page<never>> {
  const cursor = options.cursor || undefined;
  const query = { ...listQueryOf(range, options), limit: options.limit ?? 100, cursor };
  const page = await readPage(connection, query, options);
  const listed = { range, options, json: connection.json };
  const entries = needsSchema(range, options)
    ? await entriesOf([page], listed).toArray()
    : uncheckedEntriesOf(page.entries, listed);
  const { after } = page;
  return { entries, cursor: page.cursor, ...after && { after }, version: page.versionstamp };
}

/** Lists the folders and keys directly below a prefix. All pages show one version. */
export function childrenOf(
  ...[connection, prefix, options]: Parameters<typeof readChildren>
): AsyncGenerator<Child> {
  return readAhead((signal) => readChildren(connection, prefix, { ...options, signal }), {
    sizeOf: jsonSizeOf,
    signals: [options.signal],
    closing: connection.closing.signal,
  });
}

async function* readChildren(
  connection: Connection,
  prefix: string,
  options: Reading & Pick<Filtering, "at"> & { readonly delimiter?: string },
): AsyncGenerator<Child> {
  const { delimiter = "/", maxStaleness } = options;
  let at = momentOf(options.at);
  for (let start = "";;) {
    const path = pathOf("/v1/kv", { prefix, delimiter, at, maxStaleness, limit: 1_000 }) + start;
    const page = await connection.call<
      RangeAnswer & { folders: { prefix?: string }[]; next: string | null }
    >({ kind: "data", consistency: consistencyOf(maxStaleness), path, options });
    yield* [
      ...page.folders.flatMap(({ prefix }) => prefix ? { name: prefix, isFolder: true } : []),
      ...page.entries.flatMap(({ key }) => key ? { name: key, isFolder: false } : []),
    ].sort((left, right) => inOrder(left.name, right.name));
    if (page.next === null) return;
    // It is percent-encoded already.
    [start, at] = [`&start=${page.next}`, page.versionstamp];
  }
}

/** Decodes the entries of a list. Keys that are not UTF-8 are left out. */
export function entriesOf(
  pages: AsyncIterable<Pick<RangeAnswer, "entries">> | readonly RangeAnswer[],
  listed: Listed,
): Entries<never> {
  const { range, options } = listed;
  return collectable(async function* () {
    const isChecked = needsSchema(range, options);
    for await (const page of pages) {
      for (let entry of uncheckedEntriesOf(page.entries, listed)) {
        if (isChecked) {
          try {
            entry = { ...entry, value: await parse(range, entry.value, entry.key) as never };
          } catch (error) {
            skipInvalid(error, options.onInvalid);
            continue;
          }
        }
        yield entry;
      }
    }
  }());
}

/** A schema describes whole values only. */
function needsSchema(range: Range, { select, keysOnly }: Selecting): boolean {
  return !select && !keysOnly && !!schemaOf(range);
}

/** Decodes a page synchronously: a promise for each entry would cost more than its decoding. */
function uncheckedEntriesOf(
  entries: readonly Shown[],
  { options: { keysOnly }, json }: Listed,
): Entry<never>[] {
  return entries.filter(({ key }) => key)
    .map((found) => uncheckedEntryOf<never>(keysOnly ? withoutValue(found) : found, json));
}

/** Adds `toArray`, which async generators lack. */
export function collectable<Item>(
  items: AsyncIterable<Item>,
): AsyncIterable<Item> & { toArray(): Promise<Item[]> } {
  return Object.assign(items, { toArray: () => Array.fromAsync(items) });
}

function withoutValue(found: Shown): Shown {
  return { ...found, value: undefined, valueBase64: undefined };
}
