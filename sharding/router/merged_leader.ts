/**
 * Sends each command to the leader of its shard. One with keys in several shards goes to that of the first key,
 * which coordinates (`transactions.ts`).
 *
 * @module
 */
import type { Deadline } from "../../storage/env/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import type { CommandResult } from "../shard/api/database.ts";
import { firstKey, hasKeys } from "../shard/commands/footprint.ts";
import type { Leader, Offer } from "../shard/replica/leader.ts";
import type { ShardMap } from "../shard/model/shard_map.ts";

/** The leaders of several shards as one. */
export class MergedLeader {
  readonly #map: ShardMap;
  readonly #leaders: readonly Pick<Leader, "run">[];

  /** @param leaders Those of the shards, in order. */
  constructor(map: ShardMap, leaders: readonly Pick<Leader, "run">[]) {
    this.#map = map;
    this.#leaders = leaders;
  }

  /** Runs a command. @throws {ShardError} As `Leader.run` does. */
  run(offer: Offer, options: Deadline): Promise<CommandResult> {
    const { touched, within } = offer;
    const { range } = touched;
    if (!hasKeys(touched)) return this.#runEverywhere(offer, options);
    const isWide = touched.isDeclaration === true ||
      (within !== undefined && this.#map.deletingShardOf(within) === undefined);
    const only = isWide ? undefined : range && this.#map.deletingShardOf(range);
    return this.#leaders[only ?? this.#map.shardOf(firstKey(touched))].run(offer, options);
  }

  /** Runs a command that is not about keys, such as a retention rule, in all shards, one after the other. */
  async #runEverywhere(offer: Offer, options: Deadline): Promise<CommandResult> {
    let answer: CommandResult | undefined;
    for (const leader of this.#leaders) {
      const result = await leader.run(offer, options).catch((cause) => {
        if (answer === undefined || !(cause instanceof ShardError)) throw cause;
        const message =
          "Cannot finish: some shards have applied it, and others may not; send it again";
        throw new ShardError("outcome_unknown", message, { cause });
      });
      if (result.outcome !== "committed") return result;
      const hasMore = answer?.outcome === "committed" && answer.deletedCount >= result.deletedCount;
      if (!hasMore) answer = result;
    }
    return answer ?? { outcome: "committed", version: 0, deletedCount: 0, reads: [] };
  }
}
