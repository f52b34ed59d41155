/**
 * Decides which clusters a _takeover_ fences, and writes their records. A takeover is a promotion, a switchover or a
 * forced recovery. `tests/models/fencing/succession.ts` has the model.
 *
 * The _relatives_ of a takeover are the timelines that have a predecessor in common with the one that it replaces. Each
 * gets a promotion record, unless it has _run beside_ the replaced timeline's history: it has archived since the two
 * parted. One of the two is then a trial, or they are a split brain, and the archive does not tell which should serve.
 *
 * A takeover reaches other clusters when it is first recorded, which may be late. Its records say where their timelines
 * ended then, so a cluster whose clock is ahead counts neither as a later one nor as having gone on.
 *
 * @module
 */
import {
  creationSecondOf,
  Lineage,
  type ListedTimeline,
  listTimelineRecords,
  type ObjectStore,
  type PromotionRecord,
  putPromotion,
  readingCopies,
  startOf,
  takeoversOf,
} from "../../../storage/mod.ts";
import { isTimelineOf, recordsAround } from "./takeover_order.ts";
import { writtenEnd } from "./timeline_end.ts";

/** A cluster's claim to replace the writer of a timeline. */
export interface Takeover {
  readonly kind: "promotion" | "recovery";
  /** The timeline that it replaces. */
  readonly timeline: string;
  /** The successor has that timeline's writes up to this version; 0 if that is unknown. */
  readonly version: number;
  /** Its time, as a version of the successor. */
  readonly at: number;
  /** The current time. A record may be written long after the takeover. */
  readonly now: number;
  /** Set for one that has yet to happen. All that the archive has precedes it, whatever the clocks say. */
  readonly isPlanned?: boolean;
  readonly successorId: string;
  /** The IDs that the successor had before forced recoveries that followed the takeover. */
  readonly formerIds?: readonly string[];
  /** See {@linkcode endsAtRecord}. */
  readonly ends?: PromotionRecord["ends"];
}

/** A timeline whose cluster must not accept writes after a takeover. */
export interface Relative {
  readonly record: ListedTimeline;
  /** The last version that it has archived; 0 if that is too early to matter, such as a day before the takeover. */
  readonly end: number;
  /** True if it has run beside the takeover's history, and is therefore not fenced. */
  readonly isSpared: boolean;
  /** True if its cluster reads the records of the replaced timeline. */
  readonly continuesReplaced: boolean;
  /** True if the replaced timeline descends from it. */
  readonly isPredecessor: boolean;
  /** True if the takeover descends from a copy that this timeline does not descend from. */
  readonly isBeyondCopy: boolean;
  /** The successor has its writes up to this version; 0 if that is unknown. */
  readonly sharedThrough: number;
}

/** A cluster's last uploads to its previous timeline may end this long after the start of the next. */
export const overlapMicrosMax = 30_000_000;
/** A relative that has been silent for this long has lost to the history that went on. */
const outlivedMicros = 86_400_000_000;
/** A paused primary archives empty segments until its demotion, and its clock may be ahead of the successor's. */
const switchoverOverlapMicros = 120_000_000;
/** A running cluster has archived within this time. */
const recentMicros = 120_000_000;
/** A cluster reads the records of its own timeline, and of the eight that it has last continued. */
const watchedCountMax = 9;

/** Returns the relatives of a takeover, including the replaced timeline. @throws {ArchiveError} */
export async function findRelatives(archive: ObjectStore, takeover: Takeover): Promise<Relative[]> {
  const store = readingCopies(archive);
  const records = await listTimelineRecords(store, { isLenient: true });
  const lineage = new Lineage(records);
  // Its record may have expired, or a lifecycle rule may have deleted it.
  const replaced = records.find(({ name }) => name === takeover.timeline) ??
    { name: takeover.timeline, beganAt: 0 };
  const ours = lineage.chain(replaced);
  const related = [...new Set([replaced, ...records])].filter((record) =>
    (record === replaced || record.clusterId !== takeover.successorId) &&
    lineage.chain(record).at(-1)?.name === ours.at(-1)?.name
  );
  const later = takeover.isPlanned ? [] : await begunLater(store, takeover, related);
  const isEarlier = (record: ListedTimeline): boolean =>
    (startOf(record) < takeover.at || takeover.ends?.[record.name] !== undefined) &&
    !lineage.chain(record).some((one) => later.includes(one));
  const candidates = related.filter((record) =>
    takeover.isPlanned || isEarlier(record) || ours.includes(record)
  );
  const relatives = await Promise.all(
    candidates.map((record) => inspect(record, { store, takeover, lineage, ours, records })),
  );
  // A cluster that has begun a timeline since the takeover has run beside it too.
  const beside = relatives.filter(({ isSpared }) => isSpared).map(({ record }) => record)
    .concat(without(related, candidates));
  // A record for an earlier timeline of a spared cluster would fence it too.
  const spared = new Set(
    beside.flatMap((record) => lineage.chain(record, ["continuation"])).map(({ name }) => name),
  );
  return relatives
    .filter(({ record, end }) =>
      record === replaced || !switchoversFrom(record, records).some((at) => end <= at)
    )
    .map((relative) => ({ ...relative, isSpared: spared.has(relative.record.name) }));
}

/**
 * Returns the ends of the related timelines that had gone beyond the time of a takeover when it was first recorded.
 * Undefined if release 0.6.0 has recorded it, or its record may be unreadable.
 *
 * @throws {ArchiveError}
 */
export async function endsAtRecord(
  archive: ObjectStore,
  takeover: Takeover,
): Promise<PromotionRecord["ends"]> {
  const store = readingCopies(archive);
  const { kind, timeline, at, now, successorId, formerIds = [] } = takeover;
  const takeovers = await takeoversOf(store, timeline);
  const recorded = takeovers.find(isRecordOf(takeover));
  if (recorded !== undefined) return recorded.ends;
  // Taking an old takeover for an unrecorded one would fence the clusters that were made since.
  if (now - at > recentMicros && takeovers.some((one) => one.successorId === "")) return undefined;
  const records = await listTimelineRecords(store, { isLenient: true });
  const lineage = new Lineage(records);
  const replaced = records.find(({ name }) => name === timeline) ?? { name: timeline, beganAt: 0 };
  const own = records.filter((one) =>
    [successorId, ...formerIds].includes(one.clusterId ?? "") &&
    (kind === "recovery" || startOf(one) >= at)
  );
  // The clusters that descend from the successor, or have addressed it, are later ones.
  const addressing = (await Promise.all(own.map(({ name }) => takeoversOf(store, name)))).flat();
  const isLater = (one: ListedTimeline): boolean =>
    own.includes(one) || addressing.some((record) => isTimelineOf(record, one));
  const root = lineage.chain(replaced).at(-1)?.name;
  const others = [...new Set([replaced, ...records])].filter((record) =>
    lineage.chain(record).at(-1)?.name === root && !lineage.chain(record).some(isLater)
  );
  const ends = await Promise.all(others.map(async (record) => {
    const end = await writtenEnd(store, { past: record.name, position: at });
    return end > at || startOf(record) >= at ? [[record.name, end] as const] : [];
  }));
  return Object.fromEntries(ends.flat());
}

/**
 * Writes the records of all relatives that are neither spared nor covered by the record of a promotion itself.
 *
 * @param request.announcement What the records say of the successor.
 * @throws {ArchiveError}
 */
export async function fenceRelatives(
  store: ObjectStore,
  { takeover, announcement, survivor }: {
    readonly takeover: Takeover;
    readonly announcement: Pick<PromotionRecord, "successor" | "recordedAt" | "switchoverId">;
    /** The node of a recovery, and the cluster in which it had that ID. */
    readonly survivor?: { readonly clusterId?: string; readonly nodeId?: number };
  },
): Promise<void> {
  const { kind, at: promotedAt, successorId, formerIds, ends } = takeover;
  const addressed = (await findRelatives(store, takeover))
    .filter(({ isSpared, continuesReplaced }) =>
      !isSpared && (kind === "recovery" || !continuesReplaced)
    );
  await Promise.all(
    addressed.map(({ record: { name, clusterId }, sharedThrough, isBeyondCopy }) =>
      putPromotion(store, {
        ...{ timeline: name, version: sharedThrough, promotedAt, successorId, ...announcement },
        isIndirect: true,
        ends,
        ...kind === "recovery" && { writerId: clusterId ?? "" },
        ...survivor && survivor.clusterId === clusterId && { survivorId: survivor.nodeId },
        ...isBeyondCopy && { isFromCopy: true },
      }, formerIds)
    ),
  );
}

/** The log of an idle cluster may begin at its last write, long before the timeline was created. */
export function firstUseOf(record: ListedTimeline): number {
  return Math.max(startOf(record), creationSecondOf(record.name) || 0);
}

/** Returns the timelines of the takeovers whose records follow this one's, even if their clocks are behind. */
async function begunLater(
  store: ObjectStore,
  takeover: Takeover,
  related: readonly ListedTimeline[],
): Promise<ListedTimeline[]> {
  const { after } = await recordsAround(store, {
    timelines: related.map(({ name }) => name),
    isOwn: isRecordOf(takeover),
  });
  return related.filter((timeline) => after.some((record) => isTimelineOf(record, timeline)));
}

function isRecordOf(
  { kind, at, successorId, formerIds = [] }: Takeover,
): (record: PromotionRecord) => boolean {
  return (record) =>
    [successorId, ...formerIds].includes(record.successorId) &&
    (kind === "recovery" || record.promotedAt === at);
}

async function inspect(
  record: ListedTimeline,
  { store, takeover: { at, now, isPlanned, version, timeline, ends }, lineage, ours, records }: {
    readonly store: ObjectStore;
    readonly takeover: Takeover;
    readonly lineage: Lineage;
    /** The replaced timeline and its predecessors. */
    readonly ours: readonly ListedTimeline[];
    readonly records: readonly ListedTimeline[];
  },
): Promise<Relative> {
  const theirs = lineage.chain(record);
  // The timelines of either side since their histories parted, newest first.
  const [ourSide, theirSide] = [without(ours, theirs), without(theirs, ours)];
  const isBeyondCopy = ourSide.some((one) => lineage.isCopy(one));
  const branch = ourSide.at(-1);
  // A later restore of an old state is a copy of this history, whichever timeline it names.
  const isLaterCopy = branch !== undefined && !isBeyondCopy &&
    theirSide.some((one) => lineage.isCopy(one) && firstUseOf(one) > startOf(branch));
  const partedAt = Math.min(
    isPlanned ? Infinity : ends?.[record.name] ?? at,
    branch === undefined || isLaterCopy ? Infinity : lastOverlapWith(branch, lineage),
  );
  // A plan names a cluster of an unknown release if it has archived at all.
  const mayBeOld = isPlanned && !record.answersPromotions && record.name !== timeline;
  const decisive = mayBeOld ? 0 : Math.min(partedAt, ...switchoversFrom(record, records));
  const end = await endAfter(store, record, {
    now,
    earliest: Math.max(decisive, at - outlivedMicros),
  });
  const watched = lineage.chain(record, ["continuation"]).slice(0, watchedCountMax);
  return {
    record,
    end,
    isSpared: end > partedAt,
    continuesReplaced: watched.some(({ name }) => name === timeline),
    isPredecessor: theirSide.length === 0 && branch !== undefined,
    isBeyondCopy,
    sharedThrough: Math.min(
      version,
      // A restore or a recovery does not record how much of its predecessor it has.
      ...ourSide.map(({ origin, parent }) => origin === undefined ? parent?.version ?? 0 : 0),
      ...theirSide.map(({ parent, beganAt }) => parent?.version ?? beganAt),
    ),
  };
}

/**
 * Returns the end of a timeline if it is recent or after `earliest`, and otherwise 0. A day of a busy cluster's log has
 * 86,400 objects, too many to list during a failover, so the last minutes are listed first.
 */
async function endAfter(
  store: ObjectStore,
  { name: past }: ListedTimeline,
  { now, earliest }: { readonly now: number; readonly earliest: number },
): Promise<number> {
  const recent = now - recentMicros;
  for (const position of earliest < recent ? [recent, earliest] : [recent]) {
    const end = await writtenEnd(store, { past, position });
    if (end > position) return end;
  }
  return 0;
}

/** Returns the latest version at which a timeline's predecessor may end, although its cluster has not gone on. */
function lastOverlapWith(next: ListedTimeline, lineage: Lineage): number {
  if (next.origin === undefined && next.parent?.cause === "switchover") {
    return startOf(next) + switchoverOverlapMicros;
  }
  const isSameCluster = !lineage.isCopy(next) && !lineage.isTakeover(next);
  return firstUseOf(next) + (isSameCluster ? overlapMicrosMax : 0);
}

/** Returns the times of the switchovers from a timeline. One that has ended it has made its cluster read-only. */
function switchoversFrom({ name }: ListedTimeline, records: readonly ListedTimeline[]): number[] {
  return records.flatMap(({ parent }) =>
    parent?.timeline === name && parent.cause === "switchover" ? parent.promotedAt : []
  );
}

function without(
  chain: readonly ListedTimeline[],
  other: readonly ListedTimeline[],
): ListedTimeline[] {
  return chain.filter((one) => !other.some(({ name }) => name === one.name));
}
