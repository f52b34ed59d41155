/**
 * Opens what makes a node a member of its cluster: its identity, its storage and its Raft groups.
 *
 * After a crash at any step the directory opens again, because each step uses what is durable and creates what is
 * missing.
 *
 * @module
 */
import { ClusterTime } from "../../../consensus/mod.ts";
import { LogEnds } from "../../../sharding/cluster/bootstrap/log_ends.ts";
import { checkReturn } from "../../../sharding/cluster/bootstrap/returning_node.ts";
import { dataGroupIds, makeFolders } from "../../../sharding/cluster/directory/data_folder.ts";
import { openFolderKeys } from "../../../sharding/cluster/directory/folder_keys.ts";
import { IdentityFile, machineIn } from "../../../sharding/cluster/directory/identity.ts";
import { followFinalizedProtocol } from "../../../sharding/cluster/protocol_negotiation.ts";
import { VersionMark } from "../../../sharding/cluster/version_mark.ts";
import {
  checkRollingUpgrade,
  excludeOlderReleases,
} from "../../../sharding/legacy/older_directory.ts";
import type { Trash } from "../../../storage/mod.ts";
import {
  finishSettingAside,
  giveDataUp,
  isDamage,
  noteLostEntries,
  withAdvice,
} from "../damaged_data.ts";
import { EffectiveSettings } from "../effective_settings.ts";
import type { NodeConfig } from "../node_config.ts";
import { OffsetRecorder } from "../offset_recorder.ts";
import { type Groups, openGroups, openStores, type Stores } from "../stores.ts";
import type { Environment } from "./environment.ts";
import { establishIdentity, type IdentityConfig, type Introduced } from "./identity.ts";
import type { Peers } from "./peer_channel.ts";

/** The inputs of {@linkcode openMember}. */
export interface MemberInputs {
  readonly config: IdentityConfig & Pick<NodeConfig, "executor" | "ownSettings" | "safestSettings">;
  readonly peers: Peers;
  readonly trash: Trash;
}

/** A member whose storage and groups are open. */
export interface OpenMember extends Introduced, Peers {
  /** False on a witness and a router. */
  readonly holdsData: boolean;
  readonly identityFile: IdentityFile;
  /** The cluster version that this node may use. */
  readonly mark: VersionMark;
  /** They hold the node's own values until the service "settings" has started. */
  readonly settings: EffectiveSettings;
  readonly stores: Stores;
  readonly groups: Groups;
  readonly logEnds: LogEnds;
  readonly time: ClusterTime;
  readonly offsets: OffsetRecorder;
  /** The corruption that has made this node a new member in this run, if any. */
  readonly corruption?: string;
}

/** Opens the member. If its data is corrupt and the cluster can replace it, the node joins again as a new member. */
export async function openMember(
  env: Environment,
  inputs: MemberInputs,
  opened: AsyncDisposableStack,
): Promise<OpenMember> {
  const { disk, dataDirectory, clock, logger, options } = env;
  const { config: { cluster, nodeName }, peers: { channel, addresses }, trash } = inputs;
  await checkRollingUpgrade({ disk, dataDirectory, clock, logger, channel, addresses });
  await openFolderKeys({ disk, dataDirectory }, trash);
  await finishSettingAside({ disk, dataDirectory, logger, trash });
  try {
    return await openOnce(env, inputs, opened);
  } catch (error) {
    if (!isDamage(error)) throw error;
    if (cluster === undefined) throw withAdvice(error);
    // The handlers of the closed parts must not respond for the new member.
    channel.detach();
    const { peerAddress, machine } = cluster.introduction();
    const corruption = await giveDataUp({
      disk,
      trash,
      dataDirectory,
      clock,
      logger,
      nodeName,
      machine,
      channel,
      peerAddress,
      addresses,
      closing: cluster.closing,
      electionTimeoutMs: options.raft.electionTimeoutMs,
    }, error);
    return { ...await openOnce(env, inputs, opened), corruption };
  }
}

/** Makes one attempt. If it fails, it closes what it has opened, so that the files can be set aside. */
async function openOnce(
  env: Environment,
  { config, peers, trash }: MemberInputs,
  opened: AsyncDisposableStack,
): Promise<OpenMember> {
  const { disk, guard, dataDirectory, clock, logger, random, options } = env;
  const { channel, addresses } = peers;
  const { executor } = config;
  const onFatal = (error: unknown): void => {
    noteLostEntries(env, error);
    env.onFatal(error);
  };
  await using attempt = new AsyncDisposableStack();

  const { identity, who } = await establishIdentity(env, { config, peers });
  const { nodeId, clusterId, role } = identity;
  await makeFolders(disk, dataDirectory, dataGroupIds(identity));
  const identityFile = new IdentityFile(disk, dataDirectory, identity);
  const time = new ClusterTime({ nodeId, clock, channel, offsetMsMax: options.clockOffsetMsMax });
  attempt.defer(() => time.stop());

  const settings = new EffectiveSettings({
    nodeName: machineIn(identity) ?? identity.nodeName,
    options,
    own: config.ownSettings?.() ?? {},
    safestNames: config.safestSettings ?? [],
  });
  const host = { disk, guard, trash, dataDirectory, clock, logger, random, executor, onFatal };
  const { newestSegment } = identityFile;
  const stores = await openStores(host, {
    identity,
    time,
    newestSegment,
    settings,
    options,
    opened: attempt,
  });
  // Before the node votes, its peers confirm that its log has not been rolled back. A new member has no log yet.
  if (identity.lastSegment > 0) {
    const node = { disk, dataDirectory, clock, channel, addresses, peerAddress: who.peerAddress };
    await checkReturn(node, identity, stores.log.end);
  }
  await excludeOlderReleases(env, identity);
  const logEnds = new LogEnds({ channel, clock, log: stores.log, onFatal });
  const groups = await openGroups(host, {
    identity,
    channel,
    time,
    stores,
    options,
    opened: attempt,
  });
  const { machine, metaGroup } = groups;

  const offsets = new OffsetRecorder({ disk, dataDirectory, clock, logger, time, clusterId });
  attempt.defer(() => offsets.stop());
  time.onLook(() => offsets.samples());
  // Only now is the log applied, and the last version known.
  time.start(() => metaGroup.membership.voters);
  const mark = new VersionMark({ identity, file: identityFile, machine, clock, logger });
  attempt.defer(() => mark.stop());
  attempt.defer(followFinalizedProtocol({ identity, machine, channel, clock }));

  // Last, because corruption in any earlier step would give this node another identity.
  channel.identify({ nodeId, clusterId });
  opened.use(attempt.move());
  return {
    identity,
    who,
    channel,
    addresses,
    holdsData: role === "data" || role === "learner",
    identityFile,
    mark,
    settings,
    stores,
    groups,
    logEnds,
    time,
    offsets,
  };
}
