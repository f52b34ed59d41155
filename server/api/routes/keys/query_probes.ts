/**
 * The further queries from which advice about a query is derived.
 *
 * @module
 */
import { readsOf } from "../../../requests/access/cut.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import type { Query, QueryOptions, QueryResult } from "../../../node/mod.ts";
import type { QueryRequest } from "./query_plans.ts";

/** The least that an examined entry costs. */
const entryBytes = 128;
/** A probe checks its budget after so many bytes. */
const roundBytes = 1_048_576;
const budgetSpent = "The budget for advice is spent";

/**
 * Looks for one entry in the range of a query, at its version; with `isSample`, counts all that it examines.
 * Rejects once the budget is spent.
 */
export type Probe = (
  query: Query,
  options: Pick<QueryOptions, "index" | "examinedCountMax" | "isSample">,
) => Promise<QueryResult>;

/** Calls `advise` in the step after the handler. */
export function adviseByProbes(
  exchange: Exchange,
  { range, at, freshness, isReverse: reverse }: QueryRequest & { readonly at: number },
  advise: (probe: Probe) => Promise<void>,
): void {
  exchange.adviseLater(({ deadlineMs, leftBytes, spend }) => {
    const memory = exchange.resources.queryMemory();
    return advise(async (query, options) => {
      const examinedBytesMax = leftBytes();
      if (examinedBytesMax <= 0) throw new RangeError(budgetSpent);
      const found = await readsOf(exchange).query(range, {
        index: options.index,
        examinedCountMax: Math.min(
          options.examinedCountMax,
          Math.ceil(examinedBytesMax / entryBytes),
        ),
        examinedBytesMax,
        query,
        at,
        freshness,
        deadlineMs,
        reverse,
        limit: options.isSample ? 0 : 1,
        isSample: options.isSample,
        keysOnly: true,
        sizeBytesMax: Math.min(roundBytes, exchange.resources.pageSizeBytesMax),
        onStep: memory.need,
      });
      spend(Math.max(found.examinedBytes ?? 0, entryBytes * found.examinedCount));
      // A search that the budget has ended proves nothing.
      const isCut = found.stoppedBy !== undefined &&
        found.examinedCount <= options.examinedCountMax;
      if (isCut && found.matchedCount === 0) throw new RangeError(budgetSpent);
      return found;
    }).finally(() => memory.end());
  });
}
