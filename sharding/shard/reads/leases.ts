/**
 * Reads a page of the open client leases.
 *
 * @module
 */
import { ByteReader } from "../../../storage/env/mod.ts";
import type { LeasePage, LeaseQuestion, LeaseSummary } from "../api/leases.ts";
import { decodeLeaseRecord, leaseOfEntry, recordEntryOf, recordRange } from "../model/lease.ts";
import { walkRange } from "../model/range_walk.ts";
import { type RangeAt, type RangeRead, rangeRead, walkOf } from "./range_read.ts";

/** Lists leases. They belong to no key, so the range of the request must be all keys. */
export const leasesRead: RangeRead<LeaseQuestion & RangeAt, LeasePage> = rangeRead({
  name: "client_leases",
  async read(request, context) {
    const { limit, after, owner: wanted } = request;
    const start = after === undefined ? recordRange.start : `${recordEntryOf(after)}\0`;
    const leases: LeaseSummary[] = [];
    const walk = { ...walkOf(request, context), range: { ...recordRange, start } };
    await walkRange(walk, ({ key, source, valueStart, valueEnd }) => {
      const { ttlMs, owner, isClosed } = decodeLeaseRecord(
        new ByteReader(source, valueStart, valueEnd),
      );
      if (!isClosed && owner === (wanted ?? owner)) {
        leases.push({ id: leaseOfEntry(key), ttlMs, owner });
      }
      return leases.length <= limit;
    });
    return { leases: leases.slice(0, limit), hasMore: leases.length > limit };
  },
  merge(pages, { limit }) {
    const leases = pages.flatMap(({ leases }) => leases).sort((a, b) => a.id < b.id ? -1 : 1);
    const hasMore = leases.length > limit || pages.some(({ hasMore }) => hasMore);
    return { leases: leases.slice(0, limit), hasMore };
  },
});
