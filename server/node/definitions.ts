/**
 * Entry point for the errors, names and procedures that the core shares with commands. It does not load the node.
 *
 * @module
 */
export { leaderLayouts } from "../../sharding/cluster/state/member.ts";
export { endWarningsOf } from "../../sharding/cluster/state/standby_state.ts";
export { failurePointText } from "../../sharding/placement/failure_points.ts";
export { ShardError } from "../../sharding/shard/model/errors.ts";
export { prefixRange } from "../../sharding/shard/model/key_codec.ts";
export { leaseIdOfEtcd, leaseLimits, sizeKibOf } from "../../sharding/shard/model/lease.ts";
export {
  ArchiveError,
  archiveKeyIdOf,
  countWildcards,
  decidingKeys,
  instanceOf,
  localPartitionNamed,
  localPartitionOf,
  parsePattern,
  partitionUnits,
  ruleOf,
  rulesIn,
  treePatternOf,
} from "../../storage/definitions.ts";
export { olderSideError, SwitchoverError } from "../backup/switchover/switchover_steps.ts";
export { LinkError } from "../links/link_admin.ts";
export { distinctVersions, likelyVersions, meaningsOf } from "../../consensus/definitions.ts";
