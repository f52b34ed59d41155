/**
 * The division of all keys among shards with which a cluster is made. It is the same on every node. The rule stays
 * for ever; shards may be split and merged (`shards_state.ts`).
 *
 * @module
 */

import type { PartitionKeyRule } from "../../shard/model/shard_map.ts";

/** Number of shards, and the rule that gives each key its shard. */
export interface ShardLayout {
  readonly shardCount: number;
  readonly partition: PartitionKeyRule;
}

/** The layout of a cluster that was made without another one. */
export const plainLayout: ShardLayout = { shardCount: 1, partition: { kind: "tag" } };

/** Returns a whole layout: fields that are not given are those of `others`. */
export function layoutFrom(
  given: Partial<ShardLayout> = {},
  others: ShardLayout = plainLayout,
): ShardLayout {
  const { shardCount = others.shardCount, partition = others.partition } = given;
  return { shardCount, partition };
}

/** Returns a layout as text: `4 shards by tag`. Equal layouts have equal texts. */
export function layoutText({ shardCount, partition }: ShardLayout): string {
  const rule = partition.kind === "segments" ? `segments=${partition.count}` : partition.kind;
  return `${shardCount} ${shardCount === 1 ? "shard" : "shards"} by ${rule}`;
}
