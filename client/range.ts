/**
 * Requests about a range of keys, and the pages of a list.
 *
 * @module
 */
import type { Connection } from "./connection.ts";
import { AnkyloError } from "./errors.ts";
import { now } from "./time.ts";
import type { Call, Filtering, Listing, Range, Scalar } from "./types.ts";
import { inOrder, pathOf, refuseWhere, type Shown } from "./wire.ts";

/** Options of a list, perhaps of some fields. */
export type Selecting = Listing & { readonly select?: readonly string[] };

/** An answer about a range: of a list, a count or a delete. */
interface RangeAnswer {
  readonly entries: readonly Shown[];
  readonly cursor: string | null;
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
  return connection.send({
    path: pathOf("/v1/kv", query),
    method,
    isWrite: !!method,
    options,
  });
}

/** Returns the query for the entries of a range that meet conditions. Values go as JSON, so they stay values. */
export function queryOf(
  range: Range,
  { maxStaleness, where, index }: Filtering,
): Record<string, unknown> {
  refuseWhere(range);
  const conditions = where?.map(([field, operator, value]) => {
    if (!operator) return field;
    const values = operator === ":" ? [value].flat() : [value];
    const isScalar = (one: unknown) =>
      /^(string|boolean|bigint)$/.test(typeof one) || Number.isFinite(one);
    if (values.length > 0 && values.every(isScalar)) {
      return field + operator +
        values.map((one) => typeof one === "bigint" ? one : JSON.stringify(one));
    }
    throw new AnkyloError("invalid", `Cannot compare ${field} with ${JSON.stringify(value)}`);
  });
  // A field of that name is no word of the API.
  const fields = index?.join().replace(/^none$/, '"none"');
  return { ...range, maxStaleness, where: conditions, index: fields === "" ? "none" : fields };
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
  };
  if (typeof after === "string") {
    if (order) throw new AnkyloError("invalid", "Cannot use after with an order");
    // It may come from a stranger, as the mark of a page: it narrows the range, and never widens it.
    const [name, bound, way] = reverse ? ["end", after, -1] : ["start", `${after}\0`, 1];
    if (inOrder(bound, `${query[name] ?? bound}`) * way >= 0) query[name] = bound;
  }
  return query;
}

/** Counts a range in one request or, if that times out, in pages. */
export async function countOf(
  connection: Connection,
  range: Range,
  given: Filtering,
): Promise<number> {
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
    return (await connection.send<RangeAnswer>({ path, options, failed })).count;
  } catch (error) {
    if (!isLate(error)) throw error;
  }
  let position: Record<string, unknown> = { ...query, index: undefined };
  for (let count = 0;;) {
    const read = (shape: object) =>
      ask(connection, { ...position, keys_only: true, ...shape }, options);
    const page = await read({ count_only: true, paged: true }).catch((error) => {
      // An older node has no paged counts.
      if (error?.problem?.parameter !== "paged") throw error;
      return read({ limit: 10_000 });
    });
    count += page.count ?? page.entries.length;
    if (!page.cursor) return count;
    if (now() >= connection.endOf(options)) {
      throw new AnkyloError("unavailable", "Cannot finish the count within its timeout");
    }
    position = { cursor: page.cursor };
  }
}

/** Lists a range page by page. All pages show one version. */
export async function* pagesOf(
  connection: Connection,
  range: Range,
  options: Selecting,
): AsyncGenerator<RangeAnswer> {
  let query = listQueryOf(range, options);
  let left = options.limit ?? Infinity;
  let size = 100;
  while (left > 0) {
    const page = await ask(connection, { ...query, limit: Math.min(left, size) }, options);
    const from = now();
    yield page;
    if (!page.cursor) return;
    query = { cursor: page.cursor };
    left -= page.entries.length;
    // A cursor lasts for a minute: who takes long over an entry gets fewer of them.
    size = Math.min(1_000, Math.ceil(size * 20_000 / (now() - from)));
  }
}
