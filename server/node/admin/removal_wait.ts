/**
 * Follows a removal on the node that received the request, until the member can be stopped.
 *
 * The meta leader decides each step (`admin_commands.ts`). This node only repeats the command, so a change of leader
 * does not disturb it.
 *
 * @module
 */
import { isCallFailure, type NodeId } from "../../../consensus/mod.ts";
import { hasLeft, shardGroupsOf } from "../../../sharding/cluster/parts.ts";
import { idsCalled, votingMembers } from "../../../sharding/cluster/state/machines.ts";
import {
  type AdminOutcome,
  refused,
  type RemoveCommand,
  type RunOptions,
  type ShardView,
} from "../../../sharding/cluster/state/member.ts";
import { memberOfId, memberOfName } from "../../../sharding/cluster/state/meta_state.ts";
import { type AdmissionParts, whyMovesWait } from "../../../sharding/placement/admission.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import type { Deadline } from "../../../storage/env/mod.ts";

/** Dependencies of {@linkcode followRemoval}. */
export interface RemovalContext {
  readonly parts: AdmissionParts;
  /** Takes the next step. */
  step(command: RemoveCommand, options: Deadline): Promise<AdminOutcome>;
  shards(options: Deadline): Promise<readonly ShardView[]>;
  /** Asks the meta leader whether some nodes have left all groups. Absent before version 20. */
  haveLeftAtLeader?(ids: readonly NodeId[], options: Deadline): Promise<boolean>;
  isStopped(): boolean;
  /** Tells whether this node knows that it was removed. */
  isRemoved(): boolean;
}

const stepMs = 250;
const goneLookMs = 50;
const diagnosisMsMax = 1_000;
const askMsMax = 1_000;

/** Removes a member. @returns The refusal `copying` if the time is over first. @throws {ShardError} */
export async function followRemoval(
  context: RemovalContext,
  command: RemoveCommand,
  { deadlineMs, patience }: RunOptions,
): Promise<AdminOutcome> {
  const { parts, parts: { clock, machine } } = context;
  const timeoutMs = deadlineMs - clock.monotonicMs();
  const isPatient = (): boolean => patience?.() === true && !command.isForced;
  const isOver = (): boolean =>
    context.isStopped() || (clock.monotonicMs() >= deadlineMs && !isPatient());
  const { members, leaving } = machine.state;
  const nodeId = memberOfName(machine.state, command.name)?.nodeId;
  // A repeated command finds the member and its threads among those that are leaving.
  const ids = idsCalled(nodeId === undefined ? leaving : members, command.name);
  const voterCount = votingMembers(members).length;
  let outcome = await context.step(command, { deadlineMs });
  if (!outcome.isDone && outcome.code === "unknown_member" && nodeId === undefined) {
    // The leader may not know that a group still counts it.
    const gone = leaving.findLast(({ name }) => name === command.name);
    if (gone !== undefined && await haveLeft(context, ids) === false) {
      outcome = { isDone: true, nodeId: gone.nodeId };
    }
  }
  for (let wasDrained = false; nodeId !== undefined && isCopying(outcome);) {
    await clock.sleep(stepMs);
    const member = memberOfId(machine.state, nodeId);
    if (member === undefined || (context.isRemoved() && ids.includes(parts.identity.nodeId))) {
      // A node that has lost its data has taken the name, and has shards of its own.
      if (member === undefined && memberOfName(machine.state, command.name) !== undefined) {
        return refused("changing", `Another node has joined as ${command.name} meanwhile`);
      }
      outcome = { isDone: true, nodeId };
    } else if (votingMembers(machine.state.members).length < voterCount) {
      const why = "another member was removed meanwhile";
      return refused("cancelled", `The removal of ${command.name} was cancelled: ${why}`);
    } else if (wasDrained && member.isEmptying !== true) {
      return refused("cancelled", `The removal of ${command.name} was cancelled`);
    } else if (isOver()) return await withDiagnosis(context, outcome);
    else {
      wasDrained = member.isEmptying === true;
      outcome = await repeat(context, { ...command, nodeId }, timeoutMs) ?? outcome;
    }
  }
  if (!outcome.isDone || outcome.nodeId === undefined) return outcome;
  // Until the groups have changed, one may need the member's vote.
  for (;;) {
    const isGone = await haveLeft(context, [outcome.nodeId, ...ids]);
    if (isGone || context.isRemoved()) return outcome;
    if (isGone === undefined || isOver()) return { ...outcome, isChanging: true };
    await clock.sleep(goneLookMs);
  }
}

/** Tells whether some nodes are known to have left all groups. A router has to ask; undefined if it cannot. */
async function haveLeft(
  { parts, haveLeftAtLeader }: RemovalContext,
  ids: readonly NodeId[],
): Promise<boolean | undefined> {
  if (shardGroupsOf(parts).length > 0) return ids.every((id) => hasLeft(parts, id));
  try {
    return await haveLeftAtLeader?.(ids, { deadlineMs: parts.clock.monotonicMs() + askMsMax });
  } catch (error) {
    if (error instanceof ShardError || isCallFailure(error)) return false;
    throw error;
  }
}

/** Repeats the command. Returns `undefined` if the outcome says nothing about the removal. */
async function repeat(
  context: RemovalContext,
  command: RemoveCommand & { readonly nodeId: NodeId },
  timeoutMs: number,
): Promise<AdminOutcome | undefined> {
  const deadlineMs = context.parts.clock.monotonicMs() + timeoutMs;
  try {
    const outcome = await context.step(command, { deadlineMs });
    // A leader of the previous release refuses while it waits, and once the member is gone.
    const isPassing = !outcome.isDone && ["changing", "unknown_member"].includes(outcome.code);
    return isPassing ? undefined : outcome;
  } catch (error) {
    if (error instanceof ShardError || isCallFailure(error)) return undefined;
    throw error;
  }
}

function isCopying(outcome: AdminOutcome): outcome is Extract<AdminOutcome, { isDone: false }> {
  return !outcome.isDone && outcome.code === "copying";
}

/** Adds the reason why the copy makes no progress, if one is known. */
async function withDiagnosis(
  { parts, shards, isStopped }: RemovalContext,
  outcome: Extract<AdminOutcome, { isDone: false }>,
): Promise<AdminOutcome> {
  if (isStopped()) return outcome;
  const options = { deadlineMs: parts.clock.monotonicMs() + diagnosisMsMax };
  const why = await whyMovesWait(parts, await shards(options), options);
  return why === undefined ? outcome : { ...outcome, reason: `${outcome.reason}; ${why}` };
}
