/**
 * Answers whether the cluster may use a feature of the peer protocol. For a message to one node, use `peerSupports`.
 *
 * A node learns a member's version when they connect, and forgets it at a restart. So an unreachable member may be
 * older, and each caller chooses what that means:
 *
 * | function | an unreachable member | for |
 * | --- | --- | --- |
 * | `whyUnconfirmed` | blocks, unless last seen with the feature | work that can wait, or has a fallback |
 * | `knownOlderMember` | is ignored | work that must go on while a member is down |
 *
 * A member that was not seen since the restart counts as having the version that the meta group has recorded.
 *
 * Prefer the first. After the second, an older member that returns stops at the new command until it is upgraded.
 *
 * @module
 */
import {
  type Feature,
  type NodeId,
  type PeerChannel,
  peerSupports,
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
export function recordedProtocol({ features = [] }: Pick<MetaState, "features">): number {
  return Math.max(0, ...features.map(versionOfRecord));
}

/** Tells whether a member, which may be this node, supported a feature when it was last seen. */
export function isConfirmed(sources: FeatureSources, nodeId: NodeId, feature: Feature): boolean {
  const { channel, identity } = sources;
  if (nodeId === identity.nodeId) return versionSupports(channel.ownProtocol, feature);
  if (peerSupports(channel, nodeId, feature)) return true;
  const isUnseen = !channel.isConnected(nodeId) && channel.protocolOf(nodeId) <= protocolVersionMin;
  return isUnseen && versionSupports(recordedProtocol(sources.machine.state), feature);
}

/** Tells whether a member is this node or connected, and lacks a feature. */
export function isKnownOlder(sources: FeatureSources, nodeId: NodeId, feature: Feature): boolean {
  const isReachable = nodeId === sources.identity.nodeId || sources.channel.isConnected(nodeId);
  return isReachable && !isConfirmed(sources, nodeId, feature);
}

/** Returns the name of a reachable member that lacks a feature. */
export function knownOlderMember(sources: FeatureSources, feature: Feature): string | undefined {
  return knownMembers(sources.machine, sources.identity)
    .find(({ nodeId }) => isKnownOlder(sources, nodeId, feature))?.name;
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

/** Returns the version that an entry of `MetaState.features` implies; 0 for a feature of a later release. */
function versionOfRecord(name: string): number {
  if (name.startsWith(markPrefix)) return Number(name.slice(markPrefix.length));
  for (let version = protocolVersionMin; version <= protocolVersionMax; version++) {
    if (versionSupports(version, name as Feature)) return version;
  }
  return 0;
}
