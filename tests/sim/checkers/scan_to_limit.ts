/**
 * Scans for checkers that treat a key outside the result as absent.
 *
 * @module
 */
import type { Database, ScanOptions, ScanResult } from "../../../sharding/shard/api/database.ts";
import type { KeyRange } from "../../../sharding/shard/model/key_codec.ts";

/** A limit that the data of no simulated run reaches. */
export const allKeys = 1_000_000;

/**
 * Reads forward at one version until the limit or the end of the range. A single page may end earlier, because a node
 * shortens it to fit its memory. Like a cursor, it then pins the version: many pages may outlast a short retention.
 */
export async function scanToLimit(
  database: Pick<Database, "scan" | "hold">,
  range: KeyRange,
  options: Omit<ScanOptions, "reverse">,
): Promise<ScanResult> {
  let result = await database.scan(range, options);
  const isShort = (): boolean => result.hasMore && result.entries.length < options.limit;
  if (!isShort()) return result;
  const { version } = result;
  const pin = database.hold(
    { kind: "cursor", owner: "checker" },
    { version, range, isEarly: true },
  );
  try {
    while (isShort()) {
      const { entries } = result;
      const page = await database.scan(
        { ...range, start: `${entries[entries.length - 1].key}\0` },
        { ...options, snapshot: undefined, at: version, limit: options.limit - entries.length },
      );
      result = { ...page, entries: [...entries, ...page.entries] };
    }
    return result;
  } finally {
    pin.release();
  }
}
