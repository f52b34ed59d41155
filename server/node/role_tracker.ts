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
import type { MetaMachine } from "../../sharding/cluster/directory/meta_machine.ts";
import type { Router } from "../../sharding/router/router.ts";
import type { Fencing } from "../backup/fencing/fencing.ts";
import type { Standby } from "../backup/standby/standby.ts";
import type { ClusterControl } from "./admin/control.ts";
import type { ShardSet } from "./shard_set.ts";

/** Dependencies of a {@linkcode RoleTracker}. */
export interface RoleTrackerConfig {
  readonly holdsData: boolean;
  readonly machine: Pick<MetaMachine, "state">;
  readonly control: Pick<ClusterControl, "refreshAccess">;
  readonly router: Router;
  readonly shards: Pick<ShardSet, "serving">;
  readonly fencing: Pick<Fencing, "role" | "view" | "isChecking" | "checked">;
  /** Returns undefined on a node without data. */
  standby(): Standby | undefined;
  /** Returns the role of the cluster, as this node knows it. */
  role(): ClusterRole;
}

const unconfirmedRole: ServingRole = { name: "unconfirmed" };
const changingRole: ServingRole = { name: "standby", isChanging: true };

/** The role of one node's cluster. */
export class RoleTracker implements RoleSource {
  readonly #parts: RoleTrackerConfig;
  #recorded: ClusterRole | undefined;
  #derived: ServingRole = primaryRole;
  /** This node's meta state accounts for the fences up to this ID. */
  #knownFenceId = 0;

  constructor(parts: RoleTrackerConfig) {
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
      : shards.serving.some(({ replica }) => !replica.isFollowing && replica.appliedIndex > 0);
  }

  /** The newest fence of a replica that this node holds or has read from. */
  get #fenceId(): number {
    const { shards, router } = this.#parts;
    let id = router.placed.holders.fenceId;
    for (const { replica } of shards.serving) {
      id = Math.max(id, replica.lifecycle.writeFence?.id ?? 0);
    }
    return id;
  }
}

/** Translates the role in a node's meta state into the one that its clients see. */
function servingRoleOf(parts: RoleTrackerConfig): ServingRole {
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
      return { name: "standby", successor, reason: parts.standby()?.reason };
    case "promoting":
    case "restoring":
      return { name: "standby", reason: parts.standby()?.reason };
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
