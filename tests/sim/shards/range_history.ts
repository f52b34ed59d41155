/**
 * Judges transactions that list a range and then commit with a range check. It finds:
 *
 * - a **phantom**: a key of the range was written, or has expired, between the list and the commit;
 * - **write skew**: two such transactions have each missed the write of the other.
 *
 * It uses only writes whose versions are known, from their responses or from lists, so it raises no false alarm.
 *
 * @module
 */

/** A committed change of a key. */
export interface KnownWrite {
  readonly key: string;
  readonly version: number;
}

/** A transaction that has committed with a range check. */
export interface CheckedCommit {
  readonly prefix: string;
  readonly listedAt: number;
  /** The versions at which the listed values expire. */
  readonly expiries: readonly number[];
  readonly version: number;
}

/** All that clients know. */
export interface RangeHistory {
  readonly writes: KnownWrite[];
  readonly commits: CheckedCommit[];
}

/** Returns the anomalies of a history. */
export function rangeAnomalies({ writes, commits }: RangeHistory): string[] {
  const missedBy = ({ prefix, listedAt, version }: CheckedCommit) =>
    writes.filter((write) =>
      write.key.startsWith(prefix) && listedAt < write.version && write.version < version
    );
  return commits.flatMap((commit) => {
    const { prefix, listedAt, expiries, version } = commit;
    const subject = `the commit at ${version}, which listed ${prefix} at ${listedAt}, misses`;
    const due = expiries.find((due) => due <= version);
    if (due !== undefined) return [`Phantom: ${subject} an expiry at ${due}`];
    const missed = missedBy(commit).at(0);
    if (missed === undefined) return [];
    const isSkew = commits.some((other) =>
      other.version === missed.version &&
      writes.some((own) => own.version === version && own.key.startsWith(other.prefix))
    );
    return [`${isSkew ? "Write skew" : "Phantom"}: ${subject} ${missed.key} at ${missed.version}`];
  });
}
