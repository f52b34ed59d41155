/**
 * Builds the administration of the cluster: membership, leaderships, placement, splits and merges.
 *
 * @module
 */
import { hintsOf } from "../../../sharding/cluster/bootstrap/founding.ts";
import { writeRemoval } from "../../../sharding/cluster/directory/identity.ts";
import type { AdminGroup, KnownGroup } from "../../../sharding/cluster/parts.ts";
import { Resharder } from "../../../sharding/resharding/resharder.ts";
import { ClusterControl } from "../admin/control.ts";
import { LocalReplicas } from "../local_replicas.ts";
import type { NodeConfig } from "../node_config.ts";
import type { NodeOptions } from "../options.ts";
import { SettingsFollower } from "../settings_follower.ts";
import type { Stores } from "../stores.ts";
import { WriteRates } from "../write_rates.ts";
import type { Environment } from "./environment.ts";
import type { OpenMember } from "./member.ts";
import type { Routing } from "./routing.ts";

/** The inputs of {@linkcode buildAdministration}. */
export interface AdministrationInputs {
  readonly config: Pick<
    NodeConfig,
    "cluster" | "replicaCount" | "usage" | "hasRootToken" | "ownSettings"
  >;
  readonly member: OpenMember;
  readonly routing: Routing;
}

/** The services that administer the cluster. */
export interface Administration {
  readonly control: ClusterControl;
  readonly resharder: Resharder;
  readonly writeRates: WriteRates;
  readonly settingsFollower: SettingsFollower;
}

const copyChunkBytesMax = 524_288;

/** Builds the services without starting them. */
export function buildAdministration(
  { disk, dataDirectory, clock, logger, options, onFatal }: Environment,
  { config, member, routing }: AdministrationInputs,
): Administration {
  const { identity, holdsData, stores: { log, oracle }, groups: { machine, metaGroup } } = member;
  const { router, shards } = routing;

  const writeRates = new WriteRates({
    clock,
    replicas: () => shards.all.map(({ replica }) => replica),
  });
  const replicas = new LocalReplicas({
    role: identity.role,
    holdsData,
    shards,
    log,
    writeRates,
    disk,
    dataDirectory,
  });
  const control = new ClusterControl({
    // `ClusterParts`, which all features share.
    identity,
    who: member.who,
    holdsData,
    channel: member.channel,
    calls: routing.calls,
    clock,
    time: member.time,
    logger,
    machine,
    mark: member.mark,
    metaGroup,
    get dataGroups(): readonly AdminGroup[] {
      return replicas.servingGroups;
    },
    get comingGroups(): readonly AdminGroup[] {
      return replicas.comingGroups;
    },
    get placedGroups(): readonly KnownGroup[] | undefined {
      return router.isPlaced ? router.placed.shards : undefined;
    },

    // The components and settings that single features declare.
    replicas,
    oracle,
    readGate: router.gate,
    logEnds: member.logEnds,
    usage: config.usage,
    replicaCount: config.replicaCount,
    hints: hintsOf(config.cluster ?? {}),
    hasRootToken: config.hasRootToken,
    ownSettings: config.ownSettings,
    whyJoinRefused: config.cluster?.whyJoinRefused,
    keepRemoval: (reason) => writeRemoval({ disk, directory: dataDirectory }, identity, reason),
  });
  const resharder = new Resharder({
    identity,
    machine,
    control,
    shards,
    oracle,
    gate: router.gate,
    clock,
    logger,
    onFatal,
    electionTimeoutMs: options.raft.electionTimeoutMs,
    pieceSizeBytes: copyChunkBytes(options, member.stores),
  });
  const settingsFollower = new SettingsFollower({
    settings: member.settings,
    nodeId: identity.nodeId,
    machine,
    metaGroup,
    calls: routing.calls,
    channel: member.channel,
    clock,
    refresh: (deadline) => control.refreshAccess(deadline),
  });
  return { control, resharder, writeRates, settingsFollower };
}

/** Returns the size of the commands with which a split, a merge or a standby copies data into a shard. */
export function copyChunkBytes(options: NodeOptions, { log }: Stores): number {
  const proposalSizeBytesMax = options.raft.proposalSizeBytesMax ?? Infinity;
  return Math.min(copyChunkBytesMax, log.payloadSizeBytesMax / 2, proposalSizeBytesMax / 2);
}
