/**
 * Compares a data folder with the peers that it or the command line names.
 *
 * A restored folder is a new cluster of one node. It may start with the former `--cluster` list, and the other
 * nodes then join it with empty folders. If they were restored too, each would accept writes on its own. Every
 * node answers `who` before it asks, so of two such nodes that reach each other, at most one starts.
 *
 * @module
 */
import { ConsensusError, isCallFailure, type PeerChannel } from "../../../consensus/mod.ts";
import { PeriodicTask, type RunResult } from "../../../storage/env/mod.ts";
import { packBody, unpackBody } from "../../shard/rpc/group_calls.ts";
import { groupDirectory, type HostedFolder, metaGroupId } from "../directory/data_folder.ts";
import type { NodeIdentity } from "../directory/identity.ts";
import type { WhoAnswer } from "./introduction.ts";
import { machineCount } from "../state/machines.ts";
import type { Member } from "../state/member.ts";
import { readMetaFile } from "../directory/meta_machine.ts";

/** A locked data folder, and the connection to its peers. */
export interface PeerCheckConfig extends HostedFolder {
  readonly channel: PeerChannel;
  /** The peer addresses of `--cluster` or `--join`. */
  readonly addresses: readonly string[];
}

const askMsMax = 3_000;
const repeatMs = 10_000;

/**
 * Refuses a folder that has always been a cluster of one node, if a configured peer belongs to another cluster.
 *
 * @throws {ConsensusError} `refused`. @throws {StorageError} if the folder is damaged.
 */
export async function checkSameCluster(
  config: PeerCheckConfig,
  identity: NodeIdentity,
): Promise<void> {
  const { disk, dataDirectory, addresses } = config;
  if (addresses.length === 0 || !identity.isFounder || identity.founders.length > 1) return;
  const { members = [], removedIds = [] } =
    readMetaFile(disk, groupDirectory(dataDirectory, metaGroupId))?.state ?? {};
  // The address of a former member may be in use by another cluster now.
  if (machineCount(members) > 1 || removedIds.length > 0) return;
  const peers = await foreignPeers(config, identity);
  if (peers === "") return;
  throw new ConsensusError(
    "refused",
    `Cannot open ${dataDirectory}: it holds a cluster of its own, but --cluster or ` +
      `--join names a member of another cluster: ${peers}. Restore on one node only, and ` +
      "give the others new directories. Delete neither cluster's data until you know which " +
      "one you need. To run this directory separately, " +
      "omit the flag",
  );
}

/**
 * Logs configured peers of another cluster, and repeats that while this node is the only member: they may have been
 * unreachable at its start.
 *
 * @returns A function that stops it. Its promise resolves once the channel is closed, at the latest.
 */
export function watchConfiguredPeers(
  config: PeerCheckConfig,
  { identity, members }: { readonly identity: NodeIdentity; members(): readonly Member[] },
): () => Promise<void> {
  const { clock, logger, addresses } = config;
  const isAlone = () =>
    identity.isFounder && machineCount(members().length > 0 ? members() : identity.founders) <= 1;
  const probe = async (): Promise<RunResult> => {
    const peers = await foreignPeers(config, identity);
    if (task.isStopped) return;
    if (peers !== "") {
      const advice =
        "these nodes do not share their data with this one: correct --cluster or --join, " +
        "or choose one cluster and let the other nodes join it with new directories. Keep " +
        "their old ones, which may hold the only copy of some writes";
      logger.log("error", "peer_in_another_cluster", { peers, advice });
    }
    if (!isAlone()) return "idle";
  };
  const task = new PeriodicTask({ clock, periodMs: repeatMs, run: probe });
  if (addresses.length > 0) {
    task.start();
    if (isAlone()) {
      const advice =
        "this node accepts writes alone until the others join with new directories; if one " +
        "of them has data that this node lacks, keep that data";
      logger.log("warn", "peers_not_members", { addresses: addresses.join(", "), advice });
    }
  }
  return () => {
    task.stop();
    return task.running ?? Promise.resolve();
  };
}

/** Names the configured peers that belong to another cluster; empty if there are none. */
async function foreignPeers(config: PeerCheckConfig, { clusterId }: NodeIdentity): Promise<string> {
  return (await askWho(config)).flatMap(({ address, who }) =>
    who === undefined || who.nodeId === 0 || who.clusterId === clusterId
      ? []
      : `${who.name} at ${address}`
  ).join(", ");
}

/** Asks each address who runs there. */
export function askWho(
  { channel, clock, addresses }: PeerCheckConfig,
): Promise<{ address: string; who?: WhoAnswer; failure?: string }[]> {
  const deadlineMs = clock.monotonicMs() + askMsMax;
  return Promise.all(
    [...new Set(addresses)].filter(Boolean).map(async (address) => {
      try {
        const body = await channel.ask(address, "who", packBody({}), { deadlineMs });
        return { address, who: unpackBody<WhoAnswer>(body) };
      } catch (error) {
        if (!isCallFailure(error)) throw error;
        return { address, failure: error.message };
      }
    }),
  );
}
