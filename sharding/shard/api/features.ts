/**
 * Tells a database which protocol features its cluster allows. `sharding/cluster/feature_table.ts` has the rules.
 *
 * @module
 */
import type { Feature } from "../../../consensus/mod.ts";

/** The protocol features of a cluster, as one node knows them. */
export interface ClusterFeatures {
  /** Returns whether the policy of a feature allows its use now. */
  isAvailable(feature: Feature): boolean;
  /** Returns whether this node knows that the cluster has used a feature. */
  isInUse(feature: Feature): boolean;
  /** Returns the error message for a feature that is not available. */
  refusal(feature: Feature): string | undefined;
  /** Returns the error message for a command that must not enter the log. Call `enable` first. */
  commandRefusal(feature: Feature): string | undefined;
  /** Returns the name of a reachable member that lacks a feature, whatever its policy. */
  olderMember(feature: Feature): string | undefined;
  /**
   * Records the first use of a feature in the meta group. Returns undefined if there is nothing to record.
   *
   * @throws {ShardError} `upgrading` (rejected).
   */
  enable(feature: Feature, deadlineMs: number): Promise<void> | undefined;
}

/** For a node's internal databases, whose callers check features themselves. */
export const uncheckedFeatures: ClusterFeatures = {
  isAvailable: () => true,
  isInUse: () => false,
  refusal: () => undefined,
  commandRefusal: () => undefined,
  olderMember: () => undefined,
  enable: () => undefined,
};
