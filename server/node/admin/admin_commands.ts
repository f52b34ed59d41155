/**
 * Runs the orders of operators on the leader of the meta group.
 *
 * An order that would take the majority away is refused, unless it is forced. The last voter with data stays,
 * forced or not: nothing would be left to come back to.
 *
 * A live member is drained first, and removed once its replicas are copied (`removal_backlog.ts`). Until then, each
 * repetition of the command is refused with `copying`. From version 20, the meta leader repeats it by itself.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import type { Deadline } from "../../../storage/env/mod.ts";
import { jsonKind } from "../../../sharding/shard/rpc/group_calls.ts";
import { changeAccess } from "../../../sharding/cluster/access_calls.ts";
import { goneFrom } from "../../../sharding/cluster/peer_book.ts";
import { onlyHeldBy } from "../../../sharding/cluster/state/placement_state.ts";
import { dataGroupId, shardIdOf } from "../../../sharding/cluster/state/shards_state.ts";
import type { ClusterKeeper } from "./keeper.ts";
import { idsCalled, machineOf, votingMembers } from "../../../sharding/cluster/state/machines.ts";
import {
  type AcceptedPoint,
  type AdminCommand,
  type AdminOutcome,
  leaderLayouts,
  type Member,
  refused,
  type RemoveCommand,
} from "../../../sharding/cluster/state/member.ts";
import {
  type EventText,
  lastRemovedId,
  memberOfId,
  memberOfName,
} from "../../../sharding/cluster/state/meta_state.ts";
import {
  type AdminGroup,
  type ClusterParts,
  groupsOf,
  isCounted,
  type KnownGroup,
  knownGroupsOf,
  type MetaProposer,
  proposeMeta,
  shardGroupsOf,
  shardsOf,
} from "../../../sharding/cluster/parts.ts";
import { cancelMoves, orderMoves } from "../../../sharding/placement/placement_orders.ts";
import { isFullyReplicated, partlyReplicated } from "../../../sharding/placement/leader_layout.ts";
import { giveUp, type RecoveryParts } from "../../../sharding/placement/shard_recovery.ts";
import { reshard, type ReshardParts } from "../../../sharding/placement/reshard_order.ts";
import {
  expectedLayoutOf,
  recordOfAcceptance,
} from "../../../sharding/cluster/state/expected_layout.ts";
import { findAvoidablePoints } from "../../../sharding/placement/failure_points.ts";
import { settledGroups } from "./predicted_groups.ts";
import { backlogOf, backlogText, hasBegun, type RemovalBacklog } from "./removal_backlog.ts";
import { clusterView } from "./view.ts";
import { expectedMetaVoters, isReachable, reservesOf } from "./voter_choice.ts";
import { changeSettings } from "./settings_change.ts";

/** Asks the leader of a group to hand over to a node. */
const transferKind = jsonKind<NodeId, void>("transfer");
/** Asks a voter to take a leadership over by force. */
const campaignKind = jsonKind<null, void>("campaign", { isForMembers: true });

/** Shards whose leadership is transferred at once. */
const transferCountMax = 32;
/** Longest wait for a reserve to get its votes. */
const voteWaitMsMax = 4_000;
const votePollMs = 50;
/** Time for one attempt to finish a removal, during which the keeper does nothing else. */
const finishMsMax = 2_000;

/** Dependencies of admin commands. */
export interface AdminContext {
  readonly parts: ReshardParts & RecoveryParts;
  readonly keeper: Pick<ClusterKeeper, "bestVoter"> & Partial<Pick<ClusterKeeper, "loads">>;
}

/** Runs a command on the node that leads the meta group. @throws {ConsensusError} @throws {PeerCallError} */
export async function runAdminCommand(
  context: AdminContext,
  command: AdminCommand,
  options: { readonly deadlineMs: number },
): Promise<AdminOutcome> {
  const { parts } = context;
  const { state } = parts.machine;
  switch (command.kind) {
    case "add": {
      const { name, peerAddress, role, zone } = command;
      const who = { name, role, zone, peerAddress, apiUrl: "", nonce: "" };
      const goneIds = await goneFrom(parts, who);
      return await proposeMeta(parts, { kind: "expect", who, goneIds }, options);
    }
    case "set": {
      const { leaderLayout, autovacuum: _, ...amounts } = command.settings;
      for (const [name, value] of Object.entries(amounts)) {
        if (Number.isSafeInteger(value) && value >= 0) continue;
        return refused("invalid", `${name} must be a non-negative integer`);
      }
      const refusal = leaderLayout === undefined ? undefined : whyNoLayout(parts, leaderLayout);
      if (refusal !== undefined) return refusal;
      const acceptedPoints = command.acceptsLayout && lastingPointsOf(parts);
      return await changeSettings(parts, command, { ...options, acceptedPoints });
    }
    case "access":
      return await changeAccess(parts, command.change, options);
    case "split":
    case "merge":
      return await reshard(parts, command, options);
    case "move":
      return await orderMoves(parts, command, options);
    case "rebalance":
      return await orderMoves(parts, command, {
        ...options,
        loads: await context.keeper.loads?.(options),
      });
    case "cancel": {
      const only = command.only ?? (state.shards?.job === undefined ? "moves" : "split");
      if (only === "moves") return await cancelMoves(parts, options);
      const change = {
        step: "cancel",
        reason: "an operator has cancelled it",
        isByOperator: true,
      } as const;
      return await proposeMeta(parts, { kind: "shards", change }, options);
    }
    case "give_up":
      return await giveUp(parts, command, options);
    case "transfer":
      return await transfer(context, command.to, options);
    case "remove":
      return await remove(parts, command, options);
    case "promote":
    case "failover":
    case "drain":
    case "undrain": {
      const name = command.kind === "failover" ? command.to : command.name;
      const member = memberOfName(state, name);
      if (member === undefined) return refused("unknown_member", `${name} is not a member`);
      return await onMember(context, { command, member }, options);
    }
  }
}

/** Takes the next step of a removal whose command may have been interrupted. @throws {ConsensusError} */
export async function continueRemoval(parts: ClusterParts): Promise<void> {
  const member = parts.machine.state.members.find(({ isRemoving }) => isRemoving);
  if (member === undefined) return;
  const { name, nodeId } = member;
  const deadlineMs = parts.clock.monotonicMs() + finishMsMax;
  await remove(parts, { kind: "remove", name, nodeId, isForced: false }, { deadlineMs });
}

/** Drains a member whose removal has a backlog. Returns `copying`, or the refusal of the removal. */
export async function copyFirst(
  parts: ClusterParts,
  { command, backlog, proposer }: {
    readonly command: RemoveCommand;
    readonly backlog: RemovalBacklog;
    readonly proposer: MetaProposer;
  },
  options: Deadline,
): Promise<AdminOutcome> {
  const member = memberOfName(parts.machine.state, command.name);
  if (member !== undefined && !hasBegun(parts, command)) {
    const drain = {
      kind: "drain",
      nodeId: member.nodeId,
      isDraining: true,
      isEmptying: true,
    } as const;
    const mark = parts.mark.version >= 20 && { isRemoving: true } as const;
    const outcome = whyNoCopying(parts, command, backlog) ??
      await proposer.propose({ ...drain, ...mark }, options);
    if (!outcome.isDone) return outcome;
  }
  return stillCopying(command, backlogText(backlog));
}

/** Returns the refusal of a removal that would begin with a copy, or `undefined`. */
export function whyNoCopying(
  parts: ClusterParts,
  command: RemoveCommand,
  backlog: RemovalBacklog,
): AdminOutcome | undefined {
  if (hasBegun(parts, command)) return undefined;
  const other = parts.machine.state.members.find(({ isRemoving }) => isRemoving);
  if (other !== undefined) return refused("changing", `${other.name} is still being removed`);
  const why = whyNotRemovable(parts, command);
  // A change of the voters will end, and the only replica of a placed shard can move.
  const passing = ["changing", ...backlog.shards.length > 0 ? ["last_voter"] : []];
  if (why?.isDone === false && !passing.includes(why.code)) return why;
  if (backlog.blockedShards.length === 0) return undefined;
  const advice = "bring such a node back, or use --force to remove it without a copy";
  return refused("no_target", `Cannot empty ${command.name}: ${backlogText(backlog)}; ${advice}`);
}

async function remove(
  parts: ClusterParts,
  command: RemoveCommand,
  options: Deadline,
): Promise<AdminOutcome> {
  const { name, isForced } = command;
  const { state } = parts.machine;
  const member = memberOfName(state, name);
  if (member === undefined || member.nodeId !== (command.nodeId ?? member.nodeId)) {
    // The caller repeats a command that has taken effect meanwhile.
    const gone = state.leaving.findLast((one) => one.name === name);
    const isRepeated = gone !== undefined && (gone.isRemoving || isCounted(parts, gone.nodeId));
    if (isRepeated) return { isDone: true, nodeId: gone.nodeId };
    return refused("unknown_member", `${name} is not a member`);
  }
  // Looked up before the first wait: the command counts only for this state.
  const behindId = lastRemovedId(state);
  const hasReserves = state.shards?.replicaCount === undefined && reservesOf(parts).length > 0;
  const loading = hasReserves && !isForced ? await loadingMembers(parts, options) : [];
  const why = isForced || backlogOf(parts, command, loading) !== undefined
    ? undefined
    : whyNotRemovable(parts, command) ?? await whyNotConfirmed(parts, command, options);
  // During that wait, the balancer may have given it a shard, or an operator may have cancelled the removal.
  if (
    command.nodeId !== undefined &&
    memberOfId(parts.machine.state, member.nodeId)?.isEmptying !== true
  ) {
    return refused("changing", `${name} is no longer being removed`);
  }
  const backlog = backlogOf(parts, command, loading);
  if (backlog !== undefined) {
    const proposer: MetaProposer = { propose: (drain) => proposeMeta(parts, drain, options) };
    return await copyFirst(parts, { command, backlog, proposer }, options);
  }
  const refusal = isForced ? whyNotRemovable(parts, command) : why;
  if (refusal?.isDone === false) {
    return hasBegun(parts, command) && !isForced ? stillCopying(command, refusal.reason) : refusal;
  }
  const { nodeId } = member;
  const reason = isForced ? "forced by an operator" : "requested by an operator";
  const outcome = await proposeMeta(parts, { kind: "remove", nodeId, reason, behindId }, options);
  // The meta leader's own attempt may have come first.
  const isGone = member.isRemoving === true && parts.machine.state.removedIds.includes(nodeId);
  return isGone ? { isDone: true, nodeId } : outcome;
}

function stillCopying({ name }: RemoveCommand, why: string): AdminOutcome {
  return refused("copying", `${name} is being removed, and must keep running: ${why}`);
}

/** Returns the names of the members that have not caught up. */
async function loadingMembers(parts: ClusterParts, options: Deadline): Promise<string[]> {
  const { members } = await clusterView(parts, options);
  return members.filter(({ state }) => state === "joining").map(({ name }) => name);
}

/** Returns the failure points that the status would report once all nodes are up, and all moves have ended. */
function lastingPointsOf(parts: ClusterParts): AcceptedPoint[] {
  const { state } = parts.machine;
  const groups = settledGroups(parts, { state, isUp: () => true });
  const { areShardsTolerant } = expectedLayoutOf({
    ...state,
    layoutRecord: recordOfAcceptance(state, []),
  });
  return findAvoidablePoints(groups, votingMembers(state.members), { areShardsTolerant })
    .map(({ kind, name, metaGroup }) => ({ kind, name, metaGroup }));
}

/** Returns the refusal of a layout of the leaders that cannot take effect, or `undefined`. */
function whyNoLayout(parts: ClusterParts, layout: string): AdminOutcome | undefined {
  if (!leaderLayouts.some((known) => known === layout)) {
    return refused("invalid", `leaderLayout must be one of ${leaderLayouts.join(", ")}`);
  }
  if (layout !== "together") return undefined;
  const cannot = "Cannot keep the leaders together";
  if (!isFullyReplicated(parts.machine.state)) {
    return refused("invalid", `${cannot}: ${partlyReplicated}`);
  }
  return undefined;
}

async function onMember(
  context: AdminContext,
  { command, member }: {
    command: Extract<
      AdminCommand,
      { kind: "promote" | "failover" | "drain" | "undrain" }
    >;
    member: Member;
  },
  options: { readonly deadlineMs: number },
): Promise<AdminOutcome> {
  const { parts } = context;
  const { nodeId } = member;
  switch (command.kind) {
    case "promote":
      return await proposeMeta(
        parts,
        { kind: "promote", nodeId, reason: "requested by an operator" },
        options,
      );
    case "drain":
    case "undrain": {
      const isDraining = command.kind === "drain";
      const { isEmptying } = command;
      return await proposeMeta(
        parts,
        { kind: "drain", nodeId, isDraining, ...isDraining && isEmptying && { isEmptying } },
        options,
      );
    }
    case "failover":
      return await failover(parts, member, options);
  }
}

/** Has all leaders hand over to one node. */
async function transfer(
  { parts, keeper }: AdminContext,
  to: string | undefined,
  options: { readonly deadlineMs: number },
): Promise<AdminOutcome> {
  const { machine, metaGroup, dataGroups } = parts;
  const named = to === undefined ? undefined : memberOfName(machine.state, to);
  if (to !== undefined && named === undefined) {
    return refused("unknown_member", `${to} is not a member`);
  }
  if (named?.isDraining === true) {
    return refused("draining", `${to} is draining and cannot become leader`);
  }
  if (named !== undefined && !parts.time.isSound(named.nodeId)) {
    return refused("clock_off", `The clock of ${to} is skewed, so it cannot become leader`);
  }
  const best = named?.nodeId ?? keeper.bestVoter(dataGroups.at(0) ?? metaGroup) ??
    keeper.bestVoter(metaGroup);
  if (best === undefined) return refused("no_target", "No other voter can become leader");
  const found = memberOfId(machine.state, best);
  const target = (named ?? (found && memberOfName(machine.state, machineOf(found))))?.nodeId ??
    best;
  const isNoted = await giveVote(parts, { kind: "transfer", nodeId: target }, options);
  // The data first: the meta group follows it anyway.
  const groups = groupsFor(parts, target);
  if (groups.length === 0) return refused("no_voter", `${to} has no shard`);
  if (groups.every(({ group, heir }) => group.leaderId === heir)) {
    return refused("already_there", `${to ?? `Node ${target}`} is already the leader`);
  }
  const moving = groups.filter(({ group: { leaderId }, heir }) =>
    leaderId !== heir && leaderId !== undefined
  );
  const refusing = moving.find(({ group, heir }) => !group.membership.voters.includes(heir));
  if (refusing !== undefined) {
    const { groupId } = refusing.group;
    return refused("no_voter", `${to ?? `Node ${target}`} does not vote in group ${groupId}`);
  }
  // Several shards would go back to their places.
  if (shardGroupsOf(parts).length > 1 && !isNoted) {
    await noteOrder(parts, { kind: "transfer", nodeId: target }, options);
  }
  const move = async ({ group, heir }: typeof moving[number]): Promise<void> => {
    const call = { kind: transferKind, group, question: heir };
    await parts.calls.atLeader(call, { ...options, effect: "idempotent" });
  };
  const shards = moving.filter(({ group }) => group !== metaGroup);
  while (shards.length > 0) await Promise.all(shards.splice(0, transferCountMax).map(move));
  await Promise.all(moving.filter(({ group }) => group === metaGroup).map(move));
  return { isDone: true, nodeId: target };
}

/** Lets a node campaign although there is a leader. */
async function failover(
  parts: ClusterParts,
  { nodeId, name }: Member,
  options: { readonly deadlineMs: number },
): Promise<AdminOutcome> {
  const { identity, calls, channel } = parts;
  const isNoted = await giveVote(parts, { kind: "failover", nodeId }, options);
  const groups = groupsFor(parts, nodeId);
  if (groups.length === 0) return refused("no_voter", `${name} has no shard`);
  const refusing = groups.find(({ group, heir }) => !group.membership.voters.includes(heir));
  if (refusing !== undefined) {
    return refused("no_voter", `${name} does not vote in group ${refusing.group.groupId}`);
  }
  if (nodeId !== identity.nodeId && !channel.isConnected(nodeId)) {
    return refused("no_target", `${name} is not connected`);
  }
  if (!isNoted) await noteOrder(parts, { kind: "failover", nodeId }, options);
  for (const { group, heir } of groups) {
    const own = groupsOf(parts).find(({ groupId }) => groupId === group.groupId);
    if (heir === identity.nodeId) own?.campaign({ isForced: true });
    else await calls.atNode(heir, { kind: campaignKind, group, question: null }, options);
  }
  return { isDone: true, nodeId };
}

/**
 * Has a reserve that is to lead take the vote of another node in its zone. The keeper of the meta group prefers the
 * node that the last order names. This node may lose its own vote, and with it the leadership.
 *
 * @returns Whether the order was recorded.
 */
async function giveVote(
  parts: ClusterParts,
  order: { readonly kind: "transfer" | "failover"; readonly nodeId: NodeId },
  options: { readonly deadlineMs: number },
): Promise<boolean> {
  const { nodeId } = order;
  const isDue = reservesOf(parts).includes(nodeId) && isReachable(parts, nodeId) &&
    expectedMetaVoters(parts, nodeId)?.includes(nodeId) === true;
  if (!isDue) return false;
  await noteOrder(parts, order, options);
  const { clock } = parts;
  const endMs = Math.min(options.deadlineMs, clock.monotonicMs() + voteWaitMsMax);
  const isSettled = () =>
    groupsFor(parts, nodeId).every(({ group: { membership, isChanging, leaderId }, heir }) =>
      membership.voters.includes(heir) && !isChanging && leaderId !== undefined
    );
  while (!isSettled() && clock.monotonicMs() < endMs) await clock.sleep(votePollMs);
  return true;
}

/**
 * Returns the groups that a node is to lead by an order, that of the members last: of placed shards those it has.
 * Each comes with the thread that is to lead it.
 */
function groupsFor(parts: ClusterParts, nodeId: NodeId): { group: KnownGroup; heir: NodeId }[] {
  const { state } = parts.machine;
  const { name = "", machine } = memberOfId(state, nodeId) ?? {};
  const ids = [nodeId, ...idsCalled(state.members, name)];
  return knownGroupsOf(parts).flatMap((group) => {
    const isForAll = state.shards?.replicaCount === undefined || group === parts.metaGroup;
    const heir = isForAll && machine === undefined
      ? nodeId
      : ids.find((id) => group.membership.voters.includes(id));
    return heir === undefined ? [] : [{ group, heir }];
  }).reverse();
}

/** Writes into the events that an operator moves all leaders. The keepers leave them there for a while. */
async function noteOrder(
  parts: ClusterParts,
  { kind, nodeId }: { readonly kind: "transfer" | "failover"; readonly nodeId: NodeId },
  options: { readonly deadlineMs: number },
): Promise<void> {
  const node = memberOfId(parts.machine.state, nodeId)?.name ?? "";
  const reason = `an operator forced a failover to ${node}`;
  const event: EventText = { kind, node, groupId: 0, term: 0, reason };
  await proposeMeta(parts, { kind: "event", event }, options);
}

/** Answers other nodes that have this one hand a leadership over, or take one. */
export function serveLeadership({ calls }: ClusterParts, group: AdminGroup): void {
  calls.handle(transferKind, group, (to, options) => group.transfer(to, options));
  calls.handle(campaignKind, group, () => {
    group.campaign({ isForced: true });
    return Promise.resolve();
  });
}

/**
 * Checks a removal against the members that respond now. The groups would wait for their quorums anyway, but the
 * operator stops the node once the command succeeds. Every member follows the meta group.
 */
async function whyNotConfirmed(
  parts: ClusterParts,
  command: RemoveCommand,
  { deadlineMs }: { readonly deadlineMs: number },
): Promise<AdminOutcome | undefined> {
  const isEnough = (ids: readonly NodeId[]): boolean => {
    const why = whyNotRemovable(parts, command, ids);
    return why === undefined || why.isDone || why.code !== "unsafe";
  };
  const responders = await parts.metaGroup.probeMembers({ deadlineMs, isEnough });
  return whyNotRemovable(parts, command, responders);
}

/** Returns the refusal of a removal, or `undefined`. @param responders If given, no other member counts as alive. */
export function whyNotRemovable(
  parts: ClusterParts,
  command: RemoveCommand,
  responders?: readonly NodeId[],
): AdminOutcome | undefined {
  // In each group that goes on without it, a machine has one vote.
  return idsCalled(parts.machine.state.members, command.name)
    .map((id) => command.isForced ? whyLast(parts, id) : whyUnsafeToRemove(parts, id, responders))
    .find(Boolean);
}

/** Returns the refusal if a member is the last one that votes and holds data, or `undefined`. */
function whyLast(parts: ClusterParts, nodeId: NodeId): AdminOutcome | undefined {
  const needy = onlyHeldBy(parts.machine.state, nodeId) ??
    knownGroupsOf(parts).find(({ membership: { voters, witnesses } }) =>
      voters.includes(nodeId) &&
      !voters.some((voter) =>
        voter !== nodeId && !witnesses.includes(voter) &&
        memberOfId(parts.machine.state, voter) !== undefined
      )
    );
  return needy &&
    refused("last_voter", `It is the last voter that holds data${inShard(parts, needy)}`);
}

/** Returns the words that name a placed shard; none for another group. */
function inShard(parts: ClusterParts, { groupId }: { readonly groupId: number }): string {
  const isPlaced = shardsOf(parts).replicaCount !== undefined && groupId >= dataGroupId;
  return isPlaced ? ` in shard ${shardIdOf(groupId)}` : "";
}

/** Returns the refusal if the cluster needs a member, or `undefined`. */
export function whyUnsafeToRemove(
  parts: ClusterParts,
  nodeId: NodeId,
  responders?: readonly NodeId[],
): AdminOutcome | undefined {
  const { identity, channel, machine } = parts;
  const isAlive = (voter: NodeId) =>
    voter === identity.nodeId ||
    (channel.isConnected(voter) && responders?.includes(voter) !== false);
  if (onlyHeldBy(machine.state, nodeId) !== undefined) return whyLast(parts, nodeId);
  for (const group of knownGroupsOf(parts)) {
    const { membership, isChanging } = group;
    const { voters } = membership;
    if (!voters.includes(nodeId)) continue;
    const leaving = voters.filter((voter) => memberOfId(machine.state, voter) === undefined);
    if (isChanging || leaving.length > 0) {
      const who = leaving.length > 0
        ? `node ${leaving.join(", ")} is leaving`
        : "the voters are changing";
      return refused("changing", `Another change is in progress (${who}): try again in a moment`);
    }
    const why = whyLast(parts, nodeId);
    if (why !== undefined) return why;
    const others = voters.filter((voter) => voter !== nodeId);
    for (const [ids, who] of [[voters, "are configured"], [others, "would remain"]] as const) {
      const aliveCount = ids.filter(isAlive).length;
      if (aliveCount * 2 > ids.length) continue;
      const found = `Of the ${ids.length} voters that ${who}, ${aliveCount} are alive`;
      const where = inShard(parts, group);
      const advice = where !== "" && ids === voters ? "; see `give-up` for lost nodes" : "";
      return refused("unsafe", `${found}: no majority${where}${advice}`);
    }
  }
  return undefined;
}
