/**
 * Decides whether this node may serve a write, a lease request or a read. It combines four inputs:
 *
 *  - the cluster's role (`role_tracker.ts`), for which `role_table.ts` lists the permitted requests;
 *  - fencing, which looks in the archives for a promoted standby (`backup/fencing/`);
 *  - the write pause of a clean shutdown (`backup/archiving/write_pause.ts`);
 *  - how far the local replicas have replayed a restore or a promotion.
 *
 * This is one node's knowledge, and may be stale. So each shard also has a replicated write fence, which its replicas
 * check when they apply a command.
 *
 * @module
 */
import { wasRestored } from "../../sharding/cluster/state/meta_state.ts";
import { type RetryScope, retryScopeOf } from "../../sharding/cluster/state/retry_scope.ts";
import { type RequestKind, roleRefusal } from "../../sharding/shard/api/role_table.ts";
import type { ServingGate } from "../../sharding/shard/api/serving_gate.ts";
import type { ServingRole } from "../../sharding/shard/api/serving_role.ts";
import type { CommandResult } from "../../sharding/shard/model/command_result.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import { readOnlyError } from "../../sharding/shard/model/write_fence.ts";
import type { Leader } from "../../sharding/shard/replica/leader.ts";
import { StandbyGate } from "../../sharding/shard/replica/standby_gate.ts";
import type { Clock, Deadline } from "../../storage/env/mod.ts";
import type { WritePause } from "../backup/archiving/write_pause.ts";
import { RoleTracker, type RoleTrackerConfig } from "./role_tracker.ts";
import { WaitingWrites } from "./waiting_writes.ts";

/** Dependencies of a {@linkcode NodeServingGate}. */
export interface ServingGateConfig extends RoleTrackerConfig {
  readonly clock: Clock;
  readonly identity: { readonly clusterId: string };
  readonly pause: WritePause;
  /** True if this node was started with `--archive`. */
  readonly hasOwnArchive: boolean;
}

type Offer = Parameters<Leader["run"]>[0];

/** The serving gate of a node. {@linkcode ServingGate} documents the members that a database uses. */
export class NodeServingGate implements ServingGate {
  /** Selects the version of each read. On a standby, that is the last one that all shards have replayed. */
  readonly reads: StandbyGate;
  readonly #config: ServingGateConfig;
  readonly #roles: RoleTracker;
  readonly #waiting: WaitingWrites;
  #hasLoadedRestoreState: boolean;

  constructor(config: ServingGateConfig) {
    this.#config = config;
    this.#roles = new RoleTracker(config);
    this.#waiting = new WaitingWrites({ clock: config.clock, pause: config.pause, gate: this });
    this.#hasLoadedRestoreState = !config.holdsData;
    this.reads = createReadGate(config);
  }

  get role(): ServingRole {
    return this.#roles.role;
  }

  get recordedRole(): ServingRole {
    return this.#roles.recordedRole;
  }

  get retryScope(): RetryScope | undefined {
    const { replays, isReadOnly } = this.#config.role();
    return replays || isReadOnly ? undefined : retryScopeOf(this.#config);
  }

  get demotionVersion(): number | undefined {
    return this.#config.machine.state.standby?.demotion?.version;
  }

  get legacyRecordsAtMicros(): number | undefined {
    return this.#config.machine.state.legacyRecordsAtMicros;
  }

  get isRestoreUnknown(): boolean {
    this.#hasLoadedRestoreState ||= hasLoadedRestoreState(this.#config);
    return !this.#hasLoadedRestoreState || lagsBehindPromotion(this.#config);
  }

  /** The reason why writes must wait, or undefined if they may proceed. */
  get whyWritesWait(): string | undefined {
    const { pause, fencing } = this.#config;
    if (pause.isRequested) return "a majority is shutting down";
    if (!fencing.isChecking) return undefined;
    return "the node waits for a leader, or checks the archive for a promoted standby";
  }

  refusal(kind: RequestKind): ShardError | undefined {
    return roleRefusal(this.#roles.recordedRole, kind);
  }

  confirmRole(options: Deadline): Promise<ServingRole> {
    return this.#roles.confirmRole(options);
  }

  confirm(stage: "unapplied" | "applied", options: Deadline): Promise<void> | undefined {
    const { fencing } = this.#config;
    if (!fencing.isChecking && fencing.role.role !== "fenced") return undefined;
    const confirmed = fencing.checked(options).then(() => this.#rejectIfFenced());
    return stage === "applied" ? confirmed.catch(throwOutcomeUnknown) : confirmed;
  }

  /** Passes a write to its shard's leader once the node may write, and confirms that again before it resolves. */
  run(offer: Offer, options: Deadline): Promise<CommandResult> {
    // A new write must not overtake those that still wait.
    if (this.whyWritesWait !== undefined || !this.#waiting.isEmpty) {
      return this.#runLater(offer, options);
    }
    const { leader } = this.#config.router;
    return this.#rejectIfFenced() ?? this.#acknowledge(leader.run(offer, options), options);
  }

  #runLater(offer: Offer, options: Deadline): Promise<CommandResult> {
    const { leader } = this.#config.router;
    return this.#waiting.add(
      () => this.#rejectIfFenced() ?? this.#acknowledge(leader.run(offer, options), options),
      options,
    );
  }

  #rejectIfFenced(): Promise<never> | undefined {
    const { role } = this.#config.fencing;
    return role.role === "fenced" ? Promise.reject(readOnlyError(role)) : undefined;
  }

  /** Returns the result of a running write once the client may see it. */
  #acknowledge(running: Promise<CommandResult>, options: Deadline): Promise<CommandResult> {
    const { machine, hasOwnArchive, pause } = this.#config;
    // Without an archive there is no standby, and a shutdown has nothing to upload.
    if (!hasOwnArchive && machine.state.archives.length === 0) return running;
    pause.track(running);
    return running.then((result) => this.confirm("applied", options)?.then(() => result) ?? result);
  }
}

/** The write may have been in progress throughout a failover, so the successor may or may not have it. */
function throwOutcomeUnknown(cause: unknown): never {
  if (!(cause instanceof ShardError)) throw cause;
  const message =
    "Cannot confirm the write: a standby may have been promoted while it was in progress";
  throw new ShardError("outcome_unknown", message, { cause });
}

function createReadGate({ router, shards, clock, role, standby }: ServingGateConfig): StandbyGate {
  return new StandbyGate({
    gate: router.gate,
    replica: router.replica,
    get first() {
      const [placed] = router.placed.shards;
      return router.isPlaced ? { gate: placed, replica: placed } : shards.serving[0];
    },
    clock,
    isStandby: () => role().replays,
    isRejoining: () => standby()?.node.config.isRejoining() === true,
    isReplayed: (scope) => {
      const gates = router.isPlaced ? router.placed.shards : shards.serving.map(({ gate }) => gate);
      return gates.every((gate) => gate.eventualVersionMin(scope) < Infinity);
    },
  });
}

/** Returns whether a data node knows the versions that a restore has discarded, if there are any. */
function hasLoadedRestoreState({ router, shards, machine: { state } }: ServingGateConfig): boolean {
  if (router.isPlaced) return router.placed.isHeard;
  if (shards.serving.some(({ replica }) => replica.appliedIndex > 0)) return true;
  // A new member forwards writes while it receives its data, which may take long.
  return state.clusterId !== "" && state.standby?.end === undefined && !wasRestored(state);
}

/** Returns whether the meta state has a promotion that the local replicas have not applied yet. */
function lagsBehindPromotion({ router, machine: { state } }: ServingGateConfig): boolean {
  if (state.standby?.end === undefined) return false;
  const { replica } = router;
  // The discarded versions may be those of an earlier promotion.
  if (replica.abandoned !== undefined) return replica.isFollowing;
  // The shards that a split creates may look new until their first write.
  return state.shards === undefined ? replica.mayFollow === true : replica.isFollowing;
}
