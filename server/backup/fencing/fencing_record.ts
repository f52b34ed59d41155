/**
 * Reads and changes the fencing state of a cluster, and brings the shards' write fences in line with it.
 *
 * While a member is too old for these commands, each node keeps its changes in memory and acts on them alone. It
 * commits them after the upgrade.
 *
 * @module
 */
import type { ObjectStore } from "../../../storage/mod.ts";
import type { Deadline } from "../../../storage/env/mod.ts";
import {
  applyMeta,
  type ClusterRole,
  commitWriteFence,
  type FencingChange,
  type MetaState,
  roleOf,
  type RoleState,
} from "../../../sharding/backup/mod.ts";
import type { ArchivingNode } from "../archiving/archive_context.ts";
import type { ArchiveAdmin } from "../archiving/archives.ts";

/** What the parts of fencing share: the node, and its record. */
export interface FencingContext extends ArchivingNode {
  readonly record: FencingRecord;
  readonly archives: ArchiveAdmin;
  /** Aborted when the node stops. */
  readonly signal: AbortSignal;
  storeOf(url: string): ObjectStore;
}

/** The fencing state as one node knows it. */
export class FencingRecord {
  readonly #config: ArchivingNode;
  #uncommitted: readonly FencingChange[] = [];
  /** Caches the result of applying `#uncommitted` to the replicated state `base`. */
  #view: { readonly base: MetaState; readonly state: MetaState } | undefined;

  constructor(config: ArchivingNode) {
    this.#config = config;
  }

  /** The replicated state, with this node's uncommitted changes. */
  get state(): RoleState {
    const base = this.#config.machine.state;
    if (this.#uncommitted.length === 0) return base;
    if (this.#view?.base !== base) {
      const apply = (state: MetaState, change: FencingChange): MetaState =>
        applyMeta(state, { kind: "fencing", change }, 0).state;
      this.#view = { base, state: this.#uncommitted.reduce(apply, base) };
    }
    return this.#view.state;
  }

  get role(): ClusterRole {
    return roleOf(this.state);
  }

  /** True if a change applies to this node only. */
  get isLocal(): boolean {
    return this.#uncommitted.length > 0;
  }

  /** Makes a change, and waits until this node has applied it. @throws {ShardError} */
  async change(change: FencingChange, options: Deadline): Promise<void> {
    if (this.#isSupported(change) && !this.isLocal) return await this.#commit(change, options);
    this.#uncommitted = [...this.#uncommitted, change];
    this.#view = undefined;
  }

  /** Commits this node's changes, and sets or lifts the fences, as far as either is due. @throws {ShardError} */
  async settle(options: Deadline): Promise<void> {
    const { machine, leaders, clock } = this.#config;
    if (this.isLocal && this.#uncommitted.every((change) => this.#isSupported(change))) {
      const changes = this.#uncommitted;
      for (const change of changes) await this.#commit(change, options);
      this.#uncommitted = this.#uncommitted.filter((change) => !changes.includes(change));
      this.#view = undefined;
    }
    const { fencing: { failover } = {}, shards } = machine.state;
    // The shards that a split creates would have no fence. Until it ends, the nodes refuse the writes.
    if (failover === undefined || failover.isSettled || shards?.job !== undefined) return;
    const { fenceId, outcome } = failover;
    // A fence names its successor in ASCII, and an empty name lifts it.
    const successor = outcome === "fenced" ? failover.successor.replace(/[^ -~]/g, "?") : "";
    await commitWriteFence(leaders(), { id: fenceId, successor }, { ...options, clock });
    await this.#commit({ step: "settle", fenceId, outcome }, options);
  }

  #isSupported(change: FencingChange): boolean {
    return this.#featuresOf(change).every((one) => this.#config.control.features.isAvailable(one));
  }

  /** Before protocol 19, a member ignores a decision about any timeline but the last two. */
  #featuresOf(change: FencingChange): readonly ("timelines" | "timelineLinks")[] {
    const isEarlier = change.step === "decide" &&
      this.state.archives.some(({ began }) => began.earlier?.includes(change.promotion.timeline));
    return isEarlier ? ["timelines", "timelineLinks"] : ["timelines"];
  }

  async #commit(change: FencingChange, options: Deadline): Promise<void> {
    const { control } = this.#config;
    for (const feature of this.#featuresOf(change)) {
      await control.features.enable(feature, options.deadlineMs);
    }
    await control.propose({ kind: "fencing", change }, options);
    await control.refreshAccess(options);
  }
}
