/**
 * Tells when a node that has started counts in its quorums, so that another node may be stopped.
 *
 * Each node waits for its own replicas only. Shards that a lost node has left short may be repaired on any node,
 * and only the newest member waits for those. So a degraded shard never holds back all nodes, even after a restart
 * of all of them.
 *
 * @module
 */
import { groupTitle } from "../../../sharding/cluster/directory/data_folder.ts";
import { machineCount, machineOf } from "../../../sharding/cluster/state/machines.ts";
import type { Member } from "../../../sharding/cluster/state/member.ts";
import { memberOfId } from "../../../sharding/cluster/state/meta_state.ts";
import { type AdminGroup, type ClusterParts, shardsOf } from "../../../sharding/cluster/parts.ts";
import { dataMembers, keeps } from "../../../sharding/cluster/state/placement_state.ts";
import type { ShardRecord } from "../../../sharding/cluster/state/shards_state.ts";
import { electionWaitMs } from "../../../consensus/definitions.ts";
import { reservesOf } from "./voter_choice.ts";

type Parts = Pick<
  ClusterParts,
  "identity" | "channel" | "machine" | "metaGroup" | "dataGroups" | "holdsData" | "clock"
>;

const lagMsMax = 1_000;
/** Time for which a voter waits to hear from the leader of a shard. The shard may have none. */
const leaderWaitMsMin = 10_000;
/** Time for which a voter waits to catch up. Under overload it may never do so. */
const catchUpMsMax = 300_000;

/** Follows the replicas of a node until they have all counted once. */
export class JoinProgress {
  readonly #parts: Parts;
  readonly #lagMsOf: (group: AdminGroup) => number | undefined;
  /** The start of the node, or the last time at which it was cut off or not yet a voter. */
  #waitStartMs: number;
  /** The last time at which a group had a leader, and was not ready. An election then is no lasting outage. */
  #busyAtMs = -Infinity;
  /** Groups in which this node has counted. */
  readonly #joined = new WeakSet<AdminGroup>();
  #isDone = false;

  constructor(parts: Parts, lagMsOf: (group: AdminGroup) => number | undefined) {
    this.#parts = parts;
    this.#lagMsOf = lagMsOf;
    this.#waitStartMs = parts.clock.monotonicMs();
  }

  /** Returns what is missing; undefined for good once nothing was. */
  check(): string | undefined {
    if (this.#isDone) return undefined;
    const { machine: { state }, identity, metaGroup, dataGroups } = this.#parts;
    const own = memberOfId(state, identity.nodeId);
    if (own === undefined) return "the node does not know the cluster's members yet";
    const newest = state.members.filter(({ isExpected }) => !isExpected)
      .reduce((left, right) => right.nodeId > left.nodeId ? right : left, own);
    const isNewest = machineOf(newest) === machineOf(own);
    const groups = new Map(dataGroups.map((group) => [group.groupId, group]));
    const lacks: string[] = [];
    const note = (groupId: number, lack: string | undefined) => {
      if (lack !== undefined) lacks.push(`${groupTitle(groupId, identity)}: ${lack}`);
    };
    const hasVote = own.role === "data" || own.role === "witness";
    const isReserve = reservesOf(this.#parts).includes(own.nodeId);
    const isMetaVoter = hasVote && own.machine === undefined && !isReserve;
    note(metaGroup.groupId, this.#lackIn(metaGroup, { isVoter: isMetaVoter, isNewest }));
    for (const shard of own.role === "router" ? [] : shardsOf(this.#parts).current) {
      const isVoter = hasVote && (shard.placement !== undefined || !isReserve);
      const lack = isNeededIn(shard, own)
        ? this.#lackIn(groups.get(shard.groupId), { isVoter, isNewest })
        : undefined;
      const isShort = isNewest && own.role === "data" && this.#isShort(shard);
      note(shard.groupId, lack ?? (isShort ? "a lost replica is not replaced yet" : undefined));
    }
    this.#isDone = lacks.length === 0;
    return lacks.length > 1 ? `${lacks[0]} (groups waiting: ${lacks.length})` : lacks.at(0);
  }

  #lackIn(
    group: AdminGroup | undefined,
    { isVoter, isNewest }: { readonly isVoter: boolean; readonly isNewest: boolean },
  ): string | undefined {
    if (group === undefined) return this.#restartWait("this node has no replica yet");
    if (this.#joined.has(group)) return undefined;
    const { identity: { nodeId }, machine: { state }, metaGroup, holdsData, clock } = this.#parts;
    const { voters, votersOutgoing, learners } = group.membership;
    if (!voters.includes(nodeId) && (isVoter || !learners.includes(nodeId))) {
      const lack = isVoter ? "does not vote" : "has not been added";
      return this.#restartWait(`this node's replica ${lack} yet`);
    }
    const nowMs = clock.monotonicMs();
    const waitedMs = nowMs - this.#waitStartMs;
    if (group.leaderId === undefined) {
      const lack = "no leader is known yet";
      // A node that is cut off cannot tell whether a shard has a leader.
      if (group === metaGroup) return this.#restartWait(lack);
      return Math.min(waitedMs, nowMs - this.#busyAtMs) < electionWaitMs(metaGroup, leaderWaitMsMin)
        ? lack
        : undefined;
    }
    // Until then a quorum may still need the vote of the node that this one replaces.
    const isSettling = group.isChanging || votersOutgoing.length > 0 ||
      voters.some((voter) => state.removedIds.includes(voter));
    const isBehind = holdsData && group !== metaGroup &&
      (this.#lagMsOf(group) ?? Infinity) > lagMsMax;
    const lack = isSettling && (isNewest || waitedMs < electionWaitMs(metaGroup, leaderWaitMsMin))
      ? "its membership is changing"
      : isBehind && waitedMs < catchUpMsMax
      ? "this node's replica is catching up"
      : undefined;
    if (lack === undefined) this.#joined.add(group);
    else this.#busyAtMs = nowMs;
    return lack;
  }

  #restartWait(lack: string): string {
    this.#waitStartMs = this.#parts.clock.monotonicMs();
    return lack;
  }

  /** Tells whether a placed shard has fewer replicas than it should, without those on their way. */
  #isShort({ placement }: ShardRecord): boolean {
    if (placement === undefined) return false;
    const { members, shards } = this.#parts.machine.state;
    const nodes = placement.before ?? placement.nodes;
    const all = dataMembers(members);
    return machineCount(all.filter(({ nodeId }) => nodes.includes(nodeId))) <
      Math.min(shards?.replicaCount ?? 0, machineCount(all));
  }
}

/** Tells whether a shard relies on a member. A replica that is moving here or away has a stand-in. */
function isNeededIn(shard: ShardRecord, member: Member): boolean {
  if (!keeps(shard, member)) return false;
  if (shard.placement === undefined || member.role !== "data") return true;
  const { nodes, before = nodes } = shard.placement;
  return nodes.includes(member.nodeId) && before.includes(member.nodeId);
}
