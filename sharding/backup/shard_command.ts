/**
 * Runs a command that every shard must apply, such as a write fence, in one shard.
 *
 * @module
 */
import type { Clock, Deadline } from "../../storage/env/mod.ts";
import { hasCode } from "../shard/model/failures.ts";
import type { Leader } from "../shard/replica/leader.ts";

const retryMs = 20;

/**
 * As `runStep`, but waits for an overloaded shard until the deadline. A caller that started over in all shards instead
 * would need a moment at which none of them is overloaded.
 */
export async function runWhenAdmitted(
  leader: Pick<Leader, "runStep">,
  offer: Parameters<Leader["runStep"]>[0],
  { clock, deadlineMs }: Deadline & { readonly clock: Clock },
): ReturnType<Leader["runStep"]> {
  for (;;) {
    try {
      return await leader.runStep(offer, { deadlineMs });
    } catch (error) {
      const isOverloaded = hasCode(error) && error.code === "overloaded";
      if (!isOverloaded || clock.monotonicMs() + retryMs >= deadlineMs) throw error;
    }
    await clock.sleep(retryMs);
  }
}
