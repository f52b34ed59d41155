/**
 * Notes that the machines of a group exchange: numbers that ride on heartbeats and their answers. The core
 * carries them and knows nothing of them.
 *
 * @module
 */
import type { Message } from "../raft/message.ts";
import { membersOf } from "../raft/membership.ts";
import type { GroupState } from "./state.ts";

/**
 * A follower that was not heard for this long has no say: one that is gone must not hold the leader's machine
 * for ever. Its readers outlive a connection that is lost for less.
 */
const heardMs = 60_000;

/** Stands for the note of a follower that has not told it: it may be any. */
const unknownNote = 1;

/** Returns a message to be sent, with the note of this member's machine if it carries one. */
export function withNote(
  { machine, isLeading, log }: Pick<GroupState<unknown>, "machine" | "isLeading" | "log">,
  message: Message,
): Message {
  if (message.kind === "heartbeat") {
    const note = isLeading ? machine.heartbeatPayload?.() ?? 0 : 0;
    return { ...message, note, noteIndex: machine.appliedIndex };
  }
  if (message.kind !== "heartbeatResponse") return message;
  const { appliedIndex } = machine;
  const syncMs = Math.round(log.syncLatency.currentMs);
  return { ...message, note: machine.heartbeatPayload?.() ?? 0, appliedIndex, syncMs };
}

/** Passes the leader's note to the machine. Call it after the core has taken the message. */
export function takeNote({ node, machine }: GroupState<unknown>, message: Message): void {
  if (message.kind !== "heartbeat" || message.note === 0) return;
  // An old leader is not believed.
  if (message.term !== node.term || message.from !== node.leaderId) return;
  machine.onLeaderPayload?.(message.note, message.noteIndex);
}

/**
 * Passes the smallest note of all followers to the machine of their leader. A new leader has heard none: until
 * each follower has answered it, or had its time, the smallest may be any.
 */
export function takeFollowersNotes(
  { node, machine, isLeading }: GroupState<unknown>,
  nowMs: number,
): void {
  if (!isLeading) return;
  // A follower that was removed is still told of that, and has no say any more.
  const members = membersOf(node.membership);
  let smallest = members.length === 1 ? Infinity : 0;
  for (const { nodeId, note = unknownNote, heardAtMs } of node.followers()) {
    if (note === 0 || nowMs - heardAtMs > heardMs || !members.includes(nodeId)) continue;
    if (smallest === 0 || note < smallest) smallest = note;
  }
  machine.onFollowerPayloads?.(smallest);
}
