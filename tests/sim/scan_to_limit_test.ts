import { deepEqual } from "node:assert/strict";
import type { Database, StoredEntry } from "../../sharding/shard/api/database.ts";
import { scanToLimit } from "./scan_to_limit.ts";

Deno.test("scanToLimit() joins short pages at the version of the first", async () => {
  const stored = [..."abcde"].map((key) => ({ key }) as StoredEntry);
  for (let limit = 1; limit <= stored.length + 1; limit++) {
    let newest = 0;
    const scan: Database["scan"] = ({ start = "" }, options) => {
      const rest = stored.filter(({ key }) => key >= start);
      const entries = rest.slice(0, Math.min(2, options.limit));
      const hasMore = entries.length < rest.length;
      return Promise.resolve({ entries, hasMore, version: options.at ?? ++newest });
    };
    deepEqual(
      await scanToLimit({ scan }, {}, { deadlineMs: Infinity, limit }),
      { entries: stored.slice(0, limit), hasMore: limit < stored.length, version: 1 },
    );
  }
});
