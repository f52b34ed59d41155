/**
 * One page of a count that is too long for a single request.
 *
 * A page counts the results of key-only scans. Those end at the same key in every shard, so the
 * cursor of a list can continue from there.
 *
 * @module
 */
import { Slices } from "../../../../storage/env/mod.ts";
import { readsOf } from "../../../requests/access/cut.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { clientCheck } from "../../../requests/exchange/client_check.ts";
import { restOf, type ScanResult, ShardError, type SnapshotHold } from "../../../node/mod.ts";
import type { ListRequest } from "./range_stream.ts";

/** The last scan of a page, and the number of keys in all its scans. */
export interface CountedPage extends ScanResult {
  readonly count: number;
}

const pageMsMax = 500;
/** Scans start small, because the blocks of large values are read too. */
const scanKeyCountMin = 64;
const scanKeyCountMax = 4_096;

/** Counts for up to half of the remaining time. Without a snapshot to keep its version, it scans once. */
export async function countPage(
  exchange: Exchange,
  { range, isReverse, at, freshness }: ListRequest,
  snapshot: SnapshotHold | undefined,
): Promise<CountedPage> {
  const { deadlineMs, context: { clock } } = exchange;
  const nowMs = clock.monotonicMs();
  const endMs = nowMs + Math.min(pageMsMax, (deadlineMs - nowMs) / 2);
  const reads = readsOf(exchange);
  const slices = new Slices(clock);
  const onStep = clientCheck(exchange);
  const options = { keysOnly: true, reverse: isReverse, snapshot, at, freshness, onStep };
  let limit = scanKeyCountMin;
  let page = await reads.scan(range, { ...options, limit, deadlineMs });
  let count = page.entries.length;
  while (snapshot !== undefined && page.hasMore && clock.monotonicMs() < endMs) {
    await slices.next();
    limit = Math.min(2 * limit, scanKeyCountMax);
    const rest = restOf(range, { last: page.entries.at(-1)?.key, isReverse });
    try {
      page = await reads.scan(rest, { ...options, limit, deadlineMs: endMs });
    } catch (error) {
      // The next page repeats this scan with its full deadline, and reports a lasting failure.
      if (error instanceof ShardError) break;
      throw error;
    }
    count += page.entries.length;
  }
  return { ...page, count };
}
