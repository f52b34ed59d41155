/**
 * Builds the services for disaster recovery: archiving, fencing, the standby and switchovers.
 *
 * @module
 */
import type { ClusterRole } from "../../../sharding/cluster/state/cluster_role.ts";
import type { ArchivingNode, UploadAuthority } from "../../backup/archiving/archive_context.ts";
import { Archives } from "../../backup/archiving/archives.ts";
import { CleanStop } from "../../backup/archiving/clean_stop.ts";
import { WritePause } from "../../backup/archiving/write_pause.ts";
import { Fencing } from "../../backup/fencing/fencing.ts";
import { PromotionReadiness } from "../../backup/readiness.ts";
import { Standby } from "../../backup/standby/standby.ts";
import type { StandbyConfig } from "../../backup/standby/standby_node.ts";
import { Switchover } from "../../backup/switchover/switchover.ts";
import type { ClusterControl } from "../admin/control.ts";
import type { NodeConfig } from "../node_config.ts";
import { StandbyShards } from "../standby_shards.ts";
import { copyChunkBytes } from "./administration.ts";
import type { Environment } from "./environment.ts";
import type { OpenMember } from "./member.ts";
import type { Routing } from "./routing.ts";

/** The inputs of {@linkcode buildRecovery}. */
export interface RecoveryInputs {
  readonly config: Pick<
    NodeConfig,
    | "archives"
    | "archiveSettings"
    | "replacedIds"
    | "openArchive"
    | "follow"
    | "hasRootToken"
    | "cluster"
  >;
  readonly member: OpenMember;
  readonly routing: Routing;
  readonly control: ClusterControl;
}

/** The recovery services of one node. */
export interface Recovery {
  readonly archives: Archives;
  /** The archives get it when they start. */
  readonly uploadAuthority: UploadAuthority;
  readonly fencing: Fencing;
  readonly readiness: PromotionReadiness;
  /** This and `switchover` are undefined on a node without data. */
  readonly standby: Standby | undefined;
  readonly switchover: Switchover | undefined;
  readonly pause: WritePause;
  readonly cleanStop: CleanStop;
  /** True if this node was started with `--archive`. */
  readonly hasOwnArchive: boolean;
  /** Returns the role of the cluster, as this node knows it. */
  readonly role: () => ClusterRole;
}

/** Builds the services without starting them. */
export function buildRecovery(env: Environment, inputs: RecoveryInputs): Recovery {
  const { clock, options } = env;
  const { config, member, routing: { router, shards }, control } = inputs;
  const { identity, channel, holdsData, mark } = member;
  const hasOwnArchive = (config.archives ?? []).length > 0;

  const node = archivingNode(env, inputs);
  const archives = new Archives(node);
  const fencing = new Fencing({
    ...node,
    archives,
    holdsData,
    mark,
    // A node without data uploads nothing, but it also looks for a promoted standby.
    openArchive: config.openArchive,
    onFenced: (refusal) => router.watches.failAll(refusal),
  });
  const readiness = new PromotionReadiness({
    ...node,
    archives,
    storeOf: (url) => fencing.storeOf(url),
  });
  const standby = holdsData
    ? buildStandby(env, inputs, { node, archives, readiness, succession: fencing.succession })
    : undefined;
  const role = (): ClusterRole => standby?.isActive === true ? standby.node.role : fencing.role;
  const uploadAuthority: UploadAuthority = {
    ownsTimeline: () => role().ownsTimeline,
    guardUploads: (target, store) => fencing.guard(target, store),
    confirmUnfenced: (target) => fencing.confirmUnfenced(target),
  };

  const { nodeId } = identity;
  const pause = new WritePause({ nodeId, clock, channel, closing: config.cluster?.closing });
  const cleanStop = new CleanStop({
    node,
    archives,
    writes: pause,
    ownsTimeline: uploadAuthority.ownsTimeline,
    handOverMs: options.handOverMs,
    shardGroups: () => {
      if (router.isPlaced) return router.placed.shards;
      return identity.role === "router" ? [] : shards.serving.map(({ group }) => group);
    },
    isRemoved: () => control.removal !== undefined,
  });
  const switchover = standby && new Switchover({
    ...node,
    archives,
    readiness,
    standby,
    hasOwnArchive,
    versionCeiling: async (deadline) =>
      Math.max(await router.gate.version(deadline), router.replica.versionNow),
  });
  return {
    archives,
    uploadAuthority,
    fencing,
    readiness,
    standby,
    switchover,
    pause,
    cleanStop,
    hasOwnArchive,
    role,
  };
}

/** Returns the view of this node that all recovery services share. */
function archivingNode(
  { disk, dataDirectory, clock, logger, random, options }: Environment,
  { config, member, routing, control }: RecoveryInputs,
): ArchivingNode {
  const { identity, channel, time, offsets, holdsData, stores, groups } = member;
  const { calls, router, shards, placedData } = routing;
  return {
    disk,
    dataDirectory,
    clock,
    time,
    offsets,
    logger,
    random: random.fork("archives"),
    identity,
    machine: groups.machine,
    metaGroup: groups.metaGroup,
    channel,
    calls,
    control,

    gate: router.gate,
    replica: router.replica,
    placed: placedData,
    shards: () => shards.serving,
    leaders: () => router.leaders,
    writtenBytes: () => stores.log.changedBytes,

    targets: holdsData ? config.archives ?? [] : [],
    openArchive: holdsData ? config.openArchive : undefined,
    archiveSettings: config.archiveSettings,
    replacedIds: config.replacedIds,
    segmentSizeBytesMax: options.resultSizeBytesMax / 6,
    consolidatedSizeBytesMax: options.resultSizeBytesMax / 4,
    settings: member.settings,
  };
}

function buildStandby(
  { dataDirectory, clock, onFatal, options }: Environment,
  { config, member, routing: { router, shards }, control }: RecoveryInputs,
  { node, archives, readiness, succession }:
    & { readonly node: ArchivingNode }
    & Pick<StandbyConfig, "archives" | "readiness" | "succession">,
): Standby {
  const replayed = new StandbyShards({
    router,
    shards,
    control,
    clock,
    machine: member.groups.machine,
  });
  return new Standby({
    ...node,
    archives,
    readiness,
    succession,
    onFatal,
    directory: `${dataDirectory}/standby`,
    mark: member.mark,
    importSizeBytes: copyChunkBytes(options, member.stores),
    open: config.openArchive,
    follow: config.follow,
    hasRootToken: config.hasRootToken,
    // Splits, merges and moves change all of the following.
    get shards(): StandbyConfig["shards"] {
      return replayed.all;
    },
    get data(): StandbyConfig["data"] {
      return replayed.data;
    },
    get map(): StandbyConfig["map"] {
      return control.shardMap;
    },
    get oracle(): StandbyConfig["oracle"] {
      return shards.serving.at(0)?.replica.isShared === false ? undefined : member.stores.oracle;
    },
    firstGroup: () => replayed.firstGroup,
    isRejoining: () => replayed.isRejoining,
  });
}
