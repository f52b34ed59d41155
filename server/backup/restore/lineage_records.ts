/**
 * Finds the takeovers that concern a restored or promoted cluster while an archive has no record of its timeline. No takeover can
 * address such a cluster, so it reads the promotion records of its whole lineage.
 * `tests/models/fencing/succession.ts` has the model.
 *
 * A takeover that precedes a restore does not concern its cluster, so the restore counts the records that exist. In
 * an archive that the restore has not read, the cluster counts them at its first check.
 *
 * @module
 */
import {
  getPromotion,
  getTimelineRecord,
  Lineage,
  type ListedTimeline,
  type ObjectStore,
  type PromotionRecord,
  startOf,
  takeoversOf,
  timelineNames,
} from "../../../storage/mod.ts";
import {
  clusterIdsOf,
  type MetaState,
  sourceTimeline,
  timelinesOf,
} from "../../../sharding/backup/mod.ts";
import { storedHandover } from "../policy/inheritance.ts";

/** A timeline of the lineage of a restored cluster. */
export interface RelatedTimeline extends ListedTimeline {
  readonly isSource: boolean;
  /** True if it descends from a copy that the cluster does not descend from. */
  readonly isBeyondCopy: boolean;
}

/** Each costs a request per check, and an entry in the cluster's `decidedCounts`. */
const timelineCountMax = 32;

/**
 * Returns the lineage of a cluster, its source first; nothing if the archive lacks it, or has a timeline of its own.
 *
 * @throws {ArchiveError}
 */
export async function lineageOf(
  store: ObjectStore,
  state: MetaState,
): Promise<readonly RelatedTimeline[]> {
  // The source has another timeline in each of its archives.
  const handedOver = storedHandover(state)?.archives.map(({ timeline }) => timeline) ?? [];
  const sources = [sourceTimeline(state) ?? [], handedOver].flat();
  const records = await readRecords(store, sources);
  const ownIds = clusterIdsOf(state);
  // A former primary that is promoted again has earlier timelines.
  const promotedAt = state.standby?.parent?.promotedAt ?? 0;
  const isOwn = (record: ListedTimeline): boolean =>
    ownIds.includes(record.clusterId ?? "") && startOf(record) >= promotedAt;
  if (records.some(isOwn)) return [];
  const source = sources.find((one) => records.some(({ name }) => name === one)) ?? sources[0];
  const related = relatedTo(source, records);
  // The count of an archive that lacks the lineage must not stand for that of another archive.
  const isKnown = related.some(({ name }) => records.some((record) => record.name === name)) ||
    await getPromotion(store, { timeline: source, number: 1 }) !== undefined;
  return isKnown ? related : [];
}

/**
 * Returns the number of promotion records of each timeline in a lineage that has any. The source comes last, and is
 * included even without records, which shows that they were counted.
 *
 * @throws {ArchiveError}
 */
export async function countRecords(
  store: ObjectStore,
  source: string,
): Promise<Record<string, number>> {
  const related = relatedTo(source, await readRecords(store, [source])).reverse();
  const counts = await Promise.all(
    related.map(async ({ name }) => [name, (await takeoversOf(store, name)).length] as const),
  );
  return Object.fromEntries(counts.filter(([name, count]) => count > 0 || name === source));
}

/**
 * Tells whether a restored cluster has already counted another record of a takeover. A successor repeats its records,
 * and if its clock is ahead, it then addresses copies that are later than its takeover.
 *
 * @param known.counts By timeline, the number of records that need no decision.
 * @throws {ArchiveError}
 */
export async function isCounted(
  store: ObjectStore,
  { successorId, promotedAt, writerId }: PromotionRecord,
  { state, counts }: { readonly state: MetaState; readonly counts: ReadonlyMap<string, number> },
): Promise<boolean> {
  if (
    promotedAt === 0 || state.standby?.parent !== undefined || sourceTimeline(state) === undefined
  ) {
    return false;
  }
  // A recovered cluster passes over the records for its former IDs, although their takeover may concern it.
  const [own, ownIds] = [state.archives.flatMap(timelinesOf), clusterIdsOf(state)];
  const records = await Promise.all(
    [...counts].filter(([timeline]) => !own.includes(timeline)).flatMap(([timeline, length]) =>
      Array.from({ length }, (_, index) => getPromotion(store, { timeline, number: index + 1 }))
    ),
  );
  // A recovery has an ID of its own, and its records may differ in their time.
  return records.some((one) =>
    one?.successorId === successorId && !ownIds.some((id) => id === one.writerId) &&
    (one.promotedAt === promotedAt || (writerId !== undefined && one.writerId !== undefined))
  );
}

/** Returns what the record of a related timeline means for a cluster whose own writes begin after a version. */
export function adoptRecord(
  record: PromotionRecord,
  { isSource, isBeyondCopy, since }: RelatedTimeline & { readonly since: number },
): PromotionRecord {
  const { writerId: _writerId, survivorId: _survivorId, ends: _ends, ...unaddressed } = record;
  return {
    ...unaddressed,
    version: isSource ? Math.min(record.version, since) : 0,
    ...isBeyondCopy && { isFromCopy: true },
  };
}

/** Reads all timeline records, newest first. A listing may omit a new one, so `expected` are read by name. */
async function readRecords(
  store: ObjectStore,
  expected: readonly string[],
): Promise<ListedTimeline[]> {
  const names = [...new Set([...expected, ...await timelineNames(store)])].sort().reverse();
  const records = await Promise.all(names.map((name) => getTimelineRecord(store, name)));
  return records.filter((record) => record !== undefined);
}

/** Returns a timeline, and then the newest ones that have a predecessor in common with it. */
function relatedTo(source: string, records: readonly ListedTimeline[]): RelatedTimeline[] {
  const lineage = new Lineage(records);
  const first = records.find(({ name }) => name === source) ?? { name: source, beganAt: 0 };
  const ours = lineage.chain(first);
  const isOurs = ({ name }: ListedTimeline): boolean => ours.some((one) => one.name === name);
  // Promotion records outlive their timeline, so a predecessor counts even without a record of its own.
  return [...new Set([first, ...records, ...ours])]
    .map((record) => lineage.chain(record))
    .filter((theirs) => theirs.some(isOurs))
    .slice(0, timelineCountMax)
    .map((theirs) => ({
      ...theirs[0],
      isSource: theirs[0].name === source,
      isBeyondCopy: theirs.some((one) => lineage.isCopy(one) && !isOurs(one)),
    }));
}
