/**
 * What a leader passes to its successor, and the successor's wait for what was not passed on.
 *
 * A leader may reserve something in the log that it then uses without further entries, such as a range of versions.
 * Its successor must treat all of it as used, unless it learns otherwise. So a member that has stepped down adds a
 * _handover note_ to its vote in the next term. In a leadership transfer, the note usually arrives before the
 * successor's first entry commits. The log does not change, so a note may be late or lost.
 *
 * Invariants:
 *
 *  1. A note is taken when its sender stops leading, so nothing that the sender does later can contradict it.
 *  2. A note is valid only in the term directly after the sender's. Otherwise another leader may lie between.
 *
 * @module
 */
import type { Timer } from "../../storage/env/mod.ts";
import type { Message } from "../raft/message.ts";
import type { GroupState } from "./state.ts";

/** Returns the handover note of a leadership that ends; undefined if it has used nothing. */
export type HandoverSource = (term: number) => number | undefined;

/** A note, and the term in which it is valid. */
interface HandoverNote {
  readonly term: number;
  readonly note: number | undefined;
}

/** Longest time before a machine that delays the leadership is asked again. */
const recheckMsMax = 20;

export class GroupSuccession {
  readonly #group: GroupState<unknown>;
  #outgoing: HandoverNote | undefined;
  #incoming: HandoverNote | undefined;
  #wait: { readonly term: number; readonly sinceMs: number } | undefined;
  #timer: Timer | undefined;
  source: HandoverSource;

  constructor(group: GroupState<unknown>) {
    this.#group = group;
    this.source = () => group.machine.handoverNote?.();
  }

  /** The predecessor's note for the current term, if it has arrived. */
  get inheritedNote(): number | undefined {
    return this.#noteFor(this.#group.node.term);
  }

  /** True if this member is elected, and its machine delays the leadership. */
  get isWaiting(): boolean {
    return this.#wait !== undefined && this.#wait.term === this.#group.node.term &&
      this.#group.node.role === "leader";
  }

  /** Returns whether the machine lets this elected member begin to lead. If not, the loop runs again in time. */
  mayLead(): boolean {
    const { clock, machine, node: { term } } = this.#group;
    const nowMs = clock.monotonicMs();
    if (this.#wait?.term !== term) this.#wait = { term, sinceMs: nowMs };
    const delayMs = machine.leadDelayMs?.(nowMs - this.#wait.sinceMs, this.inheritedNote) ?? 0;
    if (delayMs <= 0) {
      this.stop();
      return true;
    }
    this.#timer ??= clock.setTimer(Math.min(Math.ceil(delayMs), recheckMsMax), () => {
      this.#timer = undefined;
      this.#group.run();
    });
    return false;
  }

  /** Takes the note of a leadership that ends now. */
  steppedDown(term: number): void {
    this.#outgoing = { term: term + 1, note: this.source(term) ?? this.#noteFor(term) };
  }

  /** Returns a message to be sent, with this member's note if it is a vote for the successor. */
  withNote(message: Message): Message {
    if (message.kind !== "voteResponse" || message.term !== this.#outgoing?.term) return message;
    const { note } = this.#outgoing;
    return note === undefined ? message : { ...message, handoverNote: note };
  }

  /** Keeps the note of a vote, even if the election is already decided. */
  takeNote(message: Message): void {
    if (message.kind !== "voteResponse" || message.handoverNote === undefined) return;
    const { term, handoverNote: note } = message;
    if (term === this.#group.node.term) this.#incoming = { term, note };
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#wait = undefined;
  }

  #noteFor(term: number): number | undefined {
    return this.#incoming?.term === term ? this.#incoming.note : undefined;
  }
}
