/**
 * Bodies of the asks `who`, `claim` and `join`, which nodes exchange before they are members.
 *
 * @module
 */
import { type NodeId, PeerCallError } from "../../../consensus/mod.ts";
import type { NodeIdentity } from "../directory/identity.ts";
import { isThread } from "../state/machines.ts";
import {
  type Member,
  type MemberIntroduction,
  memberNamePattern,
  type MemberRole,
  memberRoles,
} from "../state/member.ts";
import { layoutFrom, type ShardLayout } from "../state/shard_layout.ts";
import { firstShards } from "../state/shards_state.ts";

/** The answer to `who`. */
export interface WhoAnswer {
  readonly name: string;
  /** 0 if it is not in a cluster. */
  readonly nodeId: NodeId;
  readonly clusterId: string;
  /** The nodes that a member knows of: founders, members, and those of its own list. Absent in older versions. */
  readonly names?: readonly string[];
}

/** The question `join`. */
export interface JoinQuestion extends MemberIntroduction {
  /** The newest version of the peers' protocol that its program knows. Absent in older versions. */
  readonly protocolVersion?: number;
  /** Set if the folders of its further threads are there. Otherwise they are lost with the member that it was. */
  readonly hasThreads?: true;
}

/** The claim of a founder to its place. */
export interface Claim {
  readonly who: MemberIntroduction;
  /** The founder's list of founders, as `name=address` in order of names. */
  readonly founders: string;
  /** Its layout as text. Absent in older versions, which have the plain one. */
  readonly layout?: string;
}

/** The place of a new member. Older versions name no layout: it is the plain one. */
export interface MembershipGrant extends Partial<ShardLayout> {
  readonly clusterId: string;
  readonly nodeId: NodeId;
  readonly role: MemberRole;
  readonly founders: readonly Member[];
  readonly isFounder: boolean;
  /** Overrides `--peer-protocol` at once: a member that seems older would suspend features for all. */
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
    // It has no shard until one is placed on it.
    ...isThread(who) && {
      shards: { epoch: 0, serving: [], coming: [], placed: firstShards(layoutFrom(grant)).current },
    },
  };
}
