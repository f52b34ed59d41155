/**
 * Decides which other timelines a cluster's expiry may touch. Several clusters can share an archive, and each must
 * leave the backups of the others alone. `tests/models/fencing/expiry.ts` has the model.
 *
 * A timeline may be expired only if all of these hold:
 *
 *  1. The records show that it is a predecessor of the current timeline, or an earlier branch of one.
 *  2. Its writer has stopped.
 *  3. No other running cluster continues it. That cluster has its own recovery window.
 *  4. No restore or clone lies between it and the current timeline. A copy cannot know whether its source will return.
 *
 * @module
 */
import { Lineage, predecessorOf } from "./lineage.ts";
import type { ObjectStore } from "./object_store.ts";
import { promotionsOf } from "./promotion_records.ts";
import { silenceMicrosMax } from "./standby_positions.ts";
import { type ListedTimeline, startOf } from "./timeline.ts";
import { listTimeline, liveMicros, type TimelineObjects } from "./timeline_objects.ts";

/** A timeline that is related to the current one. */
export interface RelatedTimeline extends TimelineObjects {
  readonly name: string;
  /** The last version that the current timeline may have inherited from it; 0 for an abandoned branch. */
  readonly inheritedThrough: number;
  /** The reason why a running cluster may still need it. It must then not be touched. */
  readonly whyInUse?: string;
}

/** An archive, as seen from the timeline whose cluster runs the expiry. */
export interface TimelineFamily {
  readonly store: ObjectStore;
  readonly current: ListedTimeline;
  /** All records, newest first. */
  readonly records: readonly ListedTimeline[];
  readonly nowMicros: number;
}

const hourMicros = 3_600_000_000;
const dayMicros = 24 * hourMicros;
const sourceOfCopy =
  "this cluster began as a copy of its history; to delete it, use --drop-timeline";

/** Returns the predecessors of the current timeline and their earlier branches, newest first. @throws {ArchiveError} */
export async function earlierTimelines(family: TimelineFamily): Promise<RelatedTimeline[]> {
  const { current, records } = family;
  const predecessors = predecessorsOf(current, records);
  const lineage = new Set([current, ...predecessors].map(({ name }) => name));
  // Either of two clones may have been the production cluster.
  const isCloned = (other: ListedTimeline): boolean =>
    [other, ...predecessorsOf(other, records)].some(({ name, reason }) =>
      reason === "cloned" && !lineage.has(name)
    );
  const isRelated = (other: ListedTimeline): boolean =>
    (!isCloned(other) && predecessorsOf(other, records).some(({ name }) => lineage.has(name))) ||
    // After `archive forget`, a release before 0.6.0 began a timeline that names no predecessor.
    (current.reason === "new" && other.clusterId === current.clusterId);
  const branches = records
    .filter((other) => !lineage.has(other.name) && startOf(other) < startOf(current))
    .filter(isRelated);
  const related = [...predecessors, ...branches].sort((left, right) =>
    startOf(right) - startOf(left)
  );
  const earlier: RelatedTimeline[] = [];
  for (const record of related) earlier.push(await inspect(record, family));
  const claims = await findClaims(earlier, family);
  // The abandoned branches of a claimed timeline lie within the other cluster's window too.
  for (const branch of branches.toReversed()) {
    const claim = claims.get(predecessorOf(branch) ?? "");
    if (claim !== undefined) claims.set(branch.name, claim);
  }
  return earlier.map((one, at) => {
    const isKept = one.objects.length > 0 && isBeyondCopy(related[at], family);
    return { ...one, whyInUse: isKept ? sourceOfCopy : one.whyInUse ?? claims.get(one.name) };
  });
}

/** Tells whether a related timeline belongs to the cluster from which the current one was restored or cloned. */
function isBeyondCopy(other: ListedTimeline, { current, records }: TimelineFamily): boolean {
  const lineage = new Lineage(records);
  const ours = lineage.sinceCopy(current);
  if (lineage.chain(other).some(({ name }) => ours.has(name))) return false;
  return current.reason !== "new" || other.clusterId !== current.clusterId;
}

/** Lists a timeline, and determines whether its writer has stopped. */
async function inspect(record: ListedTimeline, family: TimelineFamily): Promise<RelatedTimeline> {
  const { store, current, records } = family;
  const { name } = record;
  const lineage = [current, ...predecessorsOf(current, records)];
  const child = lineage.find((one) => predecessorOf(one) === name);
  const next = child ?? lineage.findLast((one) => startOf(one) > startOf(record)) ?? current;
  const branchVersion = next.parent?.timeline === name ? next.parent.version : undefined;
  const { objects, end: listedEnd } = await listTimeline(store, `${name}/`);
  const end = Math.max(listedEnd, branchVersion ?? 0, startOf(record));
  return {
    name,
    objects,
    end,
    inheritedThrough: child === undefined ? 0 : branchVersion ?? Infinity,
    whyInUse: await whyNotStopped({ name, end }, next, family),
  };
}

/** Returns why a timeline's writer may still run. A long overlap with the next one suggests a separate cluster. */
async function whyNotStopped(
  { name, end }: Pick<RelatedTimeline, "name" | "end">,
  next: ListedTimeline,
  { store, nowMicros }: TimelineFamily,
): Promise<string | undefined> {
  const overlapMicros = end - startOf(next);
  const silentMicros = nowMicros - end;
  if (overlapMicros > hourMicros) {
    return `it went on beside ${next.name}; to delete it, use --drop-timeline`;
  }
  if (overlapMicros > 0) {
    return silentMicros < dayMicros ? `it went on beside ${next.name} within a day` : undefined;
  }
  if (silentMicros >= liveMicros) return undefined;
  const isSwitchover = next.parent?.timeline === name
    ? next.parent.cause === "switchover"
    : (await promotionsOf(store, name)).some(({ switchoverId }) => switchoverId !== undefined);
  return isSwitchover ? undefined : "it was written in the last ten minutes";
}

/** Returns the timelines that another running cluster continues, each with an explanation. */
async function findClaims(
  earlier: readonly RelatedTimeline[],
  family: TimelineFamily,
): Promise<Map<string, string>> {
  const { current, records, nowMicros } = family;
  const claims = new Map<string, string>();
  const lineage = new Lineage(records);
  const ours = lineage.sinceCopy(current);
  for (const other of records.filter(({ name }) => name !== current.name)) {
    const theirs = lineage.sinceCopy(other);
    // A restored copy of this cluster has no claim on this cluster's timelines.
    const claimed = predecessorsOf(other, records).map(({ name }) => name)
      .filter((name) => theirs.has(name) || !ours.has(name));
    if (!earlier.some(({ name }) => claimed.includes(name))) continue;
    const related = earlier.find(({ name }) => name === other.name);
    const hasStopped = related !== undefined && related.whyInUse === undefined;
    const { end } = related ?? await inspect(other, family);
    if (hasStopped || nowMicros - end >= silenceMicrosMax) continue;
    for (const name of claimed.filter((name) => !claims.has(name))) {
      claims.set(name, `it is part of the history of timeline ${other.name}`);
    }
  }
  return claims;
}

/** Returns the predecessor of a timeline, the predecessor of that one, and so on. */
function predecessorsOf(
  last: ListedTimeline,
  records: readonly ListedTimeline[],
): ListedTimeline[] {
  return new Lineage(records).chain(last).slice(1);
}
