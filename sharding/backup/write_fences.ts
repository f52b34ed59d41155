/**
 * Sets and lifts the write fences of all shards, for switchovers and for fencing after a failover.
 *
 * @module
 */
import type { Clock, Deadline } from "../../storage/env/mod.ts";
import { offerOf } from "../router/transaction_steps.ts";
import { resharding } from "../shard/model/failures.ts";
import type { WriteFence } from "../shard/model/write_fence.ts";
import type { Leader } from "../shard/replica/leader.ts";
import { runWhenAdmitted } from "./shard_command.ts";

/**
 * Commits a fence in every shard. A shard that has a later fence keeps it, so the call can be repeated.
 *
 * @throws {ShardError} Also if a split has just ended, and `leaders` lacks its new shards.
 */
export async function commitWriteFence(
  leaders: readonly Pick<Leader, "runStep">[],
  fence: WriteFence,
  options: Deadline & { readonly clock: Clock },
): Promise<void> {
  const offer = offerOf({ kind: "write_fence", ...fence }, {}, { isRemembered: true });
  const results = await Promise.all(leaders.map((one) => runWhenAdmitted(one, offer, options)));
  if (results.some(({ outcome }) => outcome !== "committed")) throw resharding();
}
