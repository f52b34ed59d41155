import { deepEqual, equal } from "node:assert/strict";
import type { Database, StoredEntry } from "../../../sharding/shard/api/database.ts";
import { scanToLimit } from "./scan_to_limit.ts";

Deno.test("scanToLimit() joins short pages at the pinned version of the first", async () => {
  const stored = [..."abcde"].map((key) => ({ key }) as StoredEntry);
  for (let limit = 1; limit <= stored.length + 1; limit++) {
    let newest = 0;
    let pinned: number | undefined;
    const hold: Database["hold"] = (_, { version = 0 } = {}) => {
      pinned = version;
      return { id: "1", version, isEnded: false, release: () => pinned = undefined };
    };
    const scan: Database["scan"] = ({ start = "" }, options) => {
      equal(options.at, pinned);
      const rest = stored.filter(({ key }) => key >= start);
      const entries = rest.slice(0, Math.min(2, options.limit));
      const hasMore = entries.length < rest.length;
      return Promise.resolve({ entries, hasMore, version: options.at ?? ++newest });
    };
    deepEqual(
      await scanToLimit({ scan, hold }, {}, { deadlineMs: Infinity, limit }),
      { entries: stored.slice(0, limit), hasMore: limit < stored.length, version: 1 },
    );
    equal(pinned, undefined);
  }
});
