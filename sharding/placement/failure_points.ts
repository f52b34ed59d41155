/**
 * Finds the nodes and zones that a cluster cannot lose, as pure functions.
 *
 * A group works while a majority of its voters is up, one of them with data. A node stands for a machine with all of
 * its threads.
 *
 * @module
 */
import type { ExpectedLayout } from "../cluster/state/member.ts";

/** A voter of a group. */
export interface GroupVoter {
  /** The name of its machine. */
  readonly name: string;
  /** Empty for none. */
  readonly zone: string;
  /** True if it lacks the group's data. A witness has all data of the meta group. */
  readonly isWitness: boolean;
  readonly isUp: boolean;
}

/** The voters of a shard or of the meta group. */
export interface VotingGroup {
  /** Absent for the meta group. */
  readonly shard?: number;
  readonly voters: readonly GroupVoter[];
}

/** A node or zone whose loss would stop groups that work now. */
export interface FailurePoint {
  readonly kind: "node" | "zone";
  readonly name: string;
  readonly metaGroup: boolean;
  readonly shards: readonly number[];
}

const namedShardCountMax = 8;

/** Returns the number of further node failures that a group survives; negative if it has stopped. */
export function spareCountOf({ voters }: VotingGroup): number {
  const up = voters.filter(({ isUp }) => isUp);
  const dataCount = up.filter(({ isWitness }) => !isWitness).length;
  return Math.min(up.length - Math.floor(voters.length / 2), dataCount) - 1;
}

/** Returns the failure points: zones first, then by name. Groups that have already stopped are ignored. */
export function findFailurePoints(groups: readonly VotingGroup[]): FailurePoint[] {
  const working = groups.filter((group) => spareCountOf(group) >= 0);
  return (["zone", "node"] as const).flatMap((kind) => {
    const domainOf = ({ name, zone }: GroupVoter) => kind === "node" ? name : zone;
    const stops = working.flatMap(({ shard, voters }) =>
      [...new Set(voters.map(domainOf))].filter((name) => {
        const left = voters.map((one) => domainOf(one) === name ? { ...one, isUp: false } : one);
        return name !== "" && spareCountOf({ voters: left }) < 0;
      }).map((name) => ({ name, shard }))
    );
    return [...Map.groupBy(stops, ({ name }) => name)]
      .sort(([left], [right]) => left < right ? -1 : 1)
      .map(([name, stopped]) => ({
        kind,
        name,
        metaGroup: stopped.some(({ shard }) => shard === undefined),
        shards: [...new Set(stopped.flatMap(({ shard }) => shard ?? []))],
      }));
  });
}

/**
 * Returns the failure points that remain with every node up, although the cluster is large enough to have none of
 * their kind: nodes among three or more, and zones if it has or is expected to have three. Those that an operator has
 * chosen or accepted are left out.
 *
 * While a node without a vote in the meta group is down, the voters of that group are provisional: they are chosen
 * again when it returns. That group, and the shards with the same voters, are then not judged.
 *
 * @param nodes All data nodes and witnesses. One without a zone counts as a zone.
 */
export function findAvoidablePoints(
  groups: readonly VotingGroup[],
  nodes: readonly (Pick<GroupVoter, "name" | "zone"> & { readonly alive?: boolean })[],
  { zoneCount = 0, areShardsTolerant = true, acceptedPoints = [] }: Partial<ExpectedLayout> = {},
): FailurePoint[] {
  if (nodes.length < 3) return [];
  const hasZones = Math.max(zoneCount, new Set(nodes.map((one) => one.zone || one)).size) >= 3;
  const meta = groups.find(({ shard }) => shard === undefined)?.voters ?? [];
  const isInMeta = (name: string) => meta.some((voter) => voter.name === name);
  const isProvisional = nodes.some(({ name, alive }) => alive === false && !isInMeta(name));
  const followsMeta = ({ voters }: VotingGroup) =>
    voters.length === meta.length && voters.every(({ name }) => isInMeta(name));
  const isJudged = (group: VotingGroup): boolean =>
    (areShardsTolerant || group.shard === undefined) && !(isProvisional && followsMeta(group));
  const healthy = groups.filter(isJudged).map((group) => ({
    ...group,
    voters: group.voters.map((voter) => ({ ...voter, isUp: true })),
  }));
  return findFailurePoints(healthy).filter(({ kind, name, metaGroup }) =>
    (kind === "node" || hasZones) &&
    !acceptedPoints.some((one) =>
      one.kind === kind && one.name === name && (one.metaGroup || !metaGroup)
    )
  );
}

/** Returns the points that a change creates, or that stop further groups after it. */
export function addedPoints(
  before: readonly FailurePoint[],
  after: readonly FailurePoint[],
): FailurePoint[] {
  return after.filter(({ kind, name, metaGroup, shards }) => {
    const known = before.find((point) => point.kind === kind && point.name === name);
    return known === undefined || (metaGroup && !known.metaGroup) ||
      shards.some((shard) => !known.shards.includes(shard));
  });
}

/** Returns a clause such as `losing zone a would stop the meta group and shards 1, 2`. */
export function failurePointText({ kind, name, metaGroup, shards }: FailurePoint): string {
  const groups = [
    ...metaGroup ? ["the meta group"] : [],
    ...shards.length > 0 ? [shardsText(shards)] : [],
  ];
  return `losing ${kind} ${name} would stop ${groups.join(" and ")}`;
}

/** Returns words such as `shards 1, 2`, or only the number of many shards. */
export function shardsText(shards: readonly number[]): string {
  if (shards.length > namedShardCountMax) return `${shards.length} shards`;
  return `${shards.length === 1 ? "shard" : "shards"} ${shards.join(", ")}`;
}
