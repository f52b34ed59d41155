/**
 * The actions that the keeper's decision can return.
 *
 * @module
 */
import type { MembershipTarget, NodeId } from "../../../consensus/mod.ts";
import type { Placement } from "../../../sharding/cluster/state/shards_state.ts";

/** Why a leader transfers a group, in order of priority. */
export type TransferCause =
  /** This node was removed from the cluster, and will never learn the current placement. */
  | "removed"
  /** The next membership makes this node a learner. */
  | "demoted"
  /** A new replica must replace this one in a single change, which another leader has to make. */
  | "replica_swap"
  /** The shard is moving off this node. */
  | "replica_moved"
  /** This node has lost files. */
  | "storage_lost"
  | "draining"
  | "clock_skewed"
  /** The result of a split or merge does not serve on this node yet. */
  | "not_serving"
  /** The meta group follows the leader of the only shard. */
  | "follow_shard"
  /** The meta group leaves a witness, because the shards are to be led by the same node. */
  | "witness"
  /** The leader layout assigns the shard to another node. */
  | "preferred_leader";

/** Transfers the leadership to the first eligible candidate, if there is one. */
export interface Transfer {
  readonly kind: "transfer";
  readonly cause: TransferCause;
  readonly candidateIds: readonly NodeId[];
  /** If set, a candidate is eligible only once it has confirmed that its replica is intact and serves. */
  readonly requiresHealthyReplica?: true;
}

/** A request to other nodes. The keeper adds its result to the facts, and decides again. */
export type Check =
  /** Yields `admittedIds`. */
  | { readonly kind: "check_admission"; readonly nodeIds: readonly NodeId[] }
  /** Yields `isPlacementCurrent`. */
  | { readonly kind: "check_placement" };

/** What the keeper does to a group in one round. */
export type Action =
  | { readonly kind: "none" }
  /** Does nothing, but lets `followWaitMs` grow. */
  | { readonly kind: "wait_to_follow" }
  | { readonly kind: "change_membership"; readonly target: MembershipTarget }
  /** Reports to the meta group that the shard has moved. */
  | { readonly kind: "finish_move"; readonly placement: Placement }
  | Transfer;
