/**
 * One group's part in the heartbeats that quiet groups share (`quiet_heartbeats.ts`).
 *
 * @module
 */
import { coverageMark } from "../../storage/env/mod.ts";
import type { QuietRound } from "../raft/quiet_round.ts";
import type { SleepPolicy } from "../raft/raft_state.ts";
import type { NodeId } from "../raft/types.ts";
import { takeFollowersNotes } from "./notes.ts";
import type { GroupReads, QuietReads } from "./reads.ts";
import type { GroupState } from "./state.ts";

/** The heartbeat of a quiet group. */
export interface QuietHeartbeat {
  readonly term: number;
  /** As in an ordinary heartbeat (`notes.ts`). */
  readonly note: number;
  readonly noteIndex: number;
}

/** A heartbeat on its leader. */
export interface SentHeartbeat extends QuietHeartbeat, QuietRound {
  readonly member: QuietMember;
}

/** The sender of shared heartbeats. */
export interface QuietHost {
  readonly isCrowded: boolean;
  readonly hasManyGroups: boolean;
  isConnected(nodeId: NodeId): boolean;
  /** Whether the node has enough groups to share heartbeats. */
  readonly isServing: boolean;
  /** Sends a heartbeat at the end of this turn. */
  sendSoon(member: QuietMember): void;
  /** Sends heartbeats for as long as the group serves reads. */
  keepLease(member: QuietMember): void;
}

/** The parts of a group that a {@linkcode QuietMember} uses. */
export interface QuietParts {
  readonly host: QuietHost;
  readonly reads: GroupReads;
  isRunning(): boolean;
  wake(): void;
}

export class QuietMember implements QuietReads, SleepPolicy {
  readonly groupId: number;
  readonly #group: GroupState<unknown>;
  readonly #parts: QuietParts;
  leaseWantedUntilMs = -Infinity;
  /** Start of the current series of reads. */
  #seriesStartMs = -Infinity;

  constructor(group: GroupState<unknown>, parts: QuietParts) {
    this.groupId = group.groupId;
    this.#group = group;
    this.#parts = parts;
    group.node.useSleepPolicy(this);
    parts.reads.quiet = this;
  }

  get followers(): readonly { readonly nodeId: NodeId }[] {
    return this.#group.node.recipients;
  }

  /** True if this member leads a quiet group that uses shared heartbeats. */
  get isServed(): boolean {
    const { isLeading, node } = this.#group;
    return isLeading && node.isQuiet && this.#parts.isRunning() && this.#isShared;
  }

  get isCrowded(): boolean {
    return this.#parts.host.isCrowded && this.#isShared;
  }

  isDown(nodeId: NodeId): boolean {
    return !this.#parts.host.isConnected(nodeId) && this.#isShared;
  }

  leaseUsed(nowMs: number): void {
    const { host } = this.#parts;
    const { heartbeatMs, quietAfterMs } = this.#group.options;
    // Among many groups, only reads that are more frequent than renewals justify them.
    const isSparing = host.hasManyGroups;
    if (nowMs > this.leaseWantedUntilMs) this.#seriesStartMs = nowMs;
    this.leaseWantedUntilMs = nowMs + (isSparing ? heartbeatMs : quietAfterMs);
    if (!isSparing || nowMs - this.#seriesStartMs >= 2 * heartbeatMs) host.keepLease(this);
  }

  requestRound(): boolean {
    if (!this.isServed) return false;
    this.#parts.host.sendSoon(this);
    return true;
  }

  /** Starts a round for the reads that wait. If the group has woken, they get an ordinary one. */
  start(nowMs: number): SentHeartbeat | undefined {
    const { node, machine } = this.#group;
    const { reads } = this.#parts;
    const started = this.isServed ? node.startQuietRound(reads.takeGathered(), nowMs) : undefined;
    if (started === undefined) return void reads.startRound();
    if (node.hasInput) this.#group.run();
    const { term, round, sentAtMs } = started;
    const note = machine.heartbeatPayload?.() ?? 0;
    return { member: this, term, round, sentAtMs, note, noteIndex: machine.appliedIndex };
  }

  /** Takes a heartbeat on a follower. Returns its own note, or undefined to refuse. */
  hear(from: NodeId, heartbeat: QuietHeartbeat, nowMs: number): number | undefined {
    const { node, machine } = this.#group;
    const { term, note, noteIndex } = heartbeat;
    if (!this.#parts.isRunning() || !node.hearQuietRound(from, term, nowMs)) return undefined;
    if (note !== 0) machine.onLeaderPayload?.(note, noteIndex);
    return machine.heartbeatPayload?.() ?? 0;
  }

  acknowledged(
    round: QuietRound,
    response: { readonly from: NodeId; readonly note: number },
    nowMs: number,
  ): void {
    if (!this.#parts.isRunning()) return;
    coverageMark("quiet round acknowledged after 200 ms", nowMs - round.sentAtMs > 200);
    const { node } = this.#group;
    if (node.acknowledgeQuietRound(round, response, nowMs)) this.reviewNotes(nowMs);
    if (node.hasInput) this.#group.run();
  }

  reviewNotes(nowMs: number): void {
    takeFollowersNotes(this.#group, nowMs);
  }

  /** A follower is awake or has another leader. Ordinary messages resolve both. */
  refused(): void {
    if (this.#group.isLeading && this.#group.node.isQuiet) this.#parts.wake();
  }

  /** A response is missing. That matters only to reads: `liveness.ts` detects a silent node. */
  lost(): void {
    coverageMark("quiet round lost while reads wait", this.#parts.reads.isConfirming);
    if (this.#parts.reads.isConfirming) this.refused();
  }

  get #isShared(): boolean {
    return this.#parts.host.isServing;
  }
}
