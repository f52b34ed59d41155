/**
 * The progress of a replica through its last write fence: `fenced`, then perhaps `following`, then `open`.
 *
 * A fenced replica keeps closing versions, although the successor may commit at the same ones. So the closed version
 * falls when a shard begins to follow, and nothing that a replica closed behind that fence counts any more.
 *
 * @module
 */
import { isWriteFenced, type WriteFence } from "./write_fence.ts";

const phases = ["fenced", "following", "open"] as const;

/** Part of peer protocol 17. The stages of a shard only rise. */
export interface FenceStage {
  readonly id: number;
  readonly phase: typeof phases[number];
}

/** Returns the stage of a replica; undefined if it was never fenced. */
export function fenceStageOf(
  { lifecycle, isFollowing }: {
    readonly lifecycle: { readonly writeFence?: WriteFence };
    readonly isFollowing: boolean;
  },
): FenceStage | undefined {
  if (lifecycle.writeFence === undefined) return undefined;
  const phase = isWriteFenced(lifecycle) ? "fenced" : isFollowing ? "following" : "open";
  return { id: lifecycle.writeFence.id, phase };
}

/** Tells whether a shard passes one stage before another. */
export function precedes(left: FenceStage | undefined, right: FenceStage | undefined): boolean {
  if (left === undefined || right === undefined) return right !== undefined;
  return (left.id - right.id || phases.indexOf(left.phase) - phases.indexOf(right.phase)) < 0;
}

/**
 * Tells whether some shards of a former primary have yet to follow, so that they have no common version.
 *
 * @param demotionId The switchover that has made the cluster a standby, if the node knows of it.
 */
export function isRejoining(
  stages: readonly (FenceStage | undefined)[],
  demotionId: number | undefined,
): boolean {
  const following: FenceStage | undefined = demotionId === undefined
    ? stages.find((stage) => stage?.phase === "following")
    : { id: demotionId, phase: "following" };
  return stages.some((stage) => precedes(stage, following));
}
