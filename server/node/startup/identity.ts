/**
 * Establishes which member of which cluster this node is.
 *
 * @module
 */
import { foundOrJoin } from "../../../sharding/cluster/bootstrap/founding.ts";
import { checkSameCluster } from "../../../sharding/cluster/bootstrap/peer_checks.ts";
import type { NodeIdentity } from "../../../sharding/cluster/directory/identity.ts";
import { type MemberIntroduction, withoutEtcdUrl } from "../../../sharding/cluster/state/member.ts";
import { layoutFrom, layoutText } from "../../../sharding/cluster/state/shard_layout.ts";
import { addressesToReturnTo, checkNote } from "../damaged_data.ts";
import type { NodeConfig } from "../node_config.ts";
import type { Environment } from "./environment.ts";
import type { Peers } from "./peer_channel.ts";

/** The settings with which a node bootstraps or joins a cluster. */
export type IdentityConfig = Pick<
  NodeConfig,
  "nodeName" | "cluster" | "standalone" | "layout" | "ownSettings"
>;

/** A node's stored identity, and the way in which it introduces itself in this run. */
export interface Introduced {
  readonly identity: NodeIdentity;
  readonly who: MemberIntroduction;
}

const standaloneIntroduction: Omit<MemberIntroduction, "name" | "nonce"> = {
  role: "data",
  zone: "",
  peerAddress: "",
  apiUrl: "",
};

/** Reads the identity from the directory. A new directory first bootstraps or joins a cluster. */
export async function establishIdentity(
  { disk, dataDirectory, clock, logger, random }: Environment,
  { config, peers }: { readonly config: IdentityConfig; readonly peers: Peers },
): Promise<Introduced> {
  const { nodeName: name, cluster, layout } = config;
  const { channel, addresses } = peers;
  const introduction = cluster?.introduction() ?? standaloneIntroduction;
  const firstStart = cluster ?? config.standalone;
  const identity = await foundOrJoin({
    disk,
    directory: dataDirectory,
    clock,
    logger,
    random,
    channel,
    who: withoutEtcdUrl({ ...introduction, name }),
    layout,
    ownSettings: config.ownSettings,
    founders: cluster?.founders,
    join: cluster?.join,
    returnTo: addressesToReturnTo({ disk, dataDirectory, logger, channel, addresses }),
    bootstrap: firstStart?.bootstrap,
    closing: firstStart?.closing,
    onWaiting: (reason) => firstStart?.onWaiting?.(reason),
  });
  await checkSameCluster({ disk, dataDirectory, clock, logger, channel, addresses }, identity);

  const found = layoutText(identity);
  const asked = layoutText(layoutFrom(layout, identity));
  if (asked !== found) logger.log("warn", "shards_kept", { found, asked });
  if (cluster !== undefined) checkNote({ disk, dataDirectory, logger }, identity.clusterId);
  return { identity, who: { ...introduction, name, role: identity.role, nonce: identity.nonce } };
}
