/**
 * The idempotency records in segments and backups. They sort after all other entries.
 *
 * @module
 */
import { requestKeys, requestMemoryMicros } from "../model/key_space.ts";
import { type MergeOptions, type MergeStep, SegmentMerge } from "./segment_merge.ts";

/** Merges the records of some steps that have not expired at the end of the last one. */
export function mergeIdempotencyRecords(
  steps: readonly MergeStep[],
  options: Omit<MergeOptions, "keeps" | "range" | "drops">,
): Promise<SegmentMerge> {
  const expired = (steps.at(-1)?.to ?? 0) - requestMemoryMicros - 1;
  const recent = steps.map((step) => ({ ...step, after: Math.max(step.after, expired) }));
  return SegmentMerge.open(recent, { ...options, keeps: "all", range: requestKeys });
}
