/**
 * Finds the clusters of a lineage that have no timeline in the archive, so that a takeover can name them. A restore
 * leaves a trace of its cluster, and a promotion or a forced recovery its records.
 *
 * Such a cluster is fenced if it reads this archive (`fencing/unlisted.ts`), but it may use another one, or none.
 *
 * @module
 */
import {
  type ClusterTrace,
  Lineage,
  listTimelineRecords,
  type ObjectStore,
  restoreTraces,
  silenceMicrosMax,
  startOf,
  takeoversOf,
} from "../../../storage/mod.ts";

/** A cluster without a timeline in the archive. */
export interface UnlistedCluster extends ClusterTrace {
  /** The URL of one of its nodes, if it was promoted or recovered. */
  readonly url?: string;
  /** True for a restored cluster whose source has gone on long after the restore. It has replaced nothing. */
  readonly isTrial: boolean;
}

/** A cluster has not replaced a history that went on for this long after its takeover or restore. */
const contestMicros = 3_600_000_000;

/**
 * Returns those that a takeover of a timeline must name.
 *
 * @param request.end A version that the timeline has reached.
 * @param request.ownIds The IDs of the cluster that takes over.
 * @throws {ArchiveError}
 */
export async function findUnlisted(
  store: ObjectStore,
  { timeline, end, ownIds }: {
    readonly timeline: string;
    readonly end: number;
    readonly ownIds: readonly string[];
  },
): Promise<UnlistedCluster[]> {
  const [records, traces] = await Promise.all([
    listTimelineRecords(store, { isLenient: true }),
    restoreTraces(store),
  ]);
  const lineage = new Lineage(records);
  const replaced = records.find(({ name }) => name === timeline) ?? { name: timeline, beganAt: 0 };
  const ours = lineage.chain(replaced);
  const related = new Set(
    [...ours, ...records.filter((one) => lineage.chain(one).at(-1)?.name === ours.at(-1)?.name)]
      .map(({ name }) => name),
  );
  const takeovers = (await Promise.all([...related].map((one) => takeoversOf(store, one)))).flat();
  const isListed = (id: string, since = 0): boolean =>
    records.some((record) => record.clusterId === id && startOf(record) >= since);
  // A direct record names the timeline that the successor has really continued.
  const successors = takeovers
    // A former primary that is promoted again has earlier timelines. A recovery has a new ID.
    .filter(({ successorId, promotedAt, writerId }) =>
      !isListed(successorId, writerId === undefined ? promotedAt : 0)
    )
    .sort((left, right) => Number(!left.isIndirect) - Number(!right.isIndirect))
    .map(({ timeline, successorId: clusterId, promotedAt: at, successor: url }) => (
      { timeline, clusterId, at, url, isTrial: false }
    )).filter(({ at }) => at > end - contestMicros);
  // A promotion in this history has already named those that preceded it.
  const since = Math.max(
    0,
    end - silenceMicrosMax,
    ...ours.map(({ parent }) => parent?.promotedAt ?? 0),
  );
  const restored = traces.filter(({ clusterId }) => !isListed(clusterId))
    .map((trace) => ({ ...trace, isTrial: end - contestMicros >= trace.at }));
  const unlisted = [...restored, ...successors].filter(({ timeline, clusterId, at }) =>
    related.has(timeline) && !ownIds.includes(clusterId) && at > since
  );
  return [...new Map(unlisted.map((one) => [one.clusterId, one])).values()];
}
