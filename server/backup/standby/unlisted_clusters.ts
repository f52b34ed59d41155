/**
 * Finds the clusters of a lineage that have no timeline in the archive, so that a takeover can name them. A restore
 * leaves a trace of its cluster, and a promotion or a forced recovery its records.
 *
 * Such a cluster is fenced if it reads this archive (`fencing/unlisted.ts`), but it may use another one, or none. It
 * counts until a forced takeover has named it, an operator has dismissed it, or its source has expired. All functions
 * throw `ArchiveError`.
 *
 * @module
 */
import {
  type ClusterTrace,
  deleteRestoreTraces,
  Lineage,
  type ListedTimeline,
  listTimelineRecords,
  namedKeys,
  type ObjectStore,
  type PromotionRecord,
  putNamedMarker,
  readingCopies,
  restoreTraces,
  startOf,
  takeoversOf,
} from "../../../storage/mod.ts";
import { timeOf } from "../archive_event.ts";

/** A cluster without a timeline in the archive. For an unreadable record, `clusterId` is that record's name. */
export interface UnlistedCluster extends ClusterTrace {
  /** The URL of one of its nodes, if it was promoted or recovered. */
  readonly url?: string;
  /** The key of its marker. A cluster that is promoted a second time gets another. */
  readonly key: string;
}

/** Returns those that a takeover of a timeline must name. @param request.ownIds The IDs of the cluster that asks. */
export async function findUnlisted(
  archive: ObjectStore,
  { timeline, ownIds }: { readonly timeline: string; readonly ownIds: readonly string[] },
): Promise<UnlistedCluster[]> {
  const store = readingCopies(archive);
  const [records, traces] = await Promise.all([
    listTimelineRecords(store, { isLenient: true }),
    restoreTraces(store),
  ]);
  const lineage = new Lineage(records);
  const replaced = records.find(({ name }) => name === timeline) ?? { name: timeline, beganAt: 0 };
  const ours = lineage.chain(replaced);
  const related = new Set(
    [replaced, ...records.filter((one) => lineage.chain(one).at(-1)?.name === ours.at(-1)?.name)]
      .map(({ name }) => name),
  );
  const lists = await Promise.all([...related].map((one) => takeoversOf(store, one)));
  const isListed = (id: string, since = 0): boolean =>
    records.some((record) => record.clusterId === id && startOf(record) >= since);
  const returned = lists.flatMap((list) => returnedFrom(list, ours)).map(keyOf);
  // A direct record names the timeline that the successor has really continued, so it comes last.
  const successors = lists.flatMap((list) => list.map(withName))
    // A former primary that is promoted again has earlier timelines. A recovery has a new ID.
    .filter(({ successorId, promotedAt, writerId }) =>
      !isListed(successorId, writerId === undefined ? promotedAt : 0)
    )
    .sort((left, right) => Number(!left.isIndirect) - Number(!right.isIndirect))
    .map(successorOf).filter(({ key }) => !returned.includes(key));
  const restored = traces.filter((trace) => related.has(trace.timeline))
    .filter(({ clusterId }) => !isListed(clusterId))
    .map((trace) => ({ ...trace, key: trace.clusterId }));
  const unlisted = [...restored, ...successors]
    .filter(({ clusterId }) => !ownIds.includes(clusterId));
  if (unlisted.length === 0) return [];
  const named = await namedKeys(store);
  return [...new Map(unlisted.map((one) => [one.key, one])).values()]
    .filter(({ key }) => !named.has(key));
}

/** Returns a sentence for the operator. @param place The option with which a command reaches the archive. */
export function describeUnlisted(
  { timeline, clusterId, at, url }: UnlistedCluster,
  place: string,
): string {
  const origin = url === undefined ? ", which was restored" : ` at ${url}, which took over`;
  const fact = at === 0
    ? `the successor in the unreadable record promoted/${clusterId}.json may not be fenced`
    : `the cluster ${clusterId}${origin} from timeline ${timeline} at ${timeOf(at)}, may not be ` +
      "fenced, because it has not written to this archive";
  const command = `ankylo fencing dismiss --cluster ${clusterId} ${place}`.trimEnd();
  return `${fact} (if it is gone or independent, run \`${command}\`)`;
}

/** Records that a forced takeover has named some clusters. */
export async function markNamed(
  store: ObjectStore,
  clusters: readonly UnlistedCluster[],
): Promise<void> {
  await Promise.all(clusters.map(({ key }) => putNamedMarker(store, key)));
}

/** Makes takeovers ignore a cluster. Returns false if the archive has neither a trace nor a record of it. */
export async function dismissUnlisted(archive: ObjectStore, clusterId: string): Promise<boolean> {
  const store = readingCopies(archive);
  const isOwn = (one: ClusterTrace): boolean => one.clusterId === clusterId;
  const isRestored = (await restoreTraces(store)).some(isOwn);
  if (isRestored) await deleteRestoreTraces(store, isOwn);
  // The records stay, because they fence other clusters.
  const records = await listTimelineRecords(store, { isLenient: true });
  const lineage = new Lineage(records);
  const timelines = new Set(records.flatMap((one) => lineage.chain(one)).map(({ name }) => name));
  const lists = await Promise.all([...timelines].map((one) => takeoversOf(store, one)));
  const successors = lists.flatMap((list) => list.map(withName)).map(successorOf).filter(isOwn);
  await markNamed(store, successors);
  return isRestored || successors.length > 0;
}

/** Returns the only promotion of a timeline, if a takeover in that successor's archive has brought the history back. */
function returnedFrom(
  records: readonly PromotionRecord[],
  history: readonly ListedTimeline[],
): PromotionRecord[] {
  const direct = records.filter(({ isIndirect }) => !isIndirect);
  const hasReturned = direct.length === 1 &&
    history.some(({ source, parent }) =>
      source === direct[0].timeline && parent !== undefined && parent.timeline !== source
    );
  return hasReturned ? direct : [];
}

/** Lets the name of an unreadable record stand for its successor. */
function withName(record: PromotionRecord, index: number): PromotionRecord {
  return { ...record, successorId: record.successorId || `${record.timeline}-${index + 1}` };
}

function successorOf(record: PromotionRecord): UnlistedCluster {
  const { timeline, successorId: clusterId, promotedAt: at, successor: url } = record;
  return { timeline, clusterId, at, url, key: keyOf(record) };
}

function keyOf({ successorId, promotedAt, writerId }: PromotionRecord): string {
  // The records of a recovery may differ in their time.
  return promotedAt === 0 || writerId !== undefined ? successorId : `${successorId}-${promotedAt}`;
}
