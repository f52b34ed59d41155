/**
 * Progress of one follower, as its leader sees it.
 *
 * ```
 *             refused, lost                       entries gone
 *   ┌─────────────────────────── replicate ◀─┐  ┌────────────▶ snapshot
 *   ▼                                        │  │                  │
 * probe ── one message at a time ── accepted ┴──┴── has it ◀───────┘
 * ```
 *
 * In `probe` the leader looks for the last entry that both logs have, one append at a time. In `replicate`
 * appends follow each other without waiting (pipelining, Raft §10.2.2), up to a window of messages and bytes.
 * In `snapshot` the leader sends no entries until the follower has a snapshot.
 *
 * Invariants:
 *
 *  1. matchIndex < nextIndex; matchIndex never falls.
 *  2. The window stays within its bounds, but for one message that is larger.
 *
 * @module
 */
import type { NodeId } from "./types.ts";

export class Progress {
  readonly nodeId: NodeId;
  state: "probe" | "replicate" | "snapshot" = "probe";
  /** The last entry known to be equal in both logs. */
  matchIndex = 0;
  nextIndex: number;
  /** The follower's machine is durable up to here. */
  durableIndex = 0;
  /** The last note of its machine; undefined until it has told one. */
  note: number | undefined;
  /** Its last applied entry, and the current sync latency of its log. Reported since protocol 14. */
  appliedIndex: number | undefined;
  syncMs: number | undefined;
  /** Time of its last answer. */
  heardAtMs = -Infinity;
  /** Time since which an answer is awaited. */
  sinceMs: number;
  /** Its node was down when the group last fell asleep. */
  wasDownAtSleep = false;
  /** A removed member is forgotten then; `Infinity` for a member. */
  leaveByMs = Infinity;
  /** Its disk had no room for entries. */
  isFull = false;
  /** Its log is running out of room. */
  isShort = false;
  /** Nothing is sent before an answer. */
  isPaused = false;
  /** An append without entries is due, to ask where the follower is. */
  isProbeDue = false;
  /** Entries for it are being loaded from the log. */
  isLoading = false;
  /** Faster followers form a quorum without it (`deferral.ts`). */
  isSpare = false;
  /** It was in the first quorum to respond to a recent round (`narrow_rounds.ts`). */
  isFastest = false;
  /** Time of the last append or heartbeat to it. */
  sentAtMs = -Infinity;
  /** The last commit index that it was told. */
  commitSentIndex = 0;
  /** The last round of heartbeats that it answered, and the time when that was sent. */
  round = 0;
  roundSentAtMs = -Infinity;
  /**
   * `matchIndex` at its last answer to a round, if entries were on their way to it; else -1. If it has not
   * moved at the next answer, the entries are likely to be lost.
   */
  stillIndex = -1;
  snapshotOfferedAtMs = -Infinity;
  /** Appends on their way: the last index and the size of each. */
  #inFlight: { readonly lastIndex: number; readonly sizeBytes: number }[] = [];
  #inFlightBytes = 0;

  constructor(nodeId: NodeId, nextIndex: number, nowMs: number) {
    this.nodeId = nodeId;
    this.nextIndex = nextIndex;
    this.sinceMs = nowMs;
  }

  get heardOrAwaitedAtMs(): number {
    return Math.max(this.heardAtMs, this.sinceMs);
  }

  get inFlightBytes(): number {
    return this.#inFlightBytes;
  }

  /** Looks for the last entry that both logs have, from an index on. */
  probe(nextIndex: number): void {
    this.#enter("probe", nextIndex);
  }

  replicate(): void {
    this.#enter("replicate", 0);
  }

  /** Sends no entries until the follower has a snapshot. */
  waitForSnapshot(): void {
    this.#enter("snapshot", this.nextIndex);
    this.snapshotOfferedAtMs = -Infinity;
    this.isPaused = true;
  }

  /** Takes note of an append that was sent without waiting. */
  sent(lastIndex: number, sizeBytes: number): void {
    this.nextIndex = lastIndex + 1;
    this.#inFlight.push({ lastIndex, sizeBytes });
    this.#inFlightBytes += sizeBytes;
  }

  /** Takes note that the logs match up to an index. Returns whether that is news. */
  accepted(matchIndex: number): boolean {
    let count = 0;
    for (const { lastIndex, sizeBytes } of this.#inFlight) {
      if (lastIndex > matchIndex) break;
      this.#inFlightBytes -= sizeBytes;
      count++;
    }
    if (count > 0) this.#inFlight.splice(0, count);
    if (matchIndex <= this.matchIndex) return false;
    this.matchIndex = matchIndex;
    this.nextIndex = Math.max(this.nextIndex, matchIndex + 1);
    return true;
  }

  /** Returns whether the window has room for another append. */
  hasRoom(
    bounds: { readonly inFlightCountMax: number; readonly inFlightSizeBytesMax: number },
  ): boolean {
    const { length } = this.#inFlight;
    return length === 0 ||
      (length < bounds.inFlightCountMax && this.#inFlightBytes < bounds.inFlightSizeBytesMax);
  }

  #enter(state: Progress["state"], nextIndex: number): void {
    this.state = state;
    this.nextIndex = Math.max(nextIndex, this.matchIndex + 1);
    this.isPaused = false;
    this.isProbeDue = false;
    this.#inFlight = [];
    this.#inFlightBytes = 0;
  }
}
