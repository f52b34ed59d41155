/**
 * The cluster version: the peer protocol that every member supports. It is recorded in the meta group when the cluster
 * is created, and only rises.
 *
 * A node raises it as soon as it is connected to all members, and all offer a higher protocol. Members that are pinned
 * by `--peer-protocol` offer none until `ankylo upgrade finalize` raises it (`server/node/upgrade.ts`). The command
 * names the members that were checked, and fails if another has joined.
 *
 * @module
 */
import { type PeerChannel, protocolVersionMin } from "../../consensus/mod.ts";
import {
  type Clock,
  errorText,
  type Logger,
  PeriodicTask,
  type RunResult,
} from "../../storage/env/mod.ts";
import type { NodeIdentity } from "./directory/identity.ts";
import type { MetaMachine } from "./directory/meta_machine.ts";
import type { MetaProposer } from "./parts.ts";
import type { MetaCommand, MetaState } from "./state/meta_state.ts";

/** Where a node finds the version. */
export interface VersionSources {
  readonly identity: Pick<NodeIdentity, "protocol">;
  readonly machine: { readonly state: Pick<MetaState, "finalizedProtocol"> };
}

/** Dependencies of {@linkcode raiseClusterVersion}. */
export interface VersionRaiserConfig {
  readonly identity: Pick<NodeIdentity, "nodeId" | "clusterId">;
  readonly machine: Pick<MetaMachine, "state" | "observe">;
  readonly channel: Pick<PeerChannel, "isConnected" | "protocolOf" | "ownProtocol" | "onPeer">;
  readonly control: MetaProposer;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the commands that members of the previous release need besides the version. */
  recordsFor(state: MetaState): readonly MetaCommand[];
}

const retryMs = 1_000;
const proposalMsMax = 5_000;

/** Returns the highest version that this node knows to be recorded. To gate a new format, use `VersionMark`. */
export function clusterVersion({ identity, machine }: VersionSources): number {
  return Math.max(protocolVersionMin, identity.protocol ?? 0, machine.state.finalizedProtocol ?? 0);
}

/** Raises the version whenever the members allow it. Returns the function that stops it. */
export function raiseClusterVersion(config: VersionRaiserConfig): () => void {
  const { machine, channel, control, clock, logger } = config;
  const run = async (): Promise<RunResult> => {
    const commands = dueCommands(config);
    if (commands.length === 0) return "idle";
    const options = { deadlineMs: clock.monotonicMs() + proposalMsMax };
    await Promise.all(commands.map((command) => control.propose(command, options)))
      .catch((error) => logger.log("debug", "protocol_not_recorded", { reason: errorText(error) }));
  };
  const task = new PeriodicTask({ clock, periodMs: retryMs, run });
  const review = (): void => {
    if (dueCommands(config).length > 0) task.startNow();
  };
  machine.observe(review);
  channel.onPeer({ up: review, down: () => {} });
  review();
  return () => task.stop();
}

function dueCommands(config: VersionRaiserConfig): readonly MetaCommand[] {
  const { identity, machine: { state }, channel } = config;
  if (state.clusterId !== identity.clusterId) return [];
  const recorded = state.finalizedProtocol ?? 0;
  if (recorded >= channel.ownProtocol) return config.recordsFor(state);
  const memberIds = state.members.flatMap(({ nodeId, isExpected }) => isExpected ? [] : nodeId);
  // A member that is down may return with the previous release, whatever it last offered.
  const offers = memberIds.filter((nodeId) => nodeId !== identity.nodeId)
    .map((nodeId) => channel.isConnected(nodeId) ? channel.protocolOf(nodeId) : protocolVersionMin);
  const protocol = Math.min(channel.ownProtocol, ...offers);
  if (protocol <= recorded) return config.recordsFor(state);
  const records = config.recordsFor({ ...state, finalizedProtocol: protocol });
  return [...records, { kind: "finalize", protocol, memberIds }];
}
