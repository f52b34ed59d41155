/**
 * Warns of flags that apply only to a new node or cluster, and contradict the stored state.
 *
 * @module
 */
import { replayOf } from "../../../sharding/cluster/state/cluster_role.ts";
import { memberOfId } from "../../../sharding/cluster/state/meta_state.ts";
import { lastSwitchoverId } from "../../../sharding/cluster/state/role_transitions.ts";
import type { NodeConfig } from "../node_config.ts";
import type { NodeParts } from "../node_parts.ts";

/** Logs `setting_ignored` for each such flag that the operator has set. */
export function warnOfIgnoredSettings(
  { logger, cluster, replicaCount, follow, isExplicit }: Pick<
    NodeConfig,
    "logger" | "cluster" | "replicaCount" | "follow" | "isExplicit"
  >,
  { identity, machine: { state }, standby }: Pick<NodeParts, "identity" | "machine" | "standby">,
): void {
  const followed = replayOf(state);
  // The original flags are expected to stay through any number of switchovers.
  const hasChangedRole = lastSwitchoverId(state) > 0;
  const settings = [
    ["role", cluster?.introduction().role, (memberOfId(state, identity.nodeId) ?? identity).role],
    ["replicas", replicaCount, state.shards?.replicaCount ?? state.replicaCount],
    // A standby may take another URL: see `archive_move.ts`.
    ["follow", follow?.url, !hasChangedRole && standby?.isActive === false ? "none" : undefined],
    // A longer delay takes effect: see `startup_delay.ts`.
    ["delay", follow && Math.min(follow.delayMs, followed?.delayMs ?? 0), followed?.delayMs],
  ] as const;
  for (const [setting, given, stored] of settings) {
    if (given === undefined || stored === undefined || given === stored) continue;
    if (isExplicit?.(setting) !== true) continue;
    const reason = "it applies at the first start only, and the stored value differs";
    logger.log("warn", "setting_ignored", { setting, stored, reason });
  }
}
