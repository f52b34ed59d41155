/**
 * Bounds the memory of the events of one commit.
 *
 * Watches share events, but each has its own references to them. The budget for those accrues with each change, so a
 * commit that too many watches want is recognised after its first few changes.
 *
 * @module
 */
import { inFairOrder, type WatchClient } from "./turns.ts";

/** The budget of one commit, or of one log entry. */
export class CommitBudget {
  static readonly limits = {
    /** References that watches may gain, before those with many have to take turns. */
    referenceCountMax: 1_048_576,
    /** References beyond those that have accrued. */
    advanceCount: 65_536,
    /** A commit with more changes is large. */
    largeChangeCount: 4_096,
    /** A watch with fewer events never waits for a turn: of an ordinary commit, and of a large one. */
    fewEventCounts: [256, 16],
  };

  previousBytes = 0;
  readonly #countPerChange: number;
  readonly #fewEventCount: number;
  #accruedCount = 0;
  #referenceCount = 0;

  constructor(changeCount: number) {
    const { referenceCountMax, largeChangeCount, fewEventCounts } = CommitBudget.limits;
    this.#countPerChange = referenceCountMax / changeCount;
    this.#fewEventCount = fewEventCounts[Number(changeCount > largeChangeCount)];
  }

  /** To be called before each change. */
  accrue(): void {
    this.#accruedCount += this.#countPerChange;
  }

  /** Counts the last event of a watch. If it returns false, the caller must evict watches after this change. */
  admits(eventCount: number): boolean {
    return ++this.#referenceCount <= this.#accruedCount + CommitBudget.limits.advanceCount ||
      eventCount < this.#fewEventCount;
  }

  /** Returns the watches that must drop their events. At least one continues. */
  evict<Member extends { readonly request: WatchClient }>(
    members: Iterable<Member>,
    eventCountOf: (member: Member) => number,
  ): Member[] {
    const large = [...members].filter((member) => eventCountOf(member) >= this.#fewEventCount);
    let count = 0;
    this.#referenceCount = this.#accruedCount;
    return inFairOrder(large, ({ request }) => request)
      .filter((member, at) => (count += eventCountOf(member)) > this.#accruedCount && at > 0);
  }
}
