/**
 * Records the invariants that break in this thread, even if the code under test catches them.
 *
 * Importing this module fails every test of the isolate that breaks one without expecting it. The suites import it
 * through `together.ts`, and simulations through their scheduler.
 *
 * @module
 */
import { match } from "node:assert/strict";
import { InvariantError, onBrokenInvariant } from "../../storage/env/invariant.ts";

/** The errors that no test has expected yet, each with the number of those before it. */
const unexpected = new Map<InvariantError, number>();
let brokenCount = 0;

/** Returns a function that throws the first unexpected invariant that has broken since this call. */
export function watchInvariants(): () => void {
  const startCount = brokenCount;
  return () => {
    if (brokenCount === startCount) return;
    for (const [error, number] of unexpected) if (number >= startCount) throw error;
  };
}

/** Returns a validator for `throws` and `rejects`, which accepts a broken invariant and marks it as expected. */
export function expectedInvariant(message: RegExp = /./): (error: unknown) => true {
  return (error) => {
    if (!(error instanceof InvariantError)) throw error;
    match(error.message, message);
    unexpected.delete(error);
    return true;
  };
}

/** Expects every broken invariant whose message matches, until the result is disposed. */
export function allowInvariants(message: RegExp): Disposable {
  return onBrokenInvariant((error) => {
    if (message.test(error.message)) unexpected.delete(error);
  }, { includesIsolated: true });
}

onBrokenInvariant((error) => unexpected.set(error, brokenCount++), { includesIsolated: true });

Deno.test.afterEach(() => {
  const [cause] = unexpected.keys();
  unexpected.clear();
  if (cause !== undefined) throw new Error("The test broke an invariant", { cause });
});
