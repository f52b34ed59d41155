/**
 * The failures that a cluster tolerates, for `/v1/overview`.
 *
 * @module
 */
import {
  type ClusterAdmin,
  type FailurePoint,
  failurePointText,
  findAvoidablePoints,
  findFailurePoints,
  type NonVoters,
  shardsText,
  type ShardView,
  spareCountOf,
  type VotingGroup,
} from "../../../node/mod.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";

/** The facts that are judged. */
export interface ToleranceFacts {
  /** One for each machine. */
  readonly nodes: readonly {
    readonly name: string;
    readonly role: string;
    readonly zone: string;
    readonly alive: boolean;
  }[];
  readonly shards: readonly ShardView[];
  /** Data nodes and witnesses that do not vote, although their role would let them. */
  readonly nonVoters: NonVoters;
  readonly expected: ReturnType<ClusterAdmin["expectedLayout"]>;
  /** By the name of a thread. */
  readonly told: ReadonlyMap<string, { readonly cannotStore?: boolean }>;
}

/** The failures that a cluster tolerates now. */
export interface Tolerance {
  /** Further node failures that every group survives; negative if one has stopped. */
  readonly spareCount: number;
  readonly cannotLose: readonly FailurePoint[];
  readonly problems: readonly LayoutProblem[];
}

/** A way in which a layout falls short even with all nodes up. A node that is down is a problem of its own. */
export interface LayoutProblem {
  readonly code: "voters_missing" | "replicas_missing" | "single_point_of_failure";
  readonly nodes: readonly string[];
  readonly detail: string;
}

/** The schema of `cannotLose`. */
export const failurePointsSchema: ReturnType<typeof described> = described(
  listSchema(objectSchema("FailurePoint", {
    kind: { type: "string", enum: ["node", "zone"] },
    name: "string",
    metaGroup: described("boolean", "True if its loss would stop the meta group"),
    shards: described(listSchema({ type: "integer" }), "Shards that its loss would stop"),
  })),
  "Nodes and zones whose loss would stop a group, given the nodes that are already down",
);

/** Returns the tolerance of a cluster. */
export function toleranceOf(facts: ToleranceFacts): Tolerance {
  const { nodes, shards, nonVoters, told, expected } = facts;
  const voting = nodes.filter(({ role }) => role === "data" || role === "witness");
  const canStore = (thread: string) => told.get(thread)?.cannotStore !== true;
  const meta: VotingGroup = {
    voters: voting.filter(({ name }) => !nonVoters.meta.includes(name))
      .map(({ name, zone, alive }) => ({
        name,
        zone,
        isWitness: false,
        isUp: alive && canStore(name),
      })),
  };
  const groupsWithout = (left: "coming" | "leaving"): VotingGroup[] => [
    meta,
    ...shards.map(({ id, replicas }): VotingGroup => ({
      shard: id,
      voters: voting.flatMap(({ name, role, zone, alive }) => {
        const isWitness = role === "witness";
        // A shard may be on a further thread, which has its own files.
        const thread = isWitness ? name : replicas.find(
          ({ node, machine = node, move }) => machine === name && move !== left,
        )?.node;
        if (thread === undefined || nonVoters.byShard.get(id)?.includes(name)) return [];
        return [{ name, zone, isWitness, isUp: alive && canStore(thread) }];
      }),
    })),
  ];
  const groups = groupsWithout("coming");
  const present = findAvoidablePoints(groups, voting, expected);
  // A move takes effect in its shard before the meta group records that.
  const impending = findAvoidablePoints(groupsWithout("leaving"), voting, expected)
    .filter(({ kind, name }) => !present.some((one) => one.kind === kind && one.name === name));
  return {
    spareCount: Math.min(...groups.map(spareCountOf)),
    cannotLose: findFailurePoints(groups),
    problems: [
      ...missingVoters(groups, facts),
      ...missingReplicas(facts),
      ...[...present, ...impending].map((point): LayoutProblem => ({
        code: "single_point_of_failure",
        nodes: voting.filter(({ name, zone }) =>
          (point.kind === "node" ? name : zone) === point.name
        )
          .map(({ name }) => name),
        detail: `Even with all nodes up, ${failurePointText(point)}`,
      })),
    ],
  };
}

/** The voters of a placed shard are its replicas, so only the other groups are judged. */
function missingVoters(
  groups: readonly VotingGroup[],
  { nonVoters, expected: { voterCount } }: ToleranceFacts,
): LayoutProblem[] {
  const counts = groups.filter(({ shard }) => shard === undefined || nonVoters.byShard.has(shard))
    .map(({ voters }) => voters.length);
  const fewest = Math.min(...counts);
  if (fewest >= voterCount) return [];
  const detail = `The cluster has ${fewest} of the expected ${voterCount} voters`;
  return [{ code: "voters_missing", nodes: [], detail }];
}

function missingReplicas(
  { nodes, shards, nonVoters, expected: { replicaCount } }: ToleranceFacts,
): LayoutProblem[] {
  const dataNodes = new Set(nodes.filter(({ role }) => role === "data").map(({ name }) => name));
  const countOf = ({ id, replicas }: ShardView): number => {
    const complete = replicas.filter(({ node, move, isAlive, lagMs }) => {
      const isLoading = isAlive && lagMs === undefined && nonVoters.byShard.get(id)?.includes(node);
      return move !== "coming" && !isLoading;
    });
    return dataNodes.intersection(new Set(complete.map(({ node, machine = node }) => machine)))
      .size;
  };
  const short = shards.filter((shard) => countOf(shard) < replicaCount);
  return [...Map.groupBy(short, countOf)].map(([count, some]) => ({
    code: "replicas_missing",
    nodes: [],
    detail: `Only ${count} of the expected ${replicaCount} replicas of ${
      shardsText(some.map(({ id }) => id))
    } ${count === 1 ? "exists" : "exist"}`,
  }));
}
