/**
 * Applies the recovery window to a timeline and to the ended timelines before it. `tests/models/fencing/` has the
 * model.
 *
 *  1. Only recorded descent relates two timelines. An unrelated one is never touched, however old it is.
 *  2. A related timeline has ended once its writer has been silent for long enough: see `whyNotEnded`. It is
 *     left alone while another cluster, which has its own window, continues it: see `claims`.
 *  3. It is deleted once a later timeline covers the start of the window, and no standby needs it. Until then it is
 *     trimmed like the current one.
 *  4. Its record goes last, and after those of earlier timelines, so that an interrupted run can be repeated.
 *
 * @module
 */
import {
  deleteTimelineObjects,
  expireArchive,
  type ExpireOutcome,
  type ExpireRequest,
  listTimeline,
  liveMicros,
  newestTimeline,
  recoveryWindowEnd,
  type TimelineListing,
} from "./expire.ts";
import { deleteTimelineRecord, listTimelineRecords, type TimelineRecord } from "./timeline.ts";
import { isBaseBackup, segmentsIn } from "./segment.ts";
import { promotionsOf } from "./promotion_records.ts";
import { silenceMicrosMax, type StandbyPosition, standbyPositions } from "./standby_positions.ts";

/** A timeline whose record may be corrupt or gone. */
type Timeline = Partial<TimelineRecord> & Pick<TimelineRecord, "name" | "beganAt">;

/** A timeline, its window, and what its cluster knows of its descent. */
export interface TimelinesRequest extends ExpireRequest {
  /** As in `TimelineRecord`, whose records of earlier releases lack it. */
  readonly source?: string;
  /** Leaves the other timelines alone. */
  readonly isSingleTimeline?: boolean;
}

/** The result of {@linkcode expireTimelines}. `start` and `reason` concern the current timeline. */
export interface TimelinesOutcome extends ExpireOutcome {
  /** The timelines that were deleted, or would be. */
  readonly expiredTimelines: readonly string[];
  /** Why something older than the window stays. */
  readonly retained: readonly string[];
}

const hourMicros = 3_600_000_000;
const dayMicros = 24 * hourMicros;
/** An idle cluster archives once a minute, so the present may be that far beyond its last segment. */
const idleMicros = 60_000_000;

/** Deletes what is older than the window. @throws {ArchiveError} */
export async function expireTimelines(request: TimelinesRequest): Promise<TimelinesOutcome> {
  const { store, source } = request;
  const name = request.timeline ?? await newestTimeline(store);
  const listed: readonly Timeline[] = await listTimelineRecords(store, { isLenient: true });
  const own = { source, ...listed.find((one) => one.name === name) ?? { name, beganAt: 0 } };
  const all = new Map([...listed, own].map((one) => [one.name, one]));
  const listing = await listTimeline(store, name);
  const { nowMicros } = recoveryWindowEnd(request, { ends: listing.ends, idleMicros });
  const standbys = (await standbyPositions(store)).filter(({ publishedAt, clusterId, timeline }) =>
    nowMicros - publishedAt < silenceMicrosMax &&
    !all.values().some((one) => one.clusterId === clusterId && predecessorOf(one) === timeline)
  );
  return await new Expiry({ ...request, own, all, nowMicros, standbys }).run(listing);
}

interface ExpiryFacts extends TimelinesRequest {
  readonly own: Timeline;
  /** Newest first. */
  readonly all: ReadonlyMap<string, Timeline>;
  readonly nowMicros: number;
  readonly standbys: readonly StandbyPosition[];
}

interface Inspection {
  readonly listing: TimelineListing;
  /** The version at which a promotion branched the next timeline off. */
  readonly branch: number | undefined;
  readonly end: number;
  /** Why it may not have ended. */
  readonly doubt: string | undefined;
}

class Expiry {
  readonly #facts: ExpiryFacts;
  readonly #windowStart: number;
  /** The current timeline and its ancestors, newest first. */
  readonly #line: readonly Timeline[];
  readonly #retained: string[] = [];
  readonly #expired: string[] = [];
  #deletedCount = 0;
  #deletedBytes = 0;
  /** Full backups that earlier timelines must still contribute. */
  #fullCountMin: number;
  /** True once a later timeline can restore the start of the window. */
  #isCovered = false;

  constructor(facts: ExpiryFacts) {
    this.#facts = facts;
    this.#windowStart = facts.nowMicros - facts.keepMs * 1_000;
    this.#line = this.#ancestry(facts.own, predecessorOf);
    this.#fullCountMin = facts.keepFullCount;
  }

  async run(listing: TimelineListing): Promise<TimelinesOutcome> {
    const { own, store, isDryRun, isSingleTimeline } = this.#facts;
    const keepFrom = this.#neededFrom(own, Infinity);
    const current = { ...this.#facts, timeline: own.name, nowMicros: undefined, keepFrom };
    const { start, reason } = this.#count(await expireArchive(current));
    const earlier = isSingleTimeline === true ? [] : this.#earlierRelatives();
    if (earlier.length > 0) await this.#noteCoverage(own, listing);
    const claims = await this.#claims(earlier);
    let emptied: string[] = [];
    for (const timeline of earlier) {
      const isEmpty = await this.#expire(timeline, claims.get(timeline.name));
      emptied = isEmpty ? [timeline.name, ...emptied] : [];
    }
    for (const name of isDryRun === true ? [] : emptied) await deleteTimelineRecord(store, name);
    return {
      deletedCount: this.#deletedCount,
      deletedBytes: this.#deletedBytes,
      start,
      reason: this.#deletedCount > 0 ? undefined : reason,
      expiredTimelines: this.#expired,
      retained: this.#retained,
    };
  }

  /** Returns the timelines on which other clusters may rely, each with the current timeline of such a cluster. */
  async #claims(earlier: readonly Timeline[]): Promise<ReadonlyMap<string, string>> {
    const { own, all, nowMicros } = this.#facts;
    const claims = new Map<string, string>();
    const ownHistory = namesOf(this.#ancestry(own, continuedBy));
    for (const other of all.values()) {
      const history = namesOf(this.#ancestry(other, continuedBy));
      // A restored copy has no claim on the history of its original.
      const claimed = namesOf(this.#ancestry(other, predecessorOf)).slice(1)
        .filter((name) => history.includes(name) || !ownHistory.includes(name));
      if (other === own || !earlier.some(({ name }) => claimed.includes(name))) continue;
      const { end, doubt } = await this.#inspect(other);
      const hasEnded = earlier.includes(other) && doubt === undefined;
      if (hasEnded || nowMicros - end >= silenceMicrosMax) continue;
      for (const name of claimed) claims.set(name, claims.get(name) ?? other.name);
    }
    // The abandoned branches of those timelines lie within the other cluster's window too.
    for (const branch of earlier.filter((one) => !this.#line.includes(one)).toReversed()) {
      const claimant = claims.get(predecessorOf(branch) ?? "");
      if (claimant !== undefined) claims.set(branch.name, claimant);
    }
    return claims;
  }

  async #inspect(timeline: Timeline): Promise<Inspection> {
    const { name, beganAt, parent } = timeline;
    const listing = await listTimeline(this.#facts.store, name);
    const next = this.#line.find((one) => predecessorOf(one) === name) ??
      this.#line.findLast((one) => one.beganAt > beganAt) ??
      this.#facts.own;
    const branch = next.parent?.timeline === name ? next.parent.version : undefined;
    const end = Math.max(listing.end, branch ?? 0, beganAt, parent?.promotedAt ?? 0);
    return { listing, branch, end, doubt: await this.#whyNotEnded(timeline, { next, end }) };
  }

  /** Returns true if nothing is left of a timeline but its record and its kept backups. */
  async #expire(timeline: Timeline, claimant: string | undefined): Promise<boolean> {
    const { name } = timeline;
    const { listing, branch = Infinity, end, doubt } = await this.#inspect(timeline);
    if (listing.objects.length === 0) return claimant === undefined;
    if (doubt !== undefined || claimant !== undefined) {
      const reason = doubt ?? `it is part of the history of timeline ${claimant}`;
      this.#retained.push(`timeline ${name} may belong to a running cluster: ${reason}`);
      return false;
    }
    // A backup from beyond the branch does not have the data from which the next timeline began.
    const keepFrom = Math.min(this.#neededFrom(timeline, end), this.#isCovered ? Infinity : branch);
    const request = { ...this.#facts, timeline: name, keepFrom, keepFullCount: this.#fullCountMin };
    if (this.#isCovered && end < this.#windowStart && keepFrom === Infinity) {
      this.#count(await deleteTimelineObjects(request, listing));
      this.#expired.push(name);
      return true;
    }
    this.#count(await expireArchive(request));
    if (this.#line.includes(timeline)) await this.#noteCoverage(timeline, listing);
    return false;
  }

  async #noteCoverage({ name: timeline }: Timeline, { objects }: TimelineListing): Promise<void> {
    const trial = { ...this.#facts, timeline, keepFullCount: this.#fullCountMin, isDryRun: true };
    this.#isCovered ||= (await expireArchive(trial)).start !== undefined;
    const fulls = segmentsIn(objects.map(({ name }) => name), "verified").filter(isBaseBackup);
    this.#fullCountMin = Math.max(0, this.#fullCountMin - new Set(fulls.map(({ to }) => to)).size);
  }

  /** A writer that went on beside the next timeline may be another cluster, which is only down at the moment. */
  async #whyNotEnded(
    { name }: Timeline,
    { next, end }: { readonly next: Timeline; readonly end: number },
  ): Promise<string | undefined> {
    const { store, nowMicros } = this.#facts;
    const overlapMicros = end - (next.parent?.promotedAt ?? next.beganAt);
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

  /** Returns the lowest position of the standbys that have yet to replay a part of a timeline. */
  #neededFrom(timeline: Timeline, end: number): number {
    const { standbys, own } = this.#facts;
    const parents = this.#ancestry(timeline, ({ parent }) => parent?.timeline).flatMap((
      { parent },
    ) => parent ?? []);
    // A standby that has merely fallen behind on the current timeline starts again from a full backup.
    const needing = standbys.filter(({ timeline: name, position, isHeld }) =>
      name === timeline.name
        ? position < end && (isHeld || timeline !== own)
        : parents.some(({ timeline, cause, version }) =>
          // One that has replayed abandoned writes never follows.
          timeline === name && (position <= version || cause === "switchover" || isHeld)
        )
    );
    for (const { clusterId, position } of needing) {
      if (position >= this.#windowStart) continue;
      this.#retained.push(`the standby ${clusterId} has yet to replay timeline ${timeline.name}`);
    }
    return Math.min(...needing.map(({ position }) => position));
  }

  /** Returns the ancestors, and the branches that were abandoned before the current timeline began. Newest first. */
  #earlierRelatives(): readonly Timeline[] {
    const { all, own } = this.#facts;
    const names = new Set(this.#line.map(({ name }) => name));
    const branches = all.values().filter((other) =>
      !names.has(other.name) && other.beganAt < own.beganAt &&
      (this.#ancestry(other, predecessorOf).some(({ name }) => names.has(name)) ||
        (own.reason === "new" && other.clusterId === own.clusterId))
    );
    return [...this.#line.slice(1), ...branches].sort((left, right) =>
      right.beganAt - left.beganAt
    );
  }

  #ancestry(first: Timeline, before: (one: Timeline) => string | undefined): readonly Timeline[] {
    const line = new Map([[first.name, first]]);
    for (let name = before(first); name !== undefined && !line.has(name);) {
      const timeline = this.#facts.all.get(name) ?? { name, beganAt: 0 };
      line.set(name, timeline);
      name = before(timeline);
    }
    return [...line.values()];
  }

  #count<Outcome extends Pick<ExpireOutcome, "deletedCount" | "deletedBytes">>(
    outcome: Outcome,
  ): Outcome {
    this.#deletedCount += outcome.deletedCount;
    this.#deletedBytes += outcome.deletedBytes;
    return outcome;
  }
}

function namesOf(timelines: readonly Timeline[]): readonly string[] {
  return timelines.map(({ name }) => name);
}

/** Returns the predecessor, unless the timeline began with a restore. */
function continuedBy(timeline: Timeline): string | undefined {
  return predecessorOf({ ...timeline, source: undefined });
}

/** The timeline that a clone has left belongs to the other clone. */
function predecessorOf({ reason, origin, parent, source }: Timeline): string | undefined {
  return reason === "cloned" ? undefined : origin ?? parent?.timeline ?? source;
}
