/**
 * Opens the way from a request to a shard: calls to other nodes, the router, and the set of local shards.
 *
 * @module
 */
import { PlacedData } from "../../../sharding/backup/placed_data.ts";
import { heldShards, machineIn } from "../../../sharding/cluster/directory/identity.ts";
import { knownMembers } from "../../../sharding/cluster/parts.ts";
import { knownRecoveredVersion } from "../../../sharding/cluster/recovered_version.ts";
import { memberOfId } from "../../../sharding/cluster/state/meta_state.ts";
import { keeps } from "../../../sharding/cluster/state/placement_state.ts";
import { fenceOf } from "../../../sharding/cluster/state/reconciliation_state.ts";
import { mapOf, type ShardRecord } from "../../../sharding/cluster/state/shards_state.ts";
import { Router } from "../../../sharding/router/router.ts";
import { GroupCalls } from "../../../sharding/shard/rpc/group_calls.ts";
import { PeerBudget } from "../../../sharding/shard/rpc/peer_budget.ts";
import { limitWithReserve } from "../../../storage/env/mod.ts";
import { FormerShards } from "../former_shards.ts";
import { ShardSet } from "../shard_set.ts";
import type { Elsewhere } from "../stores.ts";
import type { Environment } from "./environment.ts";
import type { OpenMember } from "./member.ts";

/** The parts that find a shard, on this node or another. */
export interface Routing {
  readonly calls: GroupCalls;
  /** Once it is aborted, `calls` retries nothing. */
  readonly retries: AbortController;
  readonly router: Router;
  /** Reads placed shards for the archives. */
  readonly placedData: PlacedData;
  /** Empty until `openShardWorkers` has filled it. */
  readonly shards: ShardSet;
  /** The counters of the shards that have left `shards`. */
  readonly formerShards: FormerShards;
}

/** Opens the parts. The router serves once its service has started. */
export function openRouting(
  env: Environment,
  member: OpenMember,
  opened: AsyncDisposableStack,
): Routing {
  const { clock, options: { peerPoolSizeBytes: poolSizeBytes } } = env;
  const { identity: { nodeId }, channel } = member;

  const budget = poolSizeBytes === Infinity
    ? undefined
    : new PeerBudget({ poolSizeBytes, clock, isConnected: (id) => channel.isConnected(id) });
  opened.defer(() => budget?.stop());
  const retries = new AbortController();
  const isClosing = (): boolean => retries.signal.aborted;
  const calls = new GroupCalls({ nodeId, channel, clock, budget, isClosing });

  const router = buildRouter(env, { member, calls });
  opened.defer(() => router.stop());
  member.stores.useRemoteShards(remoteShardsOf(member, router));
  const placedData = new PlacedData({ placed: router.placed, calls, clock });
  opened.defer(() => placedData.endLeases());

  const formerShards = new FormerShards();
  const shards = buildShardSet(env, { member, router, formerShards });
  return { calls, retries, router, placedData, shards, formerShards };
}

function buildRouter(
  { clock, logger, random, options, onFatal }: Environment,
  { member, calls }: { readonly member: OpenMember; readonly calls: GroupCalls },
): Router {
  const { identity, channel, time, settings, stores, groups } = member;
  const { machine, metaGroup, host } = groups;
  const { placed } = heldShards(identity);
  const serving = groups.shards.filter(({ replica }) => replica.isServing);
  return new Router({
    nodeId: identity.nodeId,
    channel,
    calls,
    metaGroup,
    clock,
    time,
    logger,
    random: random.fork("router"),
    onFatal,
    map: mapOf(placed ?? serving.map(({ record }) => record), identity),
    replicas: placed === undefined ? serving.map(({ replica }) => replica) : [],
    placed,
    oracle: stores.oracle,
    archived: stores.archived,
    dataNodes: () =>
      knownMembers(machine, identity)
        .filter(({ role, isExpected }) => !isExpected && (role === "data" || role === "learner"))
        .map(({ nodeId }) => nodeId),
    writtenBytes: () => stores.log.changedBytes,
    isDistant: () => host.isDistant,
    recoveredVersion: () => knownRecoveredVersion({ machine, time }),
    electionTimeoutMs: options.raft.electionTimeoutMs,
    retentionMicros: () => Math.floor(settings.options.retentionMs * 1_000),
    watchLagMsMax: () => settings.options.watchLagMsMax,
    watchOptions: {
      ...options.watch,
      // The routes enforce the limit itself, and the shares of tenants.
      watchCountMax: limitWithReserve(options.watchCountMax),
    },
  });
}

/** Returns what VACUUM in the local trees must know of the shards on other nodes. */
function remoteShardsOf({ identity, groups }: OpenMember, router: Router): Elsewhere {
  return {
    get heldVersion(): number {
      // A stale shard may lack a retention rule, and the others must keep the prefix tombstones that it has missed.
      if (fenceOf(groups.machine.state, identity)?.phase === "reconciling") return 0;
      return router.placed.heldVersion;
    },
    get closedVersion(): number | undefined {
      return router.isPlaced ? router.replica.closedVersion : undefined;
    },
  };
}

function buildShardSet(
  { clock, logger, onFatal }: Environment,
  { member, router, formerShards }:
    & { readonly member: OpenMember }
    & Pick<Routing, "router" | "formerShards">,
): ShardSet {
  const { identity, identityFile, holdsData, groups: { machine } } = member;
  const { nodeId, clusterId } = identity;
  const machineName = machineIn(identity);
  const isAssigned = (record: ShardRecord, isOpen: boolean): boolean => {
    // A removed node keeps its replicas, because the change that removes it may need its vote.
    if (machine.state.removedIds.includes(nodeId)) return isOpen;
    return keeps(
      record,
      memberOfId(machine.state, nodeId) ?? { ...identity, machine: machineName },
    );
  };
  return new ShardSet({
    machine,
    holdsData,
    clock,
    logger,
    onFatal,
    held: heldShards(identity),
    keep: (shards) => identityFile.change({ shards }),
    route: (serving) =>
      router.useLocalShards(mapOf(serving.map(({ record }) => record), identity), serving),
    placing: !holdsData ? undefined : {
      clusterId,
      isAlways: machineName !== undefined,
      keeps: isAssigned,
      route: (all, serving) => router.usePlacedShards(mapOf(all, identity), all, serving),
    },
    onLeave: (shard) => {
      formerShards.add(shard);
      shard.group.retire();
    },
  });
}
