/**
 * Reads from the result of a verification whether it has failed, for its job and for the exit code of `backup verify`.
 *
 * @module
 */

/** The findings of a verification, as plain JSON. */
export interface Findings {
  readonly problems: readonly {
    readonly name: string;
    readonly reason: string;
    readonly isCovered: boolean;
    /** Set if it lies in a timeline that the verifying cluster neither writes nor continues. */
    readonly isForeign?: boolean;
  }[];
  readonly gaps: readonly {
    readonly from: string;
    readonly to: string;
    /** Set for the gap of a discarded backlog, which has no remedy. */
    readonly isDiscarded?: boolean;
    /** Set if it ends before the recovery window begins. */
    readonly isExpired?: boolean;
    readonly isForeign?: boolean;
  }[];
  /** The objects that it has written again from their copies, or the reverse. */
  readonly repaired?: readonly string[];
  readonly lastGood: string | null;
}

/** Returns why a verification has failed, if it has. A node of release 0.6.0 sends only the findings. */
export function verificationFailure(result: object): string | undefined {
  const { failure = failureOfFindings(result as Findings) } = result as { failure?: string | null };
  return failure ?? undefined;
}

/** Returns the first failure among findings that no archiver has checked. */
export function failureOfFindings({ problems, gaps, lastGood }: Findings): string | undefined {
  const problem = problems.find(({ isForeign }) => !isForeign);
  if (problem !== undefined) return problem.reason;
  if (gaps.some((gap) => !gap.isDiscarded && !gap.isExpired && !gap.isForeign)) {
    return "the log has a gap";
  }
  return lastGood === null ? "nothing can be restored" : undefined;
}
