/**
 * Compares the results of old tests with what is expected of them.
 *
 * @module
 */
import type { TestResult } from "../../support/test_results.ts";
import type { KnownFailure } from "./known_failures.ts";

/** What one `deno test` reported. */
export interface Report {
  readonly succeeded: boolean;
  readonly results: readonly Pick<TestResult, "name" | "path" | "outcome" | "isStep">[];
}

/** Returns the name under which a shared isolate registers a test. */
export function titleOf({ name, path }: Pick<TestResult, "name" | "path">): string {
  return `${name} [${path}]`;
}

/** Returns the problems of a run that must pass, and must have a result for each of some files. */
export function problemsOfBatch(
  { succeeded, results }: Report,
  paths: readonly string[],
): string[] {
  const failed = results.filter(({ outcome, isStep }) => outcome === "failed" && !isStep);
  if (failed.length > 0) return failed.map((test) => `unlisted failure: ${titleOf(test)}`);
  if (!succeeded) return ["the test process crashed or was stopped"];
  return paths.filter((path) => !results.some((test) => test.path === path))
    .map((path) => `no test ran: ${path}`);
}

/** Returns the problems of a run of one listed test. A test that is ignored on this machine has none. */
export function problemsOfListed({ succeeded, results }: Report, title: string): string[] {
  if (!succeeded) return [];
  const outcome = results.find((test) => titleOf(test) === title)?.outcome;
  if (outcome === "ignored") return [];
  return [`stale entry, the test ${outcome ? "passes" : "does not exist"}: ${title}`];
}

/** Returns a problem for each known failure that does not quote exactly one place in the changes. */
export function problemsOfQuotations(failures: readonly KnownFailure[], changes: string): string[] {
  return failures.filter(({ change }) => changes.split(change).length !== 2)
    .map(({ change }) => `not exactly once in the first section of the changelog: ${change}`);
}
