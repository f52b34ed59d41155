/**
 * Puts a finalized upgrade into effect on one node. The model is `tests/models/upgrade/finalize.ts`.
 *
 * A node offers the higher of its `--peer-protocol` and the cluster version. Open connections
 * are not closed, because that would fail their calls. Instead, the node asks each peer for its current offer. The two
 * ends need not switch together: every frame states its version, and a pinned node can read all of its release's.
 *
 * @module
 */
import { isCallFailure, type NodeId, type PeerChannel } from "../../consensus/mod.ts";
import { type Clock, PeriodicTask, type RunResult } from "../../storage/env/mod.ts";
import { packBody, unpackBody } from "../shard/rpc/group_calls.ts";
import { clusterVersion, type VersionSources } from "./cluster_version.ts";
import type { MetaMachine } from "./directory/meta_machine.ts";

/** Dependencies of {@linkcode followFinalizedProtocol}. */
export interface NegotiationConfig extends VersionSources {
  readonly machine: Pick<MetaMachine, "state" | "observe">;
  readonly channel: PeerChannel;
  readonly clock: Clock;
}

/** On the wire: never rename. */
const offerCall = "protocol_offer";
const periodMs = 100;
const callMsMax = 1_000;

/** Must be called before the channel has peers. Returns the function that stops it. */
export function followFinalizedProtocol(
  { identity, machine, channel, clock }: NegotiationConfig,
): () => void {
  /** Identifies the current connection to each peer. The next one may lead to an older release. */
  const connections = new Map<NodeId, symbol>();
  const finalized = (): number => clusterVersion({ identity, machine });
  const olderPeers = (): NodeId[] =>
    [...connections.keys()].filter((nodeId) => channel.protocolOf(nodeId) < finalized());
  const renegotiate = async (nodeId: NodeId): Promise<void> => {
    const connection = connections.get(nodeId);
    const deadlineMs = clock.monotonicMs() + callMsMax;
    try {
      const offer = await channel.call(nodeId, offerCall, packBody(null), { deadlineMs });
      if (connections.get(nodeId) === connection) channel.renegotiate(nodeId, unpackBody(offer));
    } catch (error) {
      if (!isCallFailure(error)) throw error;
    }
  };
  const run = async (): Promise<RunResult> => {
    await Promise.all(olderPeers().map(renegotiate));
    return olderPeers().length === 0 ? "idle" : undefined;
  };
  const task = new PeriodicTask({ clock, periodMs, run });
  const review = (): void => {
    channel.raiseProtocol(finalized());
    if (olderPeers().length > 0) task.start();
  };
  channel.handle(offerCall, () => Promise.resolve(packBody(channel.ownProtocol)));
  channel.onPeer({
    up: (nodeId) => {
      connections.set(nodeId, Symbol());
      // A handshake that began before finalizing, such as that of the bulk connection, may end later.
      channel.renegotiate(nodeId, channel.protocolOf(nodeId));
      review();
    },
    down: (nodeId) => connections.delete(nodeId),
  });
  machine.observe(review);
  review();
  return () => task.stop();
}
