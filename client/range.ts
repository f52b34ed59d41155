/**
 * Requests about a range of keys, and the pages of a list.
 *
 * @module
 */
import type { Connection } from "./connection.ts";
import { now } from "./time.ts";
import type { Call, Range, Reading } from "./types.ts";
import { inOrder, pathOf, type Shown } from "./wire.ts";

/** Options of a list. */
type Listing = Reading & {
  readonly limit?: number;
  readonly reverse?: boolean;
  readonly after?: string;
};

/** An answer about a range: of a list, a count or a delete. */
interface RangeAnswer {
  readonly entries: readonly Shown[];
  readonly cursor: string | null;
  readonly versionstamp: string;
  readonly count: number;
  readonly deleted: number;
  /** Set if a delete has left some. */
  readonly more: boolean;
}

/** Sends a request about a range. */
export function ask(
  connection: Connection,
  query: Record<string, unknown>,
  options: Call,
  method?: string,
): Promise<RangeAnswer> {
  return connection.send({
    path: pathOf("/v1/kv", query),
    method,
    isWrite: !!method,
    options,
  });
}

/** Lists a range page by page. All pages show one version. */
export async function* pagesOf(
  connection: Connection,
  range: Range,
  options: Listing,
): AsyncGenerator<RangeAnswer> {
  const { limit = Infinity, reverse, after, maxStaleness } = options;
  let query: Record<string, unknown> = { ...range, maxStaleness, reverse };
  if (typeof after === "string") {
    // It may come from a stranger, as the mark of a page: it narrows the range, and never widens it.
    const [name, bound, way] = reverse ? ["end", after, -1] : ["start", `${after}\0`, 1];
    if (inOrder(bound, `${query[name] ?? bound}`) * way >= 0) query[name] = bound;
  }
  let left = limit;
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
