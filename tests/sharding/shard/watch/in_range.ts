/**
 * The plain comparison that indexes of ranges are checked against.
 *
 * @module
 */
import type { KeyRange } from "../../../../sharding/shard/model/key_codec.ts";

/** Tells whether a key lies in a range. */
export function isInRange(key: string, { start, end }: KeyRange): boolean {
  return (start === undefined || key >= start) && (end === undefined || key < end);
}
