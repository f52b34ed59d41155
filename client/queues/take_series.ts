/**
 * Tags the attempts of a take, so that the server can release the jobs of those whose response was lost.
 *
 * @module
 */
import type { AnkyloError } from "../core/errors.ts";
import { failureOf } from "../core/failures.ts";
import { host } from "../core/host.ts";
import { elapsedMs, type Instant, instant } from "../core/time.ts";

/** Consecutive attempts. Start a new series after one has succeeded: a retry would release its jobs. */
export class TakeSeries {
  readonly #name = host.randomWords(2).join("-");
  #count = 0;
  #lastSent: Instant | undefined;
  #firstLost: Instant | undefined;

  /** Returns the `Prefer` header of the next attempt. */
  next(): string {
    this.#lastSent = instant();
    const lost = this.#firstLost ? `; lost-ms=${Math.ceil(elapsedMs(this.#firstLost))}` : "";
    return `take=${this.#name}.${this.#count++}${lost}`;
  }

  /** Notes the failure of the last attempt. */
  fail(error: AnkyloError): void {
    if (!isOverLimit(error)) this.#firstLost ??= this.#lastSent;
  }
}

/** Such a take has had no effect, whereas even `read_only` may stand for a discarded response of a former primary. */
export function isOverLimit(error: unknown): boolean {
  return ["overloaded", "diskFull", "quota"].includes(failureOf(error).kind);
}
