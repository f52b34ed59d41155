/**
 * The true redundancy of a cluster, from the Raft membership of its replicas and the simulator's faults. It shares no
 * code with the product's own assessment.
 *
 * @module
 */
import type { Membership } from "../../../consensus/mod.ts";
import type { NodeParts } from "../../../server/node/node_parts.ts";
import type { ShardSet } from "../../../server/node/shard_set.ts";
import type { SimMember } from "../../sharding/cluster/sim_members.ts";
import type { Site } from "../switchover/sites.ts";

/** A Raft group as it is now. */
export interface Group {
  readonly name: string;
  readonly isMeta: boolean;
  /** Undefined if no replica runs. */
  readonly membership: Membership | undefined;
  /** The names of the working nodes that have a replica with a log, by node ID. */
  readonly holders: ReadonlyMap<number, string>;
}

type Replica = Pick<NodeParts["metaGroup"], "membership" | "statistics">;

/** Returns the meta group and the current shards. */
export function groupsOf(site: Site): Group[] {
  const members = [...site.members.values()];
  const groupOf = (name: string, find: (parts: NodeParts) => Replica | undefined): Group => {
    const replicas = members.flatMap((member) => {
      const replica = find(partsOf(member));
      return replica ? { member, membership: replica.membership, ...replica.statistics() } : [];
    }).filter(({ lastIndex }) => lastIndex > 0)
      // A membership is in force once it is in the log.
      .sort((left, right) =>
        right.appliedIndex - left.appliedIndex || right.lastIndex - left.lastIndex
      );
    const holders = replicas.filter(({ member }) => isWorking(site, member.name))
      .map(({ member }) => [partsOf(member).identity.nodeId, member.name] as const);
    const membership = replicas.at(0)?.membership;
    return { name, isMeta: name === "the meta group", membership, holders: new Map(holders) };
  };
  const newest = newestMember(site);
  const shards = newest?.machine.state.shards?.current ?? newest?.shards ?? [];
  return [
    groupOf("the meta group", ({ metaGroup }) => metaGroup),
    ...shards.map(({ groupId }) =>
      groupOf(`group ${groupId}`, ({ shardSet }) => (shardSet as ShardSet).get(groupId)?.group)
    ),
  ];
}

/** Returns the names of the members, according to the running node with the newest metadata. */
export function memberNames(site: Site): string[] {
  return newestMember(site)?.machine.state.members.map(({ name }) => name) ?? [];
}

/** Tells whether a group can commit without some nodes. */
export function hasQuorum(group: Group, lost: readonly string[] = []): boolean {
  const { membership, holders, isMeta } = group;
  if (membership === undefined) return false;
  const isLeft = (nodeId: number): boolean =>
    holders.has(nodeId) && !lost.includes(holders.get(nodeId) ?? "");
  const { voters, votersOutgoing, witnesses } = membership;
  const hasMajority = (ids: readonly number[]): boolean =>
    ids.length === 0 || 2 * ids.filter(isLeft).length > ids.length;
  const hasData = [...voters, ...votersOutgoing]
    .some((nodeId) => isLeft(nodeId) && (isMeta || !witnesses.includes(nodeId)));
  return hasData && hasMajority(voters) && hasMajority(votersOutgoing);
}

/** Returns the number of working nodes that have the data of a group and receive its log. */
export function copyCount({ membership, holders }: Group): number {
  const { voters = [], votersOutgoing = [], learners = [], witnesses = [] } = membership ?? {};
  return [...new Set([...voters, ...votersOutgoing, ...learners])]
    .filter((nodeId) => holders.has(nodeId) && !witnesses.includes(nodeId)).length;
}

/** Returns the failure domains whose loss would stop a working group, each with one such group. */
export function failurePoints(
  groups: readonly Group[],
  domains: ReadonlyMap<string, readonly string[]>,
): Map<string, string> {
  const working = groups.filter((group) => hasQuorum(group));
  return new Map([...domains].flatMap(([domain, nodes]) => {
    const stopped = working.find((group) => !hasQuorum(group, nodes));
    return stopped ? [[domain, stopped.name] as const] : [];
  }));
}

function isWorking(site: Site, name: string): boolean {
  const others = site.names.filter((other) => other !== name && site.members.has(other));
  const isIsolated = others.length > 0 &&
    others.every((other) => site.hub.cuts.has(`${name}>${other}`));
  return !site.isPaused(name) && !isIsolated;
}

function newestMember({ members }: Site): NodeParts | undefined {
  const indexOf = ({ metaGroup }: NodeParts): number => metaGroup.statistics().appliedIndex;
  return [...members.values()].map(partsOf).sort((left, right) =>
    indexOf(right) - indexOf(left)
  )[0];
}

function partsOf({ node }: SimMember): NodeParts {
  return node.parts as NodeParts;
}
