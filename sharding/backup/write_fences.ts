/**
 * Sets and lifts the write fences of all shards, for switchovers and for fencing after a failover.
 *
 * @module
 */
import { offerOf } from "../router/transaction_steps.ts";
import { resharding } from "../shard/model/failures.ts";
import type { WriteFence } from "../shard/model/write_fence.ts";
import type { Leader } from "../shard/replica/leader.ts";

/**
 * Commits a fence in every shard. A shard that has a later fence keeps it, so the call can be repeated.
 *
 * @throws {ShardError} Also if a split has just ended, and `leaders` lacks its new shards.
 */
export async function commitWriteFence(
  leaders: readonly Pick<Leader, "runStep">[],
  fence: WriteFence,
  options: { readonly deadlineMs: number },
): Promise<void> {
  const offer = offerOf({ kind: "write_fence", ...fence }, {}, { isRemembered: true });
  const results = await Promise.all(leaders.map((leader) => leader.runStep(offer, options)));
  if (results.some(({ outcome }) => outcome !== "committed")) throw resharding();
}
