/**
 * The versions that a restore has given up: those between the moment that came back and the first version of the
 * new cluster.
 *
 * The old cluster may have told clients of them. Here nobody has written at them. So whatever names one is
 * refused: answered, it would show other data than it did.
 *
 * @module
 */
import { ShardError } from "./errors.ts";

/** The versions above `after` and below `before`. After a planned switchover, there are none. */
export interface AbandonedSpan {
  /** The version that came back. */
  readonly after: number;
  /** The first version of the new cluster. */
  readonly before: number;
}

/** Tells whether a version was given up. */
export function isAbandoned(span: AbandonedSpan | undefined, version: number): boolean {
  return span !== undefined && version > span.after && version < span.before;
}

/** Refuses a version that was given up. @throws {ShardError} `version_abandoned` */
export function checkKept(span: AbandonedSpan | undefined, version: number): void {
  if (span === undefined || !isAbandoned(span, version)) return;
  throw new ShardError(
    "version_abandoned",
    `Cannot use version ${version}: the cluster was restored to ${span.after}, and ` +
      "later versions no longer exist; start again without it",
  );
}
