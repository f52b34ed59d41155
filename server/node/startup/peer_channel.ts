/**
 * Opens the channel to the other nodes.
 *
 * @module
 */
import {
  ConsensusError,
  PeerChannel,
  protocolVersionMin,
  type Transport,
} from "../../../consensus/mod.ts";
import type { NodeClusterConfig, NodeConfig } from "../node_config.ts";
import type { Environment } from "./environment.ts";

/** The connection to the other nodes. */
export interface Peers {
  readonly channel: PeerChannel;
  /** The addresses of other nodes in `--cluster` and `--join`. */
  readonly addresses: readonly string[];
}

/** Starts the transport. The channel names this node to others only once `openMember` has identified it. */
export async function openPeerChannel(
  { clock, logger, random }: Environment,
  { cluster, peerProtocol }: Pick<NodeConfig, "cluster" | "peerProtocol">,
  opened: AsyncDisposableStack,
): Promise<Peers> {
  const transport = cluster?.transport ?? standaloneTransport(peerProtocol);
  const channel = new PeerChannel({ transport, clock, logger, random: random.fork("calls") });
  opened.defer(() => channel.close());
  await channel.start();
  return { channel, addresses: cluster === undefined ? [] : configuredAddresses(cluster) };
}

function configuredAddresses(cluster: NodeClusterConfig): readonly string[] {
  const ownAddress = cluster.introduction().peerAddress;
  const addresses = (cluster.founders ?? []).map(({ address }) => address);
  if (cluster.join !== undefined) addresses.push(cluster.join);
  return addresses.filter((address) => address !== ownAddress);
}

/** Returns the transport of a node that no other node can reach. */
function standaloneTransport(protocolVersionMax: number | undefined): Transport {
  return {
    protocolVersionMax,
    start: () => Promise.resolve(),
    identify: () => {},
    protocolOf: () => protocolVersionMin,
    setPeers: () => {},
    send: () => false,
    ask: () =>
      Promise.reject(
        new ConsensusError("unreachable", "Cannot contact peers: the node runs standalone"),
      ),
    close: () => Promise.resolve(),
  };
}
