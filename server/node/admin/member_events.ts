/**
 * Records in the cluster's events when a member becomes unreachable, and when it returns.
 *
 * The meta leader compares its connections with the history, so a new leader neither repeats nor misses an event.
 * Nothing can be recorded without a quorum: the members that saw such an outage record it once it is over.
 *
 * @module
 */
import { PeriodicTask } from "../../../storage/env/mod.ts";
import type { ClusterParts } from "../../../sharding/cluster/parts.ts";
import { detailsOf } from "../../../sharding/cluster/state/event_details.ts";
import type { ClusterEvent, Member } from "../../../sharding/cluster/state/member.ts";
import type { EventText } from "../../../sharding/cluster/state/meta_state.ts";
import { electionWaitMs } from "../../../consensus/definitions.ts";
import { isReachable } from "./voter_choice.ts";

/** The part of a node that is used. */
export type MemberEventParts = Pick<
  ClusterParts,
  "machine" | "channel" | "identity" | "clock" | "metaGroup"
>;

/** A time in which this node had no connection to a member. */
interface Outage {
  readonly startMs: number;
  /** The first event that can be about it. */
  readonly sequence: number;
  /** Time for which this node knew no meta leader meanwhile. */
  leaderlessMs: number;
  endMs?: number;
  /** When a meta leader was first known after the end. */
  ledAtMs?: number;
}

const lookMs = 1_000;
/** A shorter interruption is not an event. */
const lostAfterMs = 3_000;
/** Long enough that a majority elsewhere would have recorded this node as the lost one. */
const quorumLossMsMin = 10_000;
/** The wait for a proposed event to be applied. It also limits the events of a flapping member. */
const repeatMs = 5_000;
/** Members record a past outage in the order of their ids, so that the first one's event stops the others. */
const turnMs = 2_000;
/** After these, a name belongs to a member that has not been lost. */
const resetKinds: ReadonlySet<ClusterEvent["kind"]> = new Set([
  "member_found",
  "join",
  "remove",
]);

/** Watches the connections from `start` until `stop`. */
export class MemberEvents extends PeriodicTask {
  readonly #parts: MemberEventParts;
  readonly #record: (event: EventText) => void;
  readonly #outages = new Map<string, Outage>();
  readonly #recordedAtMs = new Map<string, number>();
  #history: { readonly of: unknown; readonly lost: ReadonlySet<string> } | undefined;

  /** @param record Proposes an event in the background. */
  constructor(parts: MemberEventParts, record: (event: EventText) => void) {
    super({
      clock: parts.clock,
      periodMs: lookMs,
      run: () => this.#look(),
    });
    this.#parts = parts;
    this.#record = record;
  }

  #look(): void {
    const { machine: { state: { members } }, metaGroup, identity } = this.#parts;
    const active = members.filter(({ isExpected }) => !isExpected);
    for (const member of active) {
      // The loss of a machine includes its threads.
      const machine = member.machine && active.find(({ name }) => name === member.machine);
      if (machine && !isReachable(this.#parts, machine.nodeId)) this.#outages.delete(member.name);
      else this.#measure(member);
      if (metaGroup.isLeader) this.#compareWithHistory(member);
    }
    for (const [name, outage] of this.#outages) {
      if (!active.some((member) => member.name === name)) this.#outages.delete(name);
      else if (outage.endMs !== undefined) {
        const rank = active.findIndex(({ nodeId }) => nodeId === identity.nodeId);
        this.#recordPast(name, { outage, rank });
      }
    }
  }

  #measure(member: Member): void {
    const { clock, machine, metaGroup } = this.#parts;
    const nowMs = clock.monotonicMs();
    const outage = this.#outages.get(member.name);
    if (isReachable(this.#parts, member.nodeId)) {
      if (outage !== undefined) outage.endMs ??= nowMs;
    } else if (outage === undefined || outage.endMs !== undefined) {
      const sequence = machine.state.nextSequence;
      this.#outages.set(member.name, { startMs: nowMs, sequence, leaderlessMs: 0 });
    } else if (metaGroup.leaderId === undefined) outage.leaderlessMs += lookMs;
  }

  #compareWithHistory(member: Member): void {
    const { clock, identity } = this.#parts;
    const { name } = member;
    const nowMs = clock.monotonicMs();
    if (nowMs - (this.#recordedAtMs.get(name) ?? -Infinity) < repeatMs) return;
    const isRecorded = this.#lostMembers().has(name);
    const outage = this.#outages.get(name);
    if (isReachable(this.#parts, member.nodeId)) {
      if (isRecorded) {
        this.#tell({
          kind: "member_found",
          node: name,
          reason: `it is connected to ${identity.nodeName}`,
        });
      }
    } else if (!isRecorded && outage !== undefined && nowMs - outage.startMs >= lostAfterMs) {
      const reason = `${identity.nodeName} has had no connection to it for ${
        secondsOf(nowMs - outage.startMs)
      }`;
      this.#tell({ kind: "member_lost", node: name, reason, details: {} });
    }
  }

  /** Records the loss for an outage that is over, if nobody could. The leader then adds the return. */
  #recordPast(name: string, { outage, rank }: { outage: Outage; rank: number }): void {
    const { clock, identity: { nodeName }, machine, metaGroup } = this.#parts;
    const { startMs, endMs = startMs, sequence, leaderlessMs } = outage;
    if (leaderlessMs >= electionWaitMs(metaGroup, quorumLossMsMin)) {
      if (metaGroup.leaderId === undefined) return;
      const nowMs = clock.monotonicMs();
      if (nowMs - (outage.ledAtMs ??= nowMs) < turnMs * (1 + rank)) return;
      // If this node was the lost one, the others were never away.
      const isExplained = machine.state.events.some((event) =>
        event.sequence >= sequence && event.kind === "member_lost" &&
        (event.node === name || (event.node === nodeName && !detailsOf(event).hadNoQuorum))
      );
      if (!isExplained) {
        // Members of release 0.6.0 recognize such an event by its last words.
        const reason = `${nodeName} had no connection to it for ${secondsOf(endMs - startMs)}` +
          " while the cluster had no quorum";
        this.#tell({ kind: "member_lost", node: name, reason, details: { hadNoQuorum: true } });
      }
    }
    this.#outages.delete(name);
  }

  /** Returns the members whose latest event is their loss. */
  #lostMembers(): ReadonlySet<string> {
    const { events } = this.#parts.machine.state;
    if (this.#history?.of === events) return this.#history.lost;
    const lost = new Set<string>();
    for (const event of events) {
      if (event.kind === "member_lost") lost.add(event.node);
      else if (resetKinds.has(event.kind)) lost.delete(event.node);
    }
    this.#history = { of: events, lost };
    return lost;
  }

  #tell(event: Omit<EventText, "groupId" | "term">): void {
    const nowMs = this.#parts.clock.monotonicMs();
    for (const [name, atMs] of this.#recordedAtMs) {
      if (nowMs - atMs >= repeatMs) this.#recordedAtMs.delete(name);
    }
    this.#recordedAtMs.set(event.node, nowMs);
    this.#record({ ...event, groupId: 0, term: 0 });
  }
}

function secondsOf(durationMs: number): string {
  return `${Math.round(durationMs / 1_000)} s`;
}
