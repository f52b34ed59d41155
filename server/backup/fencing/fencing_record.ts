/**
 * Reads and changes the fencing state of a cluster, and brings the shards' write fences in line with it.
 *
 * @module
 */
import type { ObjectStore } from "../../../storage/mod.ts";
import { type Deadline, raceWindow } from "../../../storage/env/mod.ts";
import {
  type ClusterRole,
  commitWriteFence,
  type FencingChange,
  roleOf,
  type RoleState,
} from "../../../sharding/backup/mod.ts";
import type { ArchivingNode } from "../archiving/archive_context.ts";
import type { ArchiveAdmin } from "../archiving/archives.ts";

/** What the parts of fencing share: the node, and its record. */
export interface FencingContext extends ArchivingNode {
  /** The cluster version. */
  readonly mark: { readonly version: number };
  readonly record: FencingRecord;
  readonly archives: ArchiveAdmin;
  /** Aborted when the node stops. */
  readonly signal: AbortSignal;
  storeOf(url: string): ObjectStore;
}

/** The fencing state as one node knows it. */
export class FencingRecord {
  readonly #config: ArchivingNode;

  constructor(config: ArchivingNode) {
    this.#config = config;
  }

  get state(): RoleState {
    return this.#config.machine.state;
  }

  get role(): ClusterRole {
    return roleOf(this.state);
  }

  /** Makes a change, and waits until this node has applied it. @throws {ShardError} */
  async change(change: FencingChange, options: Deadline): Promise<void> {
    const { control } = this.#config;
    await control.propose({ kind: "fencing", change }, options);
    await control.refreshAccess(options);
  }

  /** Sets or lifts the fences, if that is due. @throws {ShardError} */
  async settle(options: Deadline): Promise<void> {
    const { machine, leaders, clock } = this.#config;
    const { fencing: { failover } = {}, shards } = machine.state;
    // The shards that a split creates would have no fence. Until it ends, the nodes refuse the writes.
    if (failover === undefined || failover.isSettled || shards?.job !== undefined) return;
    const { fenceId, outcome } = failover;
    // A fence names its successor in ASCII, and an empty name lifts it.
    const successor = outcome === "fenced" ? failover.successor.replace(/[^ -~]/g, "?") : "";
    await commitWriteFence(leaders(), { id: fenceId, successor }, { ...options, clock });
    await raceWindow("fence");
    await this.change({ step: "settle", fenceId, outcome }, options);
  }
}
