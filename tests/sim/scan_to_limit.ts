/**
 * Scans for checkers that treat a key outside the result as absent.
 *
 * @module
 */
import type { Database, ScanOptions, ScanResult } from "../../sharding/shard/api/database.ts";
import type { KeyRange } from "../../sharding/shard/model/key_codec.ts";

/**
 * Reads forward at one version until the limit or the end of the range. A single page may end earlier, because a
 * remote replica shortens it to its `peerPoolSizeBytes`.
 */
export async function scanToLimit(
  database: Pick<Database, "scan">,
  range: KeyRange,
  options: Omit<ScanOptions, "reverse">,
): Promise<ScanResult> {
  let result = await database.scan(range, options);
  while (result.hasMore && result.entries.length < options.limit) {
    const { entries, version } = result;
    const page = await database.scan(
      { ...range, start: `${entries[entries.length - 1].key}\0` },
      { ...options, at: version, limit: options.limit - entries.length },
    );
    result = { ...page, entries: [...entries, ...page.entries] };
  }
  return result;
}
