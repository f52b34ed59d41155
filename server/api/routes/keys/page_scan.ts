/**
 * Reads the page of a list in parts, so that its memory grows with the entries that it finds.
 *
 * @module
 */
import { readsOf } from "../../../requests/access/cut.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  type Database,
  type KeyRange,
  restOf,
  type ScanResult,
  ShardError,
} from "../../../node/mod.ts";

type ScanOptions = Omit<Parameters<Database["scan"]>[1], "sizeBytesMax">;

/** Reads one page. @throws {ShortageError} after which the caller waits, and calls again. */
export function scanPage(
  exchange: Exchange,
  range: KeyRange,
  options: ScanOptions,
): Promise<ScanResult> {
  const { resources } = exchange;
  const { limit, snapshot, reverse: isReverse = false } = options;
  const reads = readsOf(exchange);
  const begin = (sizeBytesMax: number): Promise<ScanResult> =>
    reads.scan(range, { ...options, sizeBytesMax });
  const extend = async (part: ScanResult, budgetBytes: number): Promise<ScanResult> => {
    const { entries, version } = part;
    const sizeBytesMax = budgetBytes - sizeOf(part);
    if (sizeBytesMax <= 0) return part;
    try {
      const rest = await reads.scan(restOf(range, { last: entries.at(-1)?.key, isReverse }), {
        ...options,
        limit: limit - entries.length,
        sizeBytesMax,
        at: snapshot === undefined ? version : undefined,
      });
      // A scan returns its first entry even if that does not fit.
      if (rest.entries.length === 1 && sizeOf(rest) > sizeBytesMax) return part;
      return { entries: entries.concat(rest.entries), hasMore: rest.hasMore, version };
    } catch (error) {
      // Nothing holds the version of a first page.
      if (!(error instanceof ShardError) || error.code !== "version_vacuumed") throw error;
      return await begin(budgetBytes);
    }
  };
  return resources.memory.attemptRead<ScanResult>({
    sizeBytesMax: resources.pageSizeBytesMax,
    read: (budgetBytes, part) => part ? extend(part, budgetBytes) : begin(budgetBytes),
    isCut: ({ hasMore, entries }) => hasMore && entries.length < limit,
    sizeOf,
    mayBeShort: true,
  });
}

function sizeOf({ entries }: ScanResult): number {
  let sizeBytes = 0;
  for (const { key, bytes } of entries) sizeBytes += key.length + bytes.length;
  return sizeBytes;
}
