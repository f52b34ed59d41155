/**
 * Decides whether a verification has failed, for its job and for the exit code of `backup verify`.
 *
 * @module
 */

/** Returns the first failure in the result of a verification. The gap of a discarded backlog has no remedy, so it is none. */
export function verificationFailure(result: object): string | undefined {
  const { problems, gaps, lastGood } = result as {
    readonly problems: readonly { readonly reason: string }[];
    readonly gaps: readonly { readonly isDiscarded?: true }[];
    readonly lastGood: string | null;
  };
  if (problems.length > 0) return problems[0].reason;
  if (gaps.some(({ isDiscarded }) => !isDiscarded)) return "the log has a gap";
  return lastGood === null ? "nothing can be restored" : undefined;
}
