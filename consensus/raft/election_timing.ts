/**
 * Extensions of the election timeout for slow disks and overloaded nodes.
 *
 * An election takes two syncs in a row: the candidate's and the voter's. With a fixed timeout shorter than
 * that, every candidate starts the next term before the votes of the last one arrive.
 *
 * Invariant: an extension only delays a campaign or a step-down. The lease and the time during which a
 * follower refuses to vote derive from the configured timeout alone.
 *
 * @module
 */

/** A voter may have to finish two earlier syncs before the one that stores its vote. */
const syncsPerVote = 3;
/** Bound of the exponential backoff. Measured latencies extend the timeout further, without a bound. */
const backoffFactorMax = 8;
/** Heartbeat delays, in election timeouts: shorter ones are normal, and longer ones count as the maximum. */
const delayMin = 0.3;
const delayMax = 1;
/** Election timeouts for which a delayed heartbeat is remembered. */
const delayMemory = 25;

export class ElectionTiming {
  readonly #timeoutMs: number;
  /** Returns the current sync latency of the local log. */
  readonly syncMs: () => number;
  /** Terms entered since a leader was last known. */
  #termCount = 0;
  #campaign: { readonly term: number; readonly startMs: number } | undefined;
  #voteLatencyMs = 0;
  #delayMs = 0;
  #delayExpiryMs = -Infinity;
  /** A term or vote of the election in progress is being synced. The timer restarts when it is durable. */
  isSyncing = false;
  /** This member has postponed its campaign for another one since it last campaigned. */
  hasYielded = false;

  constructor(timeoutMs: number, syncMs: () => number = () => 0) {
    this.#timeoutMs = timeoutMs;
    this.syncMs = syncMs;
  }

  /** Multiplier of the timeout while an election is in progress; 1 at first on a healthy disk. */
  get factor(): number {
    const backoff = Math.min(backoffFactorMax, 2 ** Math.max(0, this.#termCount - 1));
    const latencyMs = Math.max(syncsPerVote * this.syncMs(), 1.5 * this.#voteLatencyMs);
    return backoff + latencyMs / this.#timeoutMs;
  }

  /** Records a new term whose leader is not known yet. */
  termEntered(): void {
    this.#termCount++;
    this.isSyncing = true;
  }

  /** Records the start of this member's campaign. */
  campaignStarted(term: number, nowMs: number): void {
    this.termEntered();
    this.#campaign = { term, startMs: nowMs };
  }

  /** Records a vote that arrived after its campaign had timed out. The next campaign waits long enough. */
  lateVoteReceived(term: number, nowMs: number): void {
    // One late vote may come from a paused process. Only a failure of the backoff indicates a slow disk.
    if (2 ** this.#termCount < backoffFactorMax) return;
    if (this.#campaign?.term !== term) return;
    // The voter may have hung only once. The bound doubles with each term, so any latency is reached.
    const latencyMsMax = syncsPerVote * 2 ** this.#termCount * this.#timeoutMs;
    this.#voteLatencyMs = Math.min(latencyMsMax, nowMs - this.#campaign.startMs);
  }

  /** Resets the backoff. */
  leaderFound(): void {
    this.#termCount = 0;
    this.#campaign = undefined;
    this.#voteLatencyMs = 0;
    this.isSyncing = false;
    this.hasYielded = false;
  }

  /** Records the interval between two messages of a leader, or the round-trip time of a heartbeat. */
  observeDelay(delayMs: number, nowMs: number): void {
    if (delayMs < delayMin * this.#timeoutMs) return;
    const boundedMs = Math.min(delayMs, delayMax * this.#timeoutMs);
    if (boundedMs < this.#delayMs && nowMs < this.#delayExpiryMs) return;
    this.#delayMs = boundedMs;
    this.#delayExpiryMs = nowMs + delayMemory * this.#timeoutMs;
  }

  /** Returns the additional silence to tolerate from peers that were recently slow but alive. */
  toleranceMs(nowMs: number): number {
    return nowMs < this.#delayExpiryMs ? 2 * this.#delayMs : 0;
  }
}
