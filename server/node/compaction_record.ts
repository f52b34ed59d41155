/**
 * The key in which etcd's Compact records its revision.
 *
 * @module
 */
import type { StoredValue } from "../../sharding/shard/model/value.ts";
import { latin1Decode } from "../../storage/env/mod.ts";

/** The key that records the last compaction. Stored: never change. */
export const compactionKey = "\0";

/** The field of its JSON document. Stored: never change. */
export const compactionField = "etcdCompactedRevision";

const fieldPattern = new RegExp(`"${compactionField}":\\s*(\\d+)`);

/** Returns the revision in the value of that key, or 0. */
export function compactedRevisionIn(value: StoredValue | undefined): number {
  if (value === undefined) return 0;
  return Number(fieldPattern.exec(latin1Decode(value.bytes, 0, value.bytes.length))?.[1] ?? 0);
}
