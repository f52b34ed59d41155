/**
 * Explains why a queue that spans all shards fails while one of them has no leader.
 *
 * Serving the other shards would break the delivery order, because the oldest item may be in the
 * unavailable one.
 *
 * @module
 */
import type { Exchange, MainExchange } from "../../../requests/exchange/exchange.ts";
import { ShardError, type ShardMap } from "../../../node/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import { itemsOf } from "../../../queues/mod.ts";

/** Returns a rejection handler that adds the remedy to such a failure, and rethrows. */
export function explainOutage(exchange: Exchange, prefix: string): (error: unknown) => never {
  return (error) => {
    const { shardMap } = exchange.context.cluster;
    const isOutage = (error instanceof ShardError || error instanceof RequestError) &&
      error.code === "no_leader";
    if (!isOutage || shardMap.onlyShardOf(itemsOf(prefix)) !== undefined) throw error;
    throw new RequestError(
      "no_leader",
      `${error.message}; this queue needs all ${shardMap.count} shards to deliver in order; ` +
        remedyOf(shardMap),
    );
  };
}

/** Returns the error for a worker whose deadline passed in line. */
export function lateError({ context: { cluster } }: MainExchange, prefix: string): RequestError {
  const leaders = cluster.shardLeaders();
  const only = cluster.shardMap.onlyShardOf(itemsOf(prefix));
  const isLeaderless = (only === undefined ? leaders : [leaders[only]]).includes(undefined);
  const cause = isLeaderless ? "a shard has no leader" : "the queue is overloaded";
  return new RequestError(
    isLeaderless ? "no_leader" : "overloaded",
    `Cannot take a job in time: ${cause}; nothing was taken`,
  );
}

function remedyOf({ rule }: ShardMap): string {
  switch (rule.kind) {
    case "tag":
      return "to depend on one shard only, use a queue name with a hash tag, such as {mail}";
    case "segments":
      return `to depend on one shard only, use a queue name with ${rule.count} segments separated by /`;
    case "whole":
      return "a single-shard queue needs a cluster created with --partition-key tag or segments=N";
  }
}
