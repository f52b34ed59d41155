/**
 * Derives the role that a node reports to clients.
 *
 * The node's copy of the meta state may be arbitrarily old. However, every shard is fenced before a successor takes
 * over, and a linearizable read waits for its shard's log. So after such a read, the node has seen the fence.
 *
 * @module
 */
import type { ClusterRole } from "../../sharding/cluster/state/cluster_role.ts";
import {
  type LocalRoleSource,
  primaryRole,
  type ServingRole,
} from "../../sharding/shard/api/serving_role.ts";
import type { NodeParts } from "./opening.ts";

const unconfirmedRole: ServingRole = { name: "unconfirmed" };
const changingRole: ServingRole = { name: "standby", isChanging: true };

/** The role of one node's cluster. */
export class RoleTracker implements LocalRoleSource {
  readonly #parts: NodeParts;
  #recorded: ClusterRole | undefined;
  #derived: ServingRole = primaryRole;
  /** This node's meta state accounts for the fences up to this ID. */
  #knownFenceId = 0;

  constructor(parts: NodeParts) {
    this.#parts = parts;
  }

  get recordedRole(): ServingRole {
    const parts = this.#parts;
    const recorded = parts.role();
    if (recorded !== this.#recorded) {
      const { switchover, demotionId = 0 } = parts.machine.state;
      this.#knownFenceId = Math.max(this.#knownFenceId, switchover?.id ?? 0, demotionId);
      this.#recorded = recorded;
      this.#derived = servingRoleOf(parts);
    }
    return this.#derived;
  }

  get role(): ServingRole {
    const parts = this.#parts;
    const { recordedRole } = this;
    const { ownsTimeline, replays } = parts.role();
    if (ownsTimeline && parts.fencing.isChecking) return unconfirmedRole;
    if (replays && this.#hasShardOutsideReplay) return changingRole;
    if (!ownsTimeline || !parts.holdsData) return recordedRole;
    if (parts.router.replica.isFollowing) return changingRole;
    return this.#fenceId > this.#knownFenceId ? unconfirmedRole : recordedRole;
  }

  async confirmRole(options: { readonly deadlineMs: number }): Promise<ServingRole> {
    const fenceId = this.#fenceId;
    await this.#parts.fencing.checked(options);
    await this.#parts.control.refreshAccess(options);
    this.#knownFenceId = Math.max(this.#knownFenceId, fenceId);
    return this.role;
  }

  /** True if a shard does not follow yet, or has been released. */
  get #hasShardOutsideReplay(): boolean {
    const { shards, router, machine, holdsData } = this.#parts;
    return router.isPlaced && holdsData && machine.state.demotionId !== undefined
      ? router.placed.shards.some(({ isFollowing }) => !isFollowing)
      : shards.some(({ replica }) => !replica.isFollowing && replica.appliedIndex > 0);
  }

  /** The newest fence of a replica that this node holds or has read from. */
  get #fenceId(): number {
    const { shards, router } = this.#parts;
    let id = router.placed.holders.fenceId;
    for (const { replica } of shards) id = Math.max(id, replica.lifecycle.writeFence?.id ?? 0);
    return id;
  }
}

/** Translates the role in a node's meta state into the one that its clients see. */
export function servingRoleOf(parts: NodeParts): ServingRole {
  const { role, successor } = parts.role();
  const { standby, switchover } = parts.machine.state;
  switch (role) {
    case "primary":
      return primaryRole;
    case "pausing":
    case "resuming":
      return { name: "unconfirmed", successor };
    case "paused":
      return { name: "paused", successor };
    case "standby":
      return { name: "standby", successor, reason: parts.standby?.reason };
    case "promoting":
    case "restoring":
      return { name: "standby", reason: parts.standby?.reason };
    case "demoted": {
      const lastVersion = switchover?.lastVersion ?? 0;
      return { name: "former-primary", successor, lastVersion, hasDiverged: false };
    }
    case "fenced": {
      const lastVersion = parts.fencing.view.failover?.version ?? 0;
      return { name: "former-primary", successor, lastVersion, hasDiverged: true };
    }
    case "rehearsal":
      return { name: "rehearsal", servesEtcd: standby?.promotion?.servesEtcd === true };
  }
}
