/**
 * The tests of the previous release that fail because of a change in the changelog. Empty the list after a release.
 *
 * @module
 */

/** Tests that fail because of one change. */
export interface KnownFailure {
  /** A quotation of that change, which must occur exactly once in the first section of the changelog. */
  readonly change: string;
  /** The names of the tests, by the path of their file in the previous release. */
  readonly tests: Readonly<Record<string, readonly string[]>>;
}

export const knownFailures: readonly KnownFailure[] = [];
