/**
 * The failures that a cluster tolerates, for `/v1/overview`.
 *
 * @module
 */
import {
  type FailurePoint,
  failurePointText,
  findAvoidablePoints,
  findFailurePoints,
  type NonVoters,
  type ShardView,
  spareCountOf,
  type VotingGroup,
} from "../../node/mod.ts";
import { described, listSchema, objectSchema } from "../../wire/schemas.ts";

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
  /** By the name of a thread. */
  readonly told: ReadonlyMap<string, { readonly cannotStore?: boolean }>;
}

/** The failures that a cluster tolerates now. */
export interface Tolerance {
  /** Further node failures that every group survives; negative if one has stopped. */
  readonly spareCount: number;
  readonly cannotLose: readonly FailurePoint[];
  /** The failure points that an operator would not expect, as the parts of a problem. */
  readonly avoidable: readonly { readonly nodes: readonly string[]; readonly detail: string }[];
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
export function toleranceOf({ nodes, shards, nonVoters, told }: ToleranceFacts): Tolerance {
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
  const groups = [
    meta,
    ...shards.map(({ id, replicas }): VotingGroup => ({
      shard: id,
      voters: voting.flatMap(({ name, role, zone, alive }) => {
        const isWitness = role === "witness";
        // A shard may be on a further thread, which has its own files.
        const thread = isWitness ? name : replicas.find(
          ({ node, machine = node, move }) => machine === name && move !== "coming",
        )?.node;
        if (thread === undefined || nonVoters.byShard.get(id)?.includes(name)) return [];
        return [{ name, zone, isWitness, isUp: alive && canStore(thread) }];
      }),
    })),
  ];
  return {
    spareCount: Math.min(...groups.map(spareCountOf)),
    cannotLose: findFailurePoints(groups),
    avoidable: findAvoidablePoints(groups, voting).map((point) => ({
      nodes: voting.filter(({ name, zone }) => (point.kind === "node" ? name : zone) === point.name)
        .map(({ name }) => name),
      detail: `Even with all nodes up, ${failurePointText(point)}`,
    })),
  };
}
