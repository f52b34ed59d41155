/**
 * One shard on this node: its tree, its group, and what works on both.
 *
 * Nothing here knows of other shards. They share the node log, the memory, and the watches.
 *
 * @module
 */
import type { NodeId, RaftGroup } from "../../consensus/mod.ts";
import { type Clock, type JobState, JobTracker, type Logger } from "../../storage/env/mod.ts";
import type { Engine } from "../../storage/mod.ts";
import type { ShardRecord } from "../../sharding/cluster/state/shards_state.ts";
import type { RoutedShard } from "../../sharding/router/routed_shard.ts";
import type { Router } from "../../sharding/router/router.ts";
import { encodeCommand, footprint } from "../../sharding/shard/commands/command.ts";
import type { AppliedResult } from "../../sharding/shard/model/command_result.ts";
import type { Database } from "../../sharding/shard/api/database.ts";
import { alwaysServing } from "../../sharding/shard/api/serving_gate.ts";
import { LocalDatabase } from "../../sharding/shard/database_local.ts";
import { resharding } from "../../sharding/shard/model/failures.ts";
import type { GroupCalls } from "../../sharding/shard/rpc/group_calls.ts";
import type { VersionGiver } from "../../sharding/shard/replica/given_versions.ts";
import { IndexBuilder } from "../../sharding/shard/maintenance/builder.ts";
import type { ClaimNote } from "../../sharding/shard/model/claim_plan.ts";
import { sweepClaims } from "../../sharding/shard/maintenance/sweeper.ts";
import { type AcrossShards, Leader } from "../../sharding/shard/replica/leader.ts";
import { hashOfKey, type PartitionKeyRule } from "../../sharding/shard/model/shard_map.ts";
import { ReadGate } from "../../sharding/shard/replica/read_gate.ts";
import type { ReadIndexBatcher } from "../../sharding/shard/replica/read_index_batcher.ts";
import type { FenceState } from "../../sharding/shard/commands/recovery_fence.ts";
import { ReplayCheck } from "../../sharding/shard/replica/replay_check.ts";
import type { Replica } from "../../sharding/shard/replica/replica.ts";
import {
  StateComparison,
  type StateDifference,
} from "../../sharding/shard/maintenance/state_comparison.ts";
import type { Sampler } from "../../sharding/shard/maintenance/sampler.ts";
import { Upkeep } from "../../sharding/shard/maintenance/upkeep.ts";
import type { WatchHub } from "../../sharding/shard/watch/hub.ts";
import { ContentExchange } from "./content_exchange.ts";
import type { EffectiveSettings } from "./effective_settings.ts";
import type { NodeOptions } from "./options.ts";
import { Repair } from "./repair.ts";
import { ExpiryMeter } from "../../sharding/shard/replica/expiry_meter.ts";
import { LeaseKeeper, type LeaseKeeperConfig } from "../../sharding/shard/leases/keeper.ts";

/** The data of one shard. */
export interface ShardTree {
  /** The id of its group and its folder. */
  readonly groupId: number;
  readonly record: ShardRecord;
  readonly engine: Engine;
  readonly replica: Replica;
}

/** A shard whose group is open. */
export interface ShardGroup extends ShardTree {
  /** The shard's own; the meta group on a router. */
  readonly group: RaftGroup<AppliedResult>;
}

/** One open shard. */
export interface ShardParts extends ShardGroup, Pick<RoutedShard, "reads" | "has" | "sampleOf"> {
  readonly leader: Leader;
  readonly gate: ReadGate;
  readonly upkeep: Upkeep;
  readonly expiry: ExpiryMeter;
  /** Undefined on a node without data. */
  readonly leases: LeaseKeeper | undefined;
  readonly indexJobs: {
    readonly builder: IndexBuilder;
    readonly sweep: JobState;
    /** Runs the command `claim`. */
    claim(notes: readonly ClaimNote[]): Promise<void>;
  };
  readonly comparison: StateComparison;
  readonly repair: Repair;
}

/** Dependencies that all shards of a node share. */
export interface ShardConfig {
  readonly nodeId: NodeId;
  readonly calls: GroupCalls;
  readonly readIndexes: ReadIndexBatcher;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly options: NodeOptions;
  readonly settings: Pick<EffectiveSettings, "options" | "onChange">;
  readonly partition: PartitionKeyRule;
  /** Shards on this node. */
  readonly shardCount: number;
  /** The source of versions, and who runs what spans several shards; unless the shard has versions of its own. */
  readonly oracle: VersionGiver | undefined;
  readonly across: AcrossShards | undefined;
  /** Returns the restrictions on the shard after a forced recovery. */
  fence?(): FenceState | undefined;
  /** Returns the version of the last forced recovery, or 0. */
  recoveredVersion?(): number;
  /** All shards, for the work on unique indexes. */
  readonly database: Pick<Database, "catalog" | "getMany" | "run">;
  readonly leases: Pick<LeaseKeeperConfig, "counts" | "mark">;
  /** Returns the way to all shards once others have taken the place of this one; undefined until then. */
  successor(): Pick<Router, "leader" | "gate"> | undefined;
  /** Called when a shard that does not serve here may have become whole. */
  onFilled(): void;
  /** False on a witness and a router, whose groups do not use the replica. */
  readonly holdsData: boolean;
  /** The version of the cluster. */
  readonly mark: { readonly version: number };
  readonly watches: Pick<WatchHub, "isWatched" | "applied" | "restored">;
  readonly sampler: Sampler;
  /** Reports to operators that the replica is damaged, or is whole again. */
  onDamage(what: string): void;
  /** Reports a replica with another state. */
  onDifference(difference: StateDifference): void;
  /** Closes the shard, in reverse order. */
  readonly opened: AsyncDisposableStack;
}

const claimMsMax = 10_000;

/** Starts the work on a shard. */
export function openShard(shard: ShardGroup, config: ShardConfig): ShardParts {
  const { engine, replica, group } = shard;
  const { nodeId, calls, clock, logger, holdsData, across, oracle, opened } = config;
  const met = (error: unknown) => repair.met(error);
  const shared = { group, replica, calls, clock };
  const leader = new Leader({
    ...shared,
    across,
    met,
    fence: config.fence,
    recoveredVersion: config.recoveredVersion,
    successor: () => config.successor()?.leader,
  });
  const gate = new ReadGate({
    ...shared,
    leader: leader.reads,
    replay: new ReplayCheck(group.catchUp, replica),
    oracle,
    batching: oracle && {
      add: (target, deadlineMs) => config.readIndexes.add(group, target, deadlineMs),
      canAddSnapshot: () => config.readIndexes.canAddSnapshot(group),
      addSnapshot: (deadlineMs) => config.readIndexes.addSnapshot(group, deadlineMs),
      closeNow: (version) => void leader.reads.readIndexNow(version),
    },
    successor: () => config.successor()?.gate,
  });
  opened.defer(() => gate.stop());
  opened.defer(config.readIndexes.serve({ group, leader: leader.reads }));
  const repair = new Repair({
    nodeId,
    clock,
    logger,
    group,
    calls,
    content: new ContentExchange({ engine, group, calls, clock }),
    treeDamage: () => engine.damage,
    scrub: (signal) => engine.scrub(signal),
    isServing: () => replica.isServing,
    onChange: (what) => config.onDamage(what),
  });
  const has = (key: string) => {
    const hash = hashOfKey(key, config.partition);
    return shard.record.start <= hash && hash < shard.record.end;
  };
  const indexJobs = openIndexWork({ ...shard, leader, gate, repair, has }, config);
  const { builder } = indexJobs;
  const expiry = new ExpiryMeter({ ...config, ...shard });
  opened.defer(() => expiry.stop());
  const { database } = config;
  const leases = holdsData
    ? new LeaseKeeper({ ...shared, ...config.leases, nodeId, leader, database, logger, met })
    : undefined;
  opened.defer(() => leases?.stop());
  const upkeep = openUpkeep({ ...shard, gate, repair, expiry, builder, leases }, config);
  const comparison = openComparison(shard, config);
  opened.defer(() => repair.stop());
  if (holdsData) repair.start();
  const reads = openReads({ ...shard, leader, gate, repair }, config);
  if (holdsData) config.sampler.add(shard);
  opened.defer(() => config.sampler.remove(shard));
  const sampleOf = (prefix: string, deadlineMs: number) =>
    config.sampler.sampleOf(shard, prefix, deadlineMs);
  return {
    ...shard,
    leader,
    gate,
    upkeep,
    expiry,
    leases,
    indexJobs,
    comparison,
    repair,
    reads,
    has,
    sampleOf,
  };
}

/** Returns the reads of one shard alone. */
function openReads(
  { replica, leader, gate, repair }: ShardGroup & Pick<ShardParts, "leader" | "gate" | "repair">,
  { clock }: ShardConfig,
): ShardParts["reads"] {
  // The gate goes on with other shards, or other nodes. This tree would lack what they have.
  const served = <Answer>(answer: Answer) => {
    if (!replica.isServing) throw resharding();
    return answer;
  };
  // For a node that has not heard of the replay yet. Newer versions would show a part of a step.
  const replayed = (version: number): number =>
    replica.isFollowing ? replica.closedVersion : version;
  return new LocalDatabase({
    serving: alwaysServing,
    replica,
    leader,
    gate: {
      version(options, key) {
        const version = gate.version(options, key);
        return typeof version === "number"
          ? replayed(version)
          : version.then((found) => replayed(served(found)));
      },
      versionNow: (key) => replica.isFollowing ? undefined : gate.versionNow(key),
      reach: (version, options) => gate.reach(version, options).then(served),
    },
    clock,
    valueSizeBytesMax: 0,
    nodeName: "",
    checkServing: () => served(undefined),
    watches: {
      watch() {
        throw resharding();
      },
    },
    repair: (error, options) => repair.mend(error, options),
  });
}

/** Starts the sweep of claims and the builder of indexes. */
function openIndexWork(
  { replica, leader, gate, repair, has }:
    & ShardGroup
    & Pick<ShardParts, "leader" | "gate" | "repair" | "has">,
  { database, clock, logger, options, opened, shardCount, mark }: ShardConfig,
): ShardParts["indexJobs"] {
  const claim = async (notes: readonly ClaimNote[]) => {
    const command = { kind: "claim", notes } as const;
    const { outcome } = await leader.run(
      {
        encode: (out) => encodeCommand(out, command, { valueSizeBytesMax: 0 }),
        touched: footprint(command),
        probe: () => {},
        isRemembered: false,
      },
      { deadlineMs: clock.monotonicMs() + claimMsMax },
    );
    if (outcome !== "committed") throw new Error(`Cannot claim: the shard returned ${outcome}`);
  };
  // All shards together take as much of the thread as one.
  const shared = { replica, claim, clock, logger, pauseMs: options.buildPauseMs * shardCount };
  const stop = new AbortController();
  const sweep = new JobTracker();
  const sweeping = sweepClaims({
    job: sweep,
    ...shared,
    database,
    everyMs: options.sweepEveryMs,
    signal: stop.signal,
  });
  opened.defer(() => {
    stop.abort();
    return sweeping;
  });
  const builder = new IndexBuilder({
    ...shared,
    leader,
    gate,
    database: has("") ? database : undefined,
    declare: (declaration, deadlineMs) =>
      database.run({ kind: "declare", declaration }, { deadlineMs }),
    mark,
    stepKeyCount: options.buildKeyCount,
    met: (error) => repair.met(error),
  });
  opened.defer(() => builder.stop());
  return { builder, sweep, claim };
}

function openUpkeep(
  { engine, replica, group, gate, repair, expiry, builder, leases }:
    & ShardGroup
    & Pick<ShardParts, "gate" | "repair" | "expiry" | "leases">
    & { readonly builder: IndexBuilder },
  { watches, clock, logger, settings, oracle, opened, onFilled, sampler, holdsData }: ShardConfig,
): Upkeep {
  const upkeep = new Upkeep({
    replica,
    engine,
    group,
    clock,
    logger,
    get upkeepMs() {
      return settings.options.upkeepMs;
    },
    surveyDead: () => void engine.surveyDead(),
    // The other shards wait for this one before they forget what all have settled.
    isWatched: () =>
      holdsData && group.leaderId !== undefined && !replica.isFollowing && replica.isServing &&
      replica.versionLimit === Infinity &&
      (watches.isWatched || (oracle?.known ?? 0) > replica.closedVersion),
    // What was given is enough for them. A new version would have all shards close another one, for ever.
    reach: (version, reaching) =>
      gate.reach(
        watches.isWatched ? version : Math.min(version, oracle?.known ?? version),
        reaching,
      ),
  });
  opened.defer(() => upkeep.stop());
  opened.defer(settings.onChange(["upkeepMs"], () => upkeep.checkNow()));
  replica.observe({
    get wantsChanges() {
      return watches.isWatched;
    },
    applied: (entry) => {
      gate.applied();
      if (entry.earliestDue < Infinity) upkeep.written(entry.earliestDue);
      expiry.applied(entry.earliestDue);
      leases?.applied(entry.leaseWrites);
      builder.wake();
      sampler.applied();
      watches.applied(entry);
      if (!replica.isServing && replica.lifecycle.isWhole) onFilled();
    },
    restored: () => {
      gate.restored();
      expiry.reset();
      leases?.review();
      sampler.applied();
      watches.restored();
      if (!replica.isServing && replica.lifecycle.isWhole) onFilled();
    },
    damaged: (error) => repair.met(error),
  });
  upkeep.start();
  leases?.review();
  builder.wake();
  opened.defer(group.observe({
    roleChanged: ({ isLeader }) => {
      if (isLeader) upkeep.led();
      leases?.review();
      builder.wake();
    },
  }));
  return upkeep;
}

function openComparison(
  { engine, replica, group }: ShardGroup,
  config: ShardConfig,
): StateComparison {
  const { nodeId, calls, holdsData, clock, logger, options, shardCount, opened } = config;
  const comparison = new StateComparison({
    nodeId,
    engine,
    replica,
    group,
    calls,
    clock,
    logger,
    everyMs: holdsData ? options.compareEveryMs : 0,
    // All shards together take as much of the thread as one.
    pauseMs: options.comparePauseMs * shardCount,
    onDifference: (difference) => config.onDifference(difference),
  });
  if (!holdsData) return comparison;
  comparison.start();
  opened.defer(() => comparison.stop());
  return comparison;
}
