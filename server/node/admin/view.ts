/**
 * The operators' view of the cluster: the members table, and the lag of each member.
 *
 * Only the leader of a shard knows the lags. Without its answer they are left out.
 *
 * @module
 */
import { type FollowerStatus, ignoreCallFailure, type NodeId } from "../../../consensus/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import { jsonKind } from "../../../sharding/shard/rpc/group_calls.ts";
import { leaderLayoutOf } from "../../../sharding/placement/leader_layout.ts";
import { splitSizeBytesOf } from "../../../sharding/placement/split_size.ts";
import type {
  ClusterView,
  Member,
  MemberState,
  MemberView,
} from "../../../sharding/cluster/state/member.ts";
import {
  expectedLayoutOf,
  layoutRecordOf,
} from "../../../sharding/cluster/state/expected_layout.ts";
import { memberOfId } from "../../../sharding/cluster/state/meta_state.ts";
import {
  type AdminGroup,
  type ClusterParts,
  type KnownGroup,
  knownGroupsOf,
  shardGroupsOf,
  shardsOf,
} from "../../../sharding/cluster/parts.ts";
import { catchUpEntryCount } from "./membership_plan.ts";
import { reservesOf } from "./voter_choice.ts";

/** Progress of the members of a group. */
interface Followers {
  readonly lastIndex: number;
  readonly followers: readonly Pick<FollowerStatus, "nodeId" | "matchIndex">[];
}

const followersKind = jsonKind<null, Followers>("followers");
const followersMsMax = 1_000;

/** Answers other nodes how far the members of a group are. */
export function serveFollowers({ calls }: ClusterParts, group: AdminGroup): void {
  calls.handle(followersKind, group, () =>
    Promise.resolve({
      lastIndex: group.statistics().lastIndex,
      followers: group.followers(),
    }));
}

/**
 * Returns this node's view of the cluster, with the lags from the leaders of the shards.
 *
 * @param options.removal The reason if this node was removed.
 */
export async function clusterView(
  parts: ClusterParts,
  { deadlineMs, removal }: { readonly deadlineMs: number; readonly removal?: string },
): Promise<ClusterView> {
  const { identity, machine, metaGroup } = parts;
  const { state } = machine;
  const lags = await lagsOf(parts, deadlineMs);
  const nameOf = (nodeId: NodeId | undefined) =>
    nodeId === undefined ? undefined : memberOfId(state, nodeId)?.name;
  const shards = shardGroupsOf(parts).map(({ leaderId, term }) => ({
    leader: nameOf(leaderId),
    term,
  }));
  const reserves = reservesOf(parts);
  const leaders = new Set(shards.map(({ leader }) => leader));
  const leaderLayout = leaderLayoutOf(parts);
  return {
    clusterId: identity.clusterId,
    nodeId: identity.nodeId,
    nodeName: identity.nodeName,
    role: memberOfId(state, identity.nodeId)?.role ?? identity.role,
    removal,
    metaLeader: nameOf(metaGroup.leaderId),
    dataLeader: leaders.size === 1 ? shards[0].leader : undefined,
    metaTerm: metaGroup.term,
    dataTerm: Math.max(0, ...shards.map(({ term }) => term)),
    shards,
    ...leaderLayout && { leaderLayout },
    isChanging: knownGroupsOf(parts).some(({ isChanging }) => isChanging),
    settings: { ...state.settings, splitSizeBytes: splitSizeBytesOf(state) },
    ...state.settings.splitSizeBytes === undefined && { isSplitSizeDefault: true },
    ...layoutRecordOf(state) && { expectedLayout: expectedLayoutOf(state) },
    ...state.shards?.replicaCount !== undefined && { replicaCount: state.shards.replicaCount },
    members: state.members.map((member) => {
      const view = memberView(parts, member, { lags, reserves });
      const isGone = removal !== undefined && member.nodeId === identity.nodeId;
      return isGone ? { ...view, state: "removed" } : view;
    }),
  };
}

/** Returns the lag of each member in the shard where it lacks most. */
async function lagsOf(
  parts: ClusterParts,
  deadlineMs: number,
): Promise<ReadonlyMap<NodeId, number>> {
  const asking = shardGroupsOf(parts).map((group) => lagsIn(group, parts, deadlineMs));
  const largest = new Map<NodeId, number>();
  for (const lags of await Promise.all(asking)) {
    for (const [nodeId, lag] of lags) {
      largest.set(nodeId, Math.max(lag, largest.get(nodeId) ?? 0));
    }
  }
  return largest;
}

async function lagsIn(
  group: KnownGroup,
  { calls, clock }: Pick<ClusterParts, "calls" | "clock">,
  deadlineMs: number,
): Promise<ReadonlyMap<NodeId, number>> {
  const lags = new Map<NodeId, number>();
  const { leaderId } = group;
  if (leaderId === undefined) return lags;
  const call = { kind: followersKind, group, question: null };
  // Once: a view without lags is better than a late one.
  const answer = await calls.atLeaderOnce(call, {
    deadlineMs: Math.min(deadlineMs, clock.monotonicMs() + followersMsMax),
    effect: "read",
  }).catch(ignoreCallFailure);
  if (answer === undefined) return lags;
  lags.set(leaderId, 0);
  for (const { nodeId, matchIndex } of answer.followers) {
    lags.set(nodeId, Math.max(0, answer.lastIndex - matchIndex));
  }
  return lags;
}

function memberView(
  parts: ClusterParts,
  member: Member,
  { lags, reserves }: {
    readonly lags: ReadonlyMap<NodeId, number>;
    readonly reserves: readonly NodeId[];
  },
): MemberView {
  const { identity, channel } = parts;
  const { nodeId, name, role, zone, peerAddress, apiUrl, isDraining, machine } = member;
  const isAlive = nodeId === identity.nodeId || channel.isConnected(nodeId);
  const lagEntries = lags.get(nodeId);
  const isReserve = reserves.includes(nodeId);
  // Operators wait for the state `voter`, which a reserve has once it could take a vote.
  const isLoading = isAlive && (lagEntries ?? 0) > catchUpEntryCount;
  const state = stateOf(parts, member, { isReadyReserve: isReserve && !isLoading });
  return {
    nodeId,
    name,
    role,
    ...machine !== undefined && { machine },
    zone,
    peerAddress,
    apiUrl,
    ...member.etcdUrl && { etcdUrl: member.etcdUrl },
    isDraining,
    isAlive,
    state,
    ...isReserve && { isReserve },
    lagEntries,
    ...countsOf(parts, member, state),
  };
}

/** Counts the shards of a member. One that moves counts for its old nodes until the move is over. */
function countsOf(
  parts: ClusterParts,
  { nodeId, role, isExpected, machine }: Member,
  state: MemberState,
): Pick<MemberView, "shardCount" | "comingCount"> {
  const counts = { shardCount: 0, comingCount: 0 };
  if (isExpected || (role !== "data" && role !== "learner")) return counts;
  for (const { placement } of shardsOf(parts).current) {
    if (placement === undefined || role === "learner") {
      if (machine === undefined) counts[state === "joining" ? "comingCount" : "shardCount"]++;
    } else if ((placement.before ?? placement.nodes).includes(nodeId)) counts.shardCount++;
    else if (placement.nodes.includes(nodeId)) counts.comingCount++;
  }
  return counts;
}

function stateOf(
  parts: ClusterParts,
  { nodeId, role, isExpected, machine }: Member,
  { isReadyReserve }: { readonly isReadyReserve: boolean },
): MemberState {
  if (isExpected) return "expected";
  if (role === "router") return "router";
  // It votes in the shards that it has.
  if (machine !== undefined) {
    return parts.metaGroup.membership.learners.includes(nodeId) ? "voter" : "joining";
  }
  const isPlaced = parts.machine.state.shards?.replicaCount !== undefined;
  // Each group adds and promotes a member separately. One that has just been opened may not know its members yet.
  const memberships = [parts.metaGroup, ...isPlaced ? [] : parts.dataGroups]
    .map(({ membership }) => membership).filter(({ voters }) => voters.length > 0);
  if (memberships.length === 0) return "joining";
  const isLearner = memberships.every(({ learners }) => learners.includes(nodeId));
  const counts = memberships.every(({ voters, learners }) =>
    voters.includes(nodeId) || isReadyReserve && learners.includes(nodeId)
  );
  if (counts) return role === "witness" ? "witness" : "voter";
  return isLearner && role === "learner" ? "learner" : "joining";
}

/** Dependencies of `LagMeter`. */
export interface LagMeterConfig {
  readonly clock: Clock;
  readonly replica: {
    readonly closedVersion: number;
    readonly versionNow: number;
    readonly isBehind: boolean;
  };
  readonly group: {
    readonly isLeader: boolean;
    readonly isQuiet: boolean;
    readonly leaderId: NodeId | undefined;
  };
}

const microsPerMs = 1_000;

/** Measures the lag of one replica. */
export class LagMeter {
  readonly #config: LagMeterConfig;
  #hasLeader = false;
  /** The last time when the replica had a leader and all its entries. */
  #abreastAtMs = -Infinity;

  constructor(config: LagMeterConfig) {
    this.#config = config;
    this.roleChanged();
  }

  /** The largest possible lag in milliseconds; undefined before the first entry. */
  get lagMs(): number | undefined {
    const { clock, replica, group: { isLeader, isQuiet, leaderId } } = this.#config;
    if (isLeader || isQuiet || (leaderId !== undefined && !replica.isBehind)) return 0;
    const { closedVersion, versionNow } = replica;
    if (closedVersion === 0) return undefined;
    const sinceMs = clock.monotonicMs() - this.#abreastAtMs;
    return Math.max(0, Math.min(sinceMs, (versionNow - closedVersion) / microsPerMs));
  }

  /** Takes note of a found or lost leader. */
  roleChanged(): void {
    const { clock, replica, group: { leaderId } } = this.#config;
    if (this.#hasLeader && !replica.isBehind) this.#abreastAtMs = clock.monotonicMs();
    this.#hasLeader = leaderId !== undefined;
  }
}
