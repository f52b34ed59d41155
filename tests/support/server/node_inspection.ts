/**
 * Inspects the replicas of a node.
 *
 * @module
 */
import type { Node } from "../../../server/node/node.ts";
import type { ShardParts } from "../../../server/node/shard.ts";
import type { Comparison } from "../../../sharding/shard/maintenance/state_comparison.ts";
import { type Deadline, sumBy } from "../../../storage/env/mod.ts";

export type ShardProgress = ReturnType<typeof progressOf>;

/** Returns the progress of each shard of a node; undefined if the node is down. */
export function shardProgress(node: Node): readonly ShardProgress[];
export function shardProgress(node: Node | undefined): readonly ShardProgress[] | undefined;
export function shardProgress(node: Node | undefined): readonly ShardProgress[] | undefined {
  return node?.parts.shards.map(progressOf);
}

/**
 * Compares every member with data with a node, for each shard that it leads. There must be one; see
 * `state_comparison.ts`.
 *
 * @throws {ShardError}
 */
export async function compareWithMembers({ parts }: Node, options: Deadline): Promise<Comparison> {
  const { shards } = parts;
  const led = shards.length === 1 && !parts.router.isPlaced
    ? shards
    : shards.filter(({ group }) => group.isLeader);
  const found: Comparison[] = [];
  for (const { comparison } of led) found.push(await comparison.compare(options));
  return {
    comparedCount: sumBy(found, ({ comparedCount }) => comparedCount),
    differences: found.flatMap(({ differences }) => differences),
  };
}

/** Returns the place of one shard in its log and in time. */
function progressOf(
  { groupId, group, replica: { closedVersion, watermark, locks } }: ShardParts,
) {
  const { term, lastIndex, appliedIndex } = group.statistics();
  const { isLeader } = group;
  return {
    groupId,
    voters: group.membership.voters,
    isLeader,
    term,
    lastIndex,
    appliedIndex,
    closedVersion,
    watermark,
    locks,
  };
}
