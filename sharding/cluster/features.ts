/**
 * Tells which members support a feature of the peer protocol. For a message to one node, use `peerSupports`.
 *
 * A node learns a member's version when they connect, and forgets it at a restart. A member that was not seen since
 * then counts as having the version that the meta group has recorded.
 *
 * To decide whether a feature may be used, call `feature_gate.ts`, which applies its policy. These functions are for
 * the exceptions: restored data that already has the feature, and decisions that concern only some members.
 *
 * @module
 */
import {
  type Feature,
  type NodeId,
  type PeerChannel,
  protocolVersionMax,
  protocolVersionMin,
  versionSupports,
} from "../../consensus/mod.ts";
import type { NodeIdentity } from "./directory/identity.ts";
import type { MetaMachine } from "./directory/meta_machine.ts";
import { type AdminGroup, knownMembers } from "./parts.ts";
import type { Member } from "./state/member.ts";
import type { MetaState } from "./state/meta_state.ts";

/** What a node knows of the members and their versions. */
export interface FeatureSources {
  readonly identity: Pick<NodeIdentity, "nodeId" | "nodeName" | "founders">;
  readonly machine: Pick<MetaMachine, "state">;
  readonly channel: Pick<PeerChannel, "isConnected" | "protocolOf" | "ownProtocol">;
}

const markPrefix = "protocol:";

/** Returns the entry of `MetaState.features` that says that all members support a version. Stored: never change. */
export function protocolMark(version: number): string {
  return markPrefix + version;
}

/** Returns the version that all members are recorded to support, and that a node needs to join; 0 for none. */
export function recordedProtocol(
  { features = [], finalizedProtocol = 0 }: Pick<MetaState, "features" | "finalizedProtocol">,
): number {
  return Math.max(finalizedProtocol, ...features.map(versionOfRecord));
}

/** Tells whether a member, which may be this node, supported a feature when it was last seen. */
export function isConfirmed(sources: FeatureSources, nodeId: NodeId, feature: Feature): boolean {
  return versionSupports(memberProtocol(sources, nodeId), feature);
}

/** Returns the highest version that all members are known to offer. */
export function commonProtocol(sources: FeatureSources): number {
  const versions = knownMembers(sources.machine, sources.identity)
    .flatMap(({ nodeId, isExpected }) => isExpected ? [] : memberProtocol(sources, nodeId));
  return Math.min(sources.channel.ownProtocol, ...versions);
}

/** Tells whether a member is this node or connected, and lacks a feature. */
export function isKnownOlder(sources: FeatureSources, nodeId: NodeId, feature: Feature): boolean {
  const isReachable = nodeId === sources.identity.nodeId || sources.channel.isConnected(nodeId);
  return isReachable && !isConfirmed(sources, nodeId, feature);
}

/** Returns the name of a reachable member that lacks a feature. */
export function knownOlderMember(
  sources: FeatureSources,
  feature: Feature,
  exemptsSelf = false,
): string | undefined {
  const { machine, identity } = sources;
  return knownMembers(machine, identity).find(({ nodeId }) =>
    !(exemptsSelf && nodeId === identity.nodeId) && isKnownOlder(sources, nodeId, feature)
  )?.name;
}

/** Tells whether a member lacked a feature when this node last saw it, even if it is unreachable now. */
export function hasSeenOlderMember(sources: FeatureSources, feature: Feature): boolean {
  return sources.machine.state.members.some(({ nodeId, isExpected }) =>
    !isExpected && !isUnseen(sources, nodeId) && !isConfirmed(sources, nodeId, feature)
  );
}

/** Says which member is not known to support a feature, and why; undefined if all are. */
export function whyUnconfirmed(
  sources: FeatureSources & { readonly metaGroup: Pick<AdminGroup, "membership"> },
  feature: Feature,
): string | undefined {
  const { machine, channel, identity, metaGroup } = sources;
  if (!isConfirmed(sources, identity.nodeId, feature)) {
    return `${identity.nodeName} runs with an older --peer-protocol`;
  }
  let members: readonly Pick<Member, "nodeId" | "name" | "isExpected">[] = machine.state.members;
  if (members.length === 0) {
    // The log, which is not applied yet, may have members that joined after this node.
    const { voters, votersOutgoing, learners } = metaGroup.membership;
    const logged = [...voters, ...votersOutgoing, ...learners]
      .map((nodeId) => ({ nodeId, name: `node ${nodeId}`, isExpected: false }));
    members = [...identity.founders, ...logged];
  }
  const unconfirmed = members.find(({ nodeId, isExpected }) =>
    !isExpected && !isConfirmed(sources, nodeId, feature)
  );
  if (unconfirmed === undefined) return undefined;
  const { nodeId, name } = unconfirmed;
  return `${name} ${channel.isConnected(nodeId) ? "runs an older version" : "is unreachable"}`;
}

function memberProtocol(sources: FeatureSources, nodeId: NodeId): number {
  const { channel, identity, machine } = sources;
  if (nodeId === identity.nodeId) return channel.ownProtocol;
  const seen = channel.protocolOf(nodeId);
  if (channel.isConnected(nodeId)) return seen;
  const { state } = machine;
  // A member that was last seen pinned will apply the finalized protocol when it returns.
  const known = isUnseen(sources, nodeId) ? recordedProtocol(state) : state.finalizedProtocol;
  return Math.max(seen, known ?? 0);
}

/** Tells whether a member has not been connected since this node started. */
function isUnseen({ identity, channel }: FeatureSources, nodeId: NodeId): boolean {
  return nodeId !== identity.nodeId && !channel.isConnected(nodeId) &&
    channel.protocolOf(nodeId) <= protocolVersionMin;
}

/** Returns the version that an entry of `MetaState.features` implies; 0 for a feature of a later release. */
function versionOfRecord(name: string): number {
  if (name.startsWith(markPrefix)) return Number(name.slice(markPrefix.length));
  for (let version = protocolVersionMin; version <= protocolVersionMax; version++) {
    if (versionSupports(version, name as Feature)) return version;
  }
  return 0;
}
