/**
 * Reads the idempotency records in segments. A record holds the result of a client's request for ten minutes, and is
 * archived so that a promoted standby can respond to a retry without applying the request twice.
 *
 * The records sort after all other entries, and an ordinary `SegmentMerge` leaves them out.
 *
 * @module
 */
import { requestKeys, requestMemoryMicros } from "../model/key_space.ts";
import { type MergeOptions, type MergeStep, SegmentMerge } from "./segment_merge.ts";

/** Opens a merge of the records along a route that have not expired at its end. */
export function mergeIdempotencyRecords(
  steps: readonly MergeStep[],
  options: Omit<MergeOptions, "keeps" | "range" | "drops">,
): Promise<SegmentMerge> {
  const expired = (steps.at(-1)?.to ?? 0) - requestMemoryMicros - 1;
  const recent = steps.map((step) => ({ ...step, after: Math.max(step.after, expired) }));
  return SegmentMerge.open(recent, { ...options, keeps: "all", range: requestKeys });
}
