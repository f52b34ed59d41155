/**
 * Bodies of the asks `who`, `claim` and `join`, which nodes exchange before they are members.
 *
 * @module
 */
import { type NodeId, PeerCallError } from "../../../consensus/mod.ts";
import { type NodeIdentity, protocolField } from "../directory/identity.ts";
import { isThread } from "../state/machines.ts";
import {
  type Member,
  type MemberIntroduction,
  memberNamePattern,
  type MemberRole,
  memberRoles,
} from "../state/member.ts";
import type { NodeSettings, OwnSettings } from "../state/member_settings.ts";
import type { RootTokenState } from "../state/retired_tokens.ts";
import { layoutFrom, type ShardLayout } from "../state/shard_layout.ts";
import { firstShards } from "../state/shards_state.ts";

/** The answer to `who`. */
export interface WhoAnswer {
  readonly name: string;
  /** 0 if it is not in a cluster. */
  readonly nodeId: NodeId;
  readonly clusterId: string;
  /** The nodes that a member knows of: founders, members, and those of its own list. Absent on a node that is in no cluster. */
  readonly names?: readonly string[];
}

/** The question `join`. */
export interface JoinQuestion extends MemberIntroduction {
  /** The newest version of the peers' protocol that its program knows. */
  readonly protocolVersion: number;
  /** Set if the folders of its further threads are there. Otherwise they are lost with the member that it was. */
  readonly hasThreads?: true;
  /** Release 0.6.0 sends neither its settings nor the key of their fingerprints. */
  readonly settings?: OwnSettings;
  readonly fingerprintKey?: string;
}

/** The response to a `join` whose fingerprints need another key. */
export interface KeyChallenge {
  readonly fingerprintKey: string;
}

/** What a member knows when it judges a node that wants to join. */
export interface JoinFacts {
  readonly isThread: boolean;
  readonly hasApiTokens: boolean;
  /** Absent for a data thread, and for a node of release 0.6.0. */
  readonly newcomer?: NodeSettings;
  /** The other members whose settings are known. */
  readonly members: readonly NodeSettings[];
  readonly state: RootTokenState;
}

/** The claim of a founder to its place. */
export interface Claim {
  readonly who: MemberIntroduction;
  /** The founder's list of founders, as `name=address` in order of names. */
  readonly founders: string;
  /** Its layout as text. */
  readonly layout: string;
  /** The protocol that it offers, and the highest of its release. Release 0.6.0 sends neither. */
  readonly protocol?: number;
  readonly protocolMax?: number;
  /** Its settings, without fingerprints. Release 0.6.0 does not send them. */
  readonly settings?: OwnSettings;
}

/** The place of a new member. */
export interface MembershipGrant extends Partial<ShardLayout> {
  readonly clusterId: string;
  readonly nodeId: NodeId;
  readonly role: MemberRole;
  readonly founders: readonly Member[];
  readonly isFounder: boolean;
  /** The cluster version. The member knows it before it has applied the log. */
  readonly finalizedProtocol?: number;
}

/** The answer to a claim. */
export interface ClaimAnswer {
  readonly grant?: MembershipGrant;
  /** Names of the founders that have not claimed yet. */
  readonly missing: readonly string[];
}

/** Checks the fields of a node that wants to join. @throws {PeerCallError} `invalid`. */
export function checkIntroduction(who: MemberIntroduction): MemberIntroduction {
  const { name, role, zone, peerAddress, apiUrl, nonce, machine } = who;
  const isRight = typeof name === "string" && memberNamePattern.test(name) &&
    (memberRoles as readonly string[]).includes(role) &&
    [zone, peerAddress, apiUrl].every((text) => typeof text === "string" && text.length <= 1_024) &&
    (machine === undefined || (typeof machine === "string" && machine !== name)) &&
    typeof nonce === "string" && /^[0-9a-f]{32}$/.test(nonce);
  if (!isRight) throw new PeerCallError("invalid", "Cannot admit the node: a field is invalid");
  return { name, role, zone, peerAddress, apiUrl, nonce, ...machine !== undefined && { machine } };
}

/** Returns why a node cannot become a member of a cluster with a version, if its release is too old. */
export function whyTooOld(
  { name, protocolMax }: { readonly name: string; readonly protocolMax: number },
  clusterVersion = 0,
): string | undefined {
  if (protocolMax >= clusterVersion) return undefined;
  return `${name} runs an older version, and this cluster requires peer protocol ${clusterVersion}: ` +
    "upgrade it first";
}

/** Returns the identity of a new member. */
export function identityOf(grant: MembershipGrant, who: MemberIntroduction): NodeIdentity {
  const { clusterId, nodeId, role, founders, isFounder } = grant;
  return {
    clusterId,
    nodeName: who.name,
    nodeId,
    nonce: who.nonce,
    role,
    founders,
    isFounder,
    lastSegment: 0,
    ...layoutFrom(grant),
    ...protocolField(grant.finalizedProtocol),
    // It has no shard until one is placed on it.
    ...isThread(who) && {
      shards: { epoch: 0, serving: [], coming: [], placed: firstShards(layoutFrom(grant)).current },
    },
  };
}
