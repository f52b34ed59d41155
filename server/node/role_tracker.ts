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
  primaryRole,
  type RoleSource,
  type ServingRole,
} from "../../sharding/shard/api/serving_role.ts";
import type { NodeParts } from "./opening.ts";

const unconfirmedRole: ServingRole = { name: "unconfirmed" };
const changingRole: ServingRole = { name: "standby", isChanging: true };

/** The role of one node's cluster. */
export class RoleTracker implements RoleSource {
  readonly #parts: NodeParts;
  #recorded: ClusterRole | undefined;
  #derived: ServingRole = primaryRole;
  /** This node's meta state accounts for the fences up to this ID. */
  #knownFenceId = 0;

  constructor(parts: NodeParts) {
    this.#parts = parts;
  }

  get role(): ServingRole {
    const parts = this.#parts;
    const recorded = parts.role();
    if (recorded !== this.#recorded) {
      const { switchover, demotionId = 0 } = parts.machine.state;
      this.#knownFenceId = Math.max(this.#knownFenceId, switchover?.id ?? 0, demotionId);
      this.#recorded = recorded;
      this.#derived = this.#derive(recorded);
    }
    if (recorded.ownsTimeline && parts.fencing.isChecking) return unconfirmedRole;
    if (recorded.replays && this.#hasShardOutsideReplay) return changingRole;
    if (!recorded.ownsTimeline || !parts.holdsData) return this.#derived;
    if (parts.router.replica.isFollowing) return changingRole;
    return this.#fenceId > this.#knownFenceId ? unconfirmedRole : this.#derived;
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
    for (const { replica } of shards) id = Math.max(id, replica.tenure.writeFence?.id ?? 0);
    return id;
  }

  #derive({ role, ownsTimeline, replays, successor }: ClusterRole): ServingRole {
    if (ownsTimeline) return role === "primary" ? primaryRole : unconfirmedRole;
    if (role === "rehearsal") return primaryRole;
    if (replays) return { name: "standby", successor };
    if (role === "fenced") {
      const lastVersion = this.#parts.fencing.view.failover?.version ?? 0;
      return { name: "former-primary", successor, lastVersion, hasDiverged: true };
    }
    const lastVersion = this.#parts.machine.state.switchover?.lastVersion ?? 0;
    return { name: "former-primary", successor, lastVersion, hasDiverged: false };
  }
}
