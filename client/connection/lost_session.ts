/**
 * Makes sure that a program hears of the end of its session, after which reads may miss its writes.
 *
 * @module
 */
import type { AnkyloError } from "../core/errors.ts";

const deferrals = new WeakMap<object, () => void>();

/** Notes how the refusal of a session is left to a later call, should nobody report it. */
export function onIgnored(refusal: AnkyloError, defer: () => void): void {
  deferrals.set(refusal, defer);
}

/** Drops a failure that the program never sees. If it has ended the session, the next call reports that. */
export function ignoreFailure(error: unknown): undefined {
  deferrals.get(error as object)?.();
}

/** Tells whether two sessions name different sites, in their last four digits. */
export function areOfTwoSites(one: string, other: string): boolean {
  const tag = one.slice(16);
  return tag !== "0000" && !other.endsWith(tag) && !other.endsWith("0000");
}
