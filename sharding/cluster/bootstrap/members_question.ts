/**
 * The ask `members`: a node without a leader asks the members that it knows for their tables, and tells them
 * its own address.
 *
 * A node that has lost its identity asks with an empty body. It gets an answer too.
 *
 * @module
 */
import {
  ConsensusError,
  type NodeId,
  PeerCallError,
  type PeerChannel,
} from "../../../consensus/mod.ts";
import { packBody, unpackBody } from "../../shard/rpc/group_calls.ts";
import type { NodeIdentity } from "../directory/identity.ts";
import type { Member } from "../state/member.ts";
import type { ShardLayout } from "../state/shard_layout.ts";

/** The asking node. */
export interface MembersQuestion {
  readonly clusterId: string;
  readonly nodeId: NodeId;
  /** The nonce of its folder: only the member itself can report a new address. */
  readonly nonce: string;
  readonly peerAddress: string;
  /** Set if the node takes no part yet. */
  readonly isStarting?: boolean;
}

/** A member whose address differs from the members table. */
export interface MovedMember {
  readonly nodeId: NodeId;
  readonly address: string;
}

/** The answer. */
export interface MembersAnswer extends Partial<ShardLayout> {
  readonly clusterId: string;
  readonly members: readonly Member[];
  /** The answering node, and members with another address than in the table. */
  readonly moved?: readonly MovedMember[];
  /** The applied index of the table. Of two tables the newer one counts. */
  readonly index?: number;
  /** The end of the asking node's log, as far as the answering node knows. */
  readonly logEnd?: number;
  /** Set if the asking node is starting, and another process takes part as the same member. */
  readonly isAskerThere?: boolean;
}

/** The code of the refusal for a removed node. */
const removedCode = "removed";

/** Returns the refusal for a removed node. */
export function removedError(nodeId: NodeId): PeerCallError {
  return new PeerCallError(removedCode, `node ${nodeId} was removed from the cluster`);
}

/** Returns the question of a node. */
export function membersQuestion(
  { clusterId, nodeId, nonce }: NodeIdentity,
  peerAddress: string,
): MembersQuestion {
  return { clusterId, nodeId, nonce, peerAddress };
}

/**
 * Asks at an address. Never rejects because of the network.
 *
 * @param options.question Without a cluster, any cluster's answer counts.
 * @returns The answer; the reason as text if this node was removed; `undefined` without an answer or from
 * another cluster.
 */
export async function askMembers(
  channel: PeerChannel,
  address: string,
  { question, deadlineMs }: {
    readonly question: Partial<MembersQuestion>;
    readonly deadlineMs: number;
  },
): Promise<MembersAnswer | string | undefined> {
  try {
    const body = await channel.ask(address, "members", packBody(question), { deadlineMs });
    const answer = unpackBody<MembersAnswer>(body);
    const { clusterId = answer.clusterId } = question;
    return answer.clusterId === clusterId ? answer : undefined;
  } catch (error) {
    if (error instanceof PeerCallError) {
      return error.code === removedCode ? error.message : undefined;
    }
    if (!(error instanceof ConsensusError)) throw error;
    return undefined;
  }
}
