/**
 * Dependencies of the administration of a cluster, and facts about its groups.
 *
 * @module
 */
import type { ClusterTime, NodeId, PeerChannel, RaftGroup } from "../../consensus/mod.ts";
import type { ByteWriter, Clock, Logger } from "../../storage/env/mod.ts";
import type { GroupCalls, GroupView } from "../shard/rpc/group_calls.ts";
import type { NodeIdentity } from "./directory/identity.ts";
import type { AdminOutcome, Member, MemberIntroduction } from "./state/member.ts";
import { encodeMetaCommand, type MetaMachine } from "./directory/meta_machine.ts";
import type { MetaCommand } from "./state/meta_state.ts";
import { onlyHeldBy } from "./state/placement_state.ts";
import { firstShards, type ShardsState } from "./state/shards_state.ts";

/** A group, as the administration uses it. */
export type AdminGroup = Pick<
  RaftGroup<unknown>,
  | "groupId"
  | "isLeader"
  | "isQuiet"
  | "isChanging"
  | "leaderId"
  | "role"
  | "term"
  | "membership"
  | "appliedIndex"
  | "syncMs"
  | "electionTimeoutMs"
  | "followers"
  | "changeMembership"
  | "transfer"
  | "campaign"
  | "stand"
  | "fence"
  | "takeOver"
  | "observe"
  | "statistics"
  | "confirmRead"
  | "confirmByQuorum"
>;

/** A group that need not be on this node, as far as this node has heard of it. */
export type KnownGroup =
  & GroupView
  & Pick<AdminGroup, "isChanging" | "term" | "membership">;

/**
 * What all features of the administration share: the node's identity, its connections and its groups.
 *
 * Add nothing here for one feature. It declares `ClusterParts & { … }` in its own file, and `ControlParts` in
 * `server/node/admin/control.ts` joins those declarations.
 */
export interface ClusterParts {
  readonly identity: NodeIdentity;
  /** Introduction of this node, as it is now. */
  readonly who: MemberIntroduction;
  readonly channel: PeerChannel;
  readonly calls: GroupCalls;
  readonly clock: Clock;
  readonly time: Pick<ClusterTime, "isOff" | "isSound" | "view" | "wallMicros">;
  readonly logger: Logger;
  readonly machine: MetaMachine;
  /** The cluster version that this node may use. */
  readonly mark: { readonly version: number };
  readonly metaGroup:
    & AdminGroup
    & Pick<RaftGroup<AdminOutcome>, "propose" | "whenApplied" | "probeMembers">;
  /** The groups of the shards on this node, in order. None on a router. */
  readonly dataGroups: readonly AdminGroup[];
  /** The groups of all shards, in order, once a node with data need not hold all of them. */
  readonly placedGroups?: readonly KnownGroup[];
  /** The groups of new shards that do not serve here yet. */
  readonly comingGroups?: readonly AdminGroup[];
  /** False on a witness and a router. */
  readonly holdsData: boolean;
}

/** Returns the groups on this node, that of the members first. */
export function groupsOf(
  parts: Pick<ClusterParts, "metaGroup" | "dataGroups" | "comingGroups">,
): AdminGroup[] {
  return [parts.metaGroup, ...parts.dataGroups, ...parts.comingGroups ?? []];
}

/** Returns the groups of all shards, in order, wherever they are. None on a router. */
export function shardGroupsOf(
  parts: Pick<ClusterParts, "dataGroups" | "placedGroups">,
): readonly KnownGroup[] {
  return parts.placedGroups ?? parts.dataGroups;
}

/** Returns the groups of the shards once they are placed, and none before. A witness has all of them itself. */
export function placedGroupsOf(
  parts: Pick<ClusterParts, "machine" | "dataGroups" | "placedGroups">,
): readonly KnownGroup[] {
  const isPlaced = parts.machine.state.shards?.replicaCount !== undefined;
  return parts.placedGroups ?? (isPlaced ? parts.dataGroups : []);
}

/** Returns a placed shard that has no majority without a node that is away: it can only wait for that one. */
export function shardInNeedOf(
  parts: ClusterParts,
  nodeId: NodeId,
): { readonly groupId: number } | undefined {
  const { channel, identity } = parts;
  const isAlive = (voter: NodeId) => voter === identity.nodeId || channel.isConnected(voter);
  return onlyHeldBy(parts.machine.state, nodeId) ??
    placedGroupsOf(parts).find(({ membership: { voters, witnesses } }) => {
      const alive = voters.filter(isAlive);
      return voters.includes(nodeId) &&
        (alive.length * 2 <= voters.length || alive.every((voter) => witnesses.includes(voter)));
    });
}

/** Returns all groups that this node knows of, that of the members first. */
export function knownGroupsOf(parts: KnownParts): KnownGroup[] {
  return [parts.metaGroup, ...shardGroupsOf(parts), ...parts.comingGroups ?? []];
}

type KnownParts = Pick<ClusterParts, "metaGroup" | "dataGroups" | "placedGroups" | "comingGroups">;

/** Returns the shards of the cluster, as far as the meta group on this node knows. */
export function shardsOf(
  { machine, identity }: Pick<ClusterParts, "machine" | "identity">,
): ShardsState {
  return machine.state.shards ?? firstShards(identity);
}

/** Returns true if a node still counts in a group, even if the members table no longer has it. */
export function isCounted(
  parts: KnownParts,
  nodeId: NodeId,
): boolean {
  return knownGroupsOf(parts).some(({ membership: { voters, votersOutgoing, learners } }) =>
    [voters, votersOutgoing, learners].some((ids) => ids.includes(nodeId))
  );
}

/**
 * Returns true once no group can need the vote of a node any more.
 *
 * An uncommitted membership without the node does not count: it may be rolled back. A router does not know
 * the data groups.
 */
export function hasLeft(
  parts: KnownParts,
  nodeId: NodeId,
): boolean {
  return shardGroupsOf(parts).length > 0 && !isCounted(parts, nodeId) &&
    !knownGroupsOf(parts).some(({ isChanging }) => isChanging);
}

/** Proposes a command to the meta group that this node leads. @throws {ConsensusError} */
export function proposeMeta(
  { metaGroup }: Pick<ClusterParts, "metaGroup">,
  command: MetaCommand,
  options: { readonly deadlineMs: number },
): Promise<AdminOutcome> {
  const encode = (out: ByteWriter) => encodeMetaCommand(out, command);
  // Accepted on full disks as well: removing a member may give the others room.
  return metaGroup.propose(encode, { ...options, isUpkeep: true });
}

/** Returns the members or, until the meta group has applied any, those that this node started with. */
export function knownMembers(
  { state: { members } }: Pick<MetaMachine, "state">,
  { founders }: Pick<NodeIdentity, "founders">,
): readonly Member[] {
  return members.length > 0 ? members : founders;
}

/** Returns the name of a member that is not connected. A node that is only expected does not count. */
export function unreachableMember(
  { machine, identity, channel }: MemberSources,
): string | undefined {
  return knownMembers(machine, identity).find(({ nodeId, isExpected }) =>
    !isExpected && nodeId !== identity.nodeId && !channel.isConnected(nodeId)
  )?.name;
}

/** What a node knows of the members. */
export interface MemberSources {
  readonly identity: Pick<NodeIdentity, "nodeId" | "founders">;
  readonly machine: Pick<MetaMachine, "state">;
  readonly channel: Pick<PeerChannel, "isConnected">;
}

/** Submits commands to the meta group from any node. */
export interface MetaProposer {
  /** Proposes a command at the leader, once. @throws {ShardError} @throws {PeerCallError} */
  propose(command: MetaCommand, options: { readonly deadlineMs: number }): Promise<AdminOutcome>;
}
