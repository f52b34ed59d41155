/**
 * The proposals of a leader that may lock keys once they are applied.
 *
 * A write behind such a proposal may be blocked and proposed again, so the next write to its key must wait for it.
 *
 * @module
 */
import { type Footprint, hasKeys } from "../commands/footprint.ts";
import { withoutStamp } from "../model/key_codec.ts";

/** Tracks the proposals of one shard's leader. */
export class PendingLocks {
  readonly #steps = new Set<Footprint>();
  /** The term in which `#steps` is complete: the entries of earlier terms and of failed steps are applied. */
  #completeTerm: number | undefined;
  #failureCount = 0;

  /** Notes a proposal in a term. */
  note(
    { touched, isStep, isUrgent }: { touched: Footprint; isStep?: boolean; isUrgent?: boolean },
    { term, outcome }: { readonly term: number; readonly outcome: Promise<unknown> },
  ): void {
    if (isStep === true && hasKeys(touched)) {
      // A repeated step has the same footprint.
      const step = { ...touched };
      this.#steps.add(step);
      outcome.then(() => this.#steps.delete(step), () => {
        this.#steps.delete(step);
        this.#failureCount++;
        this.#completeTerm = undefined;
      });
    } else if (this.#completeTerm !== term && isUrgent !== true) {
      const failureCount = this.#failureCount;
      outcome.then(() => {
        if (failureCount === this.#failureCount) this.#completeTerm = term;
      }, () => {});
    }
  }

  /** Returns whether an entry that is not applied yet may lock a key. */
  mayLock(key: string, term: number): boolean {
    if (this.#completeTerm !== term) return true;
    // A write of a key that ends in its versionstamp locks all keys with the same start.
    const start = withoutStamp(key);
    const isMatch = (other: string): boolean => other === key || other === start;
    return this.#steps.values().some(({ reads, writes, range, checkedRanges }) =>
      (range ?? checkedRanges) !== undefined || reads.some(isMatch) || writes.some(isMatch)
    );
  }
}
