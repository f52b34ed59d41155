/**
 * A shard that replays an archive, whether or not this node has a replica of it.
 *
 * @module
 */
import type { RoutedShard } from "../router/routed_shard.ts";
import { noKeys } from "../shard/commands/footprint.ts";
import type { Leader } from "../shard/replica/leader.ts";
import type { Replica } from "../shard/replica/replica.ts";
import type { GroupView } from "../shard/rpc/group_calls.ts";

/** A shard, as the worker uses it. */
export interface FollowingShard {
  readonly replica: Pick<
    Replica,
    "following" | "abandoned" | "versionNow" | "horizons" | "assignVersionsAbove"
  >;
  readonly leader: Pick<Leader, "runStep">;
  /** Makes one attempt to bring `replica` up to date with the shard's leader. */
  catchUp(options: { readonly deadlineMs: number }): Promise<void>;
}

/** A shard whose leader can be called. */
export interface StandbyShard extends FollowingShard {
  readonly group: GroupView;
}

/** The time limit of one request to a shard. */
export const shardCallMsMax = 5_000;

/** Waits until a replica on this node has applied all that its leader has committed. */
export async function applyCommitted(
  { leader, group }: Pick<RoutedShard, "leader" | "group">,
  options: { readonly deadlineMs: number },
): Promise<void> {
  const { index } = await leader.reads.readIndex({ version: 0, keys: noKeys }, options);
  await group.whenApplied(index, options);
}
