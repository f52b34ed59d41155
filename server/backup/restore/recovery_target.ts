/**
 * Decides which timeline and version a recovery target means. Restores, new standbys and `backup keep` all use it.
 *
 * A version means the timeline that was the primary's at that time, and `latest` the end of the last successor. If
 * two clusters were archiving at once, only the operator knows which is meant, so the target is refused.
 *
 * @module
 */
import {
  ArchiveError,
  covers,
  creationSecondOf,
  findRoute,
  type HistoryPart,
  idleMicrosMax,
  isBaseBackup,
  listArchive,
  listTimelineRecords,
  type ManifestCache,
  type ObjectStore,
  oldestVersionOf,
  outlivesPromotion,
  readInventory,
  type Segment,
  segmentName,
  segmentsOfHistory,
  type Span,
  successorsOf,
  type TimelineInventory,
  timelineOf,
  versionName,
} from "../../../storage/mod.ts";

/** The archive in which a target is looked for. */
export interface TargetScope {
  readonly store: ObjectStore;
  /** The timeline that the operator has named, as in `ARCHIVE/TIMELINE`. Only its history counts. */
  readonly past?: string;
  /** The timeline of the running cluster that asks. Its history takes precedence. */
  readonly own?: string;
}

/** A restorable version, and the timeline or long-term backup through whose history it is read. */
export interface RecoveryTarget {
  readonly timeline: TimelineInventory;
  readonly version: number;
  /** For `latest`: descriptions of later writes that it lacks. */
  readonly missing: readonly string[];
  /** Likewise, those of a second primary: a promoted standby that archives elsewhere, or one after a forced abort. */
  readonly concurrent?: readonly string[];
}

/** One primary's period within a history. */
export interface Period extends HistoryPart {
  /** The restorable versions from its own branch version up to `through`. */
  readonly restorableSpans: readonly Span[];
  /** The timeline whose history this is. */
  readonly timeline: TimelineInventory;
}

/** A target that the operator must settle by naming one of some timelines. */
export class TimelineChoiceError extends ArchiveError {
  readonly reason: string;
  readonly choices: readonly TimelineInventory[];

  constructor(reason: string, choices: readonly TimelineInventory[]) {
    const names = choices.map(({ folder }) => timelineOf(folder)).join(" or ");
    super(
      "not_covered",
      `${reason}; append the timeline ${names} to the path of the archive's URL`,
    );
    this.reason = reason;
    this.choices = choices;
  }
}

/** The recovery targets that an archive offers. All methods throw {@linkcode ArchiveError}. */
export class RecoveryTargets {
  /** The long-term backups and then the timelines, each oldest first. */
  readonly timelines: readonly TimelineInventory[];
  /** The periods of all their histories. An ancestor that several share appears once. */
  readonly periods: readonly Period[];
  readonly #scope: TargetScope;
  readonly #manifests: ManifestCache;

  private constructor(
    scope: TargetScope,
    timelines: readonly TimelineInventory[],
    manifests: ManifestCache,
  ) {
    this.#scope = scope;
    this.#manifests = manifests;
    this.timelines = timelines;
    const listed = new Set(timelines.map(({ folder }) => folder));
    // A listed ancestor has its own period. Its descendant's copy is kept only if it adds a pending log.
    this.periods = timelines.flatMap(periodsOf).filter(({ folder, timeline, pendingLog }) =>
      folder === timeline.folder || !listed.has(folder) || pendingLog !== undefined
    );
  }

  /**
   * Resolves a target by the archive's listing, and reads only the manifests on its route. Only if that fails, or leaves
   * a doubt, `pick` is called again with what all manifests tell.
   */
  static async find<Target extends Pick<RecoveryTarget, "timeline" | "version">>(
    scope: TargetScope,
    pick: (targets: RecoveryTargets) => Promise<Target>,
  ): Promise<Target> {
    const { store, past } = scope;
    const prefix = past && `${past}/`;
    const listing = await listArchive(store, prefix);
    const manifests: ManifestCache = new Map();
    const examine = (examined: readonly Segment[]): Promise<readonly TimelineInventory[]> =>
      readInventory(store, { prefix, listing, manifests, examined });
    try {
      const timelines = await examine(past === undefined ? firstBackups(listing.segments) : []);
      const targets = new RecoveryTargets(scope, timelines, manifests);
      const target = await pick(targets);
      const segments = segmentsOfHistory(target.timeline.history, listing.segments);
      const { steps } = findRoute(segments, { from: 0, to: target.version });
      await examine(steps);
      const isIntact = steps.filter(({ job }) => job !== undefined).map(segmentName).every((
        folder,
      ) => manifests.get(folder)?.tables.every(({ name }) => listing.names.has(folder + name)));
      if (isIntact && targets.unrelatedTo(target.timeline).length === 0) return target;
    } catch (error) {
      if (error instanceof ArchiveError && error.code === "store_unavailable") throw error;
    }
    return await pick(await RecoveryTargets.read(scope));
  }

  /** Reads all manifests. */
  static async read(scope: TargetScope): Promise<RecoveryTargets> {
    const { store, past } = scope;
    const manifests: ManifestCache = new Map();
    const timelines = await readInventory(store, { prefix: past && `${past}/`, manifests });
    // With a wrong key, every backup looks corrupt. Reading the records gives the better error.
    if (!timelines.some(isRestorable)) await listTimelineRecords(store);
    return new RecoveryTargets(scope, timelines, manifests);
  }

  /** Resolves a version, or `latest` for undefined. */
  async resolve(version: number | undefined): Promise<RecoveryTarget> {
    if (version === undefined) return await this.latest();
    const period = this.choose(this.periods.map((period) => ({ ...period, version })));
    if (period !== undefined) return { timeline: period.timeline, version, missing: [] };
    const message = `The archive does not cover that time: ${
      describeNearest(this.periods, version)
    }`;
    throw new ArchiveError("not_covered", message);
  }

  /**
   * Chooses the period that a target means, or returns undefined if none can restore it. Each candidate has its own
   * version, because a time of day depends on the clocks of each cluster.
   */
  choose<Candidate extends Period & { readonly version: number }>(
    candidates: readonly Candidate[],
  ): Candidate | undefined {
    const covering = candidates.filter((one) => covers(one.restorableSpans, one.version));
    // Until a failover, the parent was the primary, and it has the writes that the failover abandoned.
    const wasStillStandby = ({ parent, version, timeline, folder }: Candidate): boolean =>
      parent !== undefined &&
      version <= (parent.cause === "failover" ? parent.promotedAt : parent.version) &&
      covering.some((other) =>
        timelineOf(other.folder) !== timelineOf(folder) && hasInHistory(timeline, other.folder)
      );
    const promoted = covering.filter((one) => !wasStillStandby(one));
    const primaries = promoted.length > 0 ? promoted : covering;
    const remaining = primaries
      .filter((one) => !primaries.some((other) => supersedes(other.timeline, one.timeline)));
    const own = this.#own;
    const preferred = remaining.findLast(({ folder }) => own && hasInHistory(own, folder));
    if (preferred === undefined) refuseSeveral(remaining);
    return preferred ?? remaining.at(-1);
  }

  /** Resolves `latest`. Unless a timeline is named, it fails if the writes of a promoted standby would be missing. */
  async latest(): Promise<RecoveryTarget> {
    const { past, store } = this.#scope;
    const own = this.#own;
    const timeline = own !== undefined && isRestorable(own) ? own : this.#lastPrimary();
    const version = restorableEnd(timeline);
    const unrelated = this.unrelatedTo(timeline);
    if (unrelated.length > 0) {
      const reason =
        `Ambiguous timeline: ${timeline.folder} is not known to continue the earlier ` +
        "ones, which happens when a node restarts with an empty data directory";
      throw new TimelineChoiceError(reason, [...unrelated, timeline]);
    }
    const name = timelineOf(timeline.folder);
    const end = Math.max(version, timeline.logEnd);
    const missing = timeline.backups
      .filter(({ segment, flaw, isComplete }) => isComplete && flaw && segment.to > version)
      .map(({ segment, flaw }) =>
        `the writes up to the backup of ${versionName(segment.to)}: ${flaw}`
      );
    const concurrent = timeline.aborted.map((parent) =>
      `any writes since ${versionName(parent.version)} in timeline ${parent.timeline}, ` +
      "whose switchover was aborted by force"
    );
    for (const next of timeline === own ? [] : await successorsOf(store, { timeline: name, end })) {
      // An ancestor whose record is unreadable may appear to be later.
      if (next.timeline !== undefined && hasInHistory(timeline, next.timeline)) continue;
      const { parent, beganAt, isConcurrent } = next;
      const isChild = parent?.timeline === name;
      const writes = `the writes since ${versionName(parent?.promotedAt ?? beganAt)} ` +
        (next.timeline === undefined
          ? `of the promoted standby ${next.url}, which has not archived here`
          : `in timeline ${next.timeline}`);
      if (isConcurrent && next.timeline === undefined) concurrent.push(writes);
      if (isChild ? outlivesPromotion(end, parent) : isConcurrent) continue;
      if (isChild && past === undefined) {
        const reason = `The latest state is incomplete: the archive cannot restore ${writes}. ` +
          "Use the new primary's archive or encryption key if it has another, or accept the loss";
        throw new TimelineChoiceError(reason, [timeline]);
      }
      missing.push(writes);
    }
    return { timeline, version, missing, concurrent };
  }

  /**
   * Returns the earlier timelines that do not appear to be ancestors of `timeline`. A node that restarts with an empty
   * disk creates a new cluster, whose timeline is the newest in the archive but lacks all the data.
   */
  unrelatedTo(timeline: TimelineInventory): readonly TimelineInventory[] {
    if (this.#scope.past !== undefined) return [];
    const manifestsOf = (one: TimelineInventory) =>
      [...this.#manifests].flatMap(([name, manifest]) => hasInHistory(one, name) ? manifest : []);
    const clusterIds = new Set(manifestsOf(timeline).map(({ cluster }) => cluster.clusterId));
    // Without a readable manifest, the restore fails with a better error.
    if (clusterIds.size === 0) return [];
    const oldestWrite = oldestVersionOf(manifestsOf(timeline));
    const createdAt = creationSecondOf(timeline.folder);
    return this.timelines.filter(isRestorable).filter((other) => {
      if (other.folder.includes("/kept/") || creationSecondOf(other.folder) > createdAt) {
        return false;
      }
      // Records before release 0.4.0 name no predecessor, but inherited data is older than the timeline itself.
      const hasItsData = oldestWrite < createdAt && oldestWrite <= restorableEnd(other);
      return !hasItsData && !hasInHistory(timeline, other.folder) &&
        !manifestsOf(other).some((one) => clusterIds.has(one.cluster.clusterId));
    });
  }

  get #own(): TimelineInventory | undefined {
    return this.timelines.find(({ folder }) => folder === `${this.#scope.own}/`);
  }

  /** Returns the timeline that was written last. A newer one may belong to a copy that was only tried out. */
  #lastPrimary(): TimelineInventory {
    const usable = this.timelines.filter(isRestorable);
    const leaves = usable.filter((one) => !usable.some((other) => supersedes(other, one)));
    const last = leaves.sort((left, right) => restorableEnd(left) - restorableEnd(right)).at(-1);
    if (last === undefined) {
      throw new ArchiveError("not_covered", "The archive has no full backup to start from");
    }
    const { version: branch = 0, promotedAt = 0 } = last.history.at(-1)?.parent ?? {};
    const firstOwn = last.restorableSpans.find(({ to }) => to > branch)?.from ?? 0;
    // Another timeline is a rival if it was written while this one was in use, and may be idle rather than stopped.
    const rivalEnd = Math.max(promotedAt, firstOwn, restorableEnd(last) - idleMicrosMax);
    const running = leaves.filter((one) => one === last || restorableEnd(one) > rivalEnd);
    refuseSeveral(running.map((timeline) => ({ folder: timeline.folder, timeline })));
    return last;
  }
}

/** Returns the last restorable version of a history, or 0. */
export function restorableEnd({ restorableSpans }: TimelineInventory): number {
  return restorableSpans.at(-1)?.to ?? 0;
}

/** Tells whether one timeline descends from another, which stopped at that promotion. */
export function supersedes(later: TimelineInventory, earlier: TimelineInventory): boolean {
  return later.history.some(({ parent }) =>
    parent?.timeline === timelineOf(earlier.folder) && !outlivesPromotion(earlier.logEnd, parent) &&
    !later.aborted.includes(parent)
  );
}

/** Divides the history of a timeline into periods, oldest first. */
export function periodsOf(timeline: TimelineInventory): readonly Period[] {
  return timeline.history.map((part) => {
    const branch = part.parent?.version ?? 0;
    const restorableSpans = timeline.restorableSpans
      .map(({ from, to }) => ({ from: Math.max(from, branch), to: Math.min(to, part.through) }))
      .filter(({ from, to }) => from <= to);
    return { ...part, restorableSpans, timeline };
  });
}

/** Names the restorable versions on both sides of one that is not restorable. */
export function describeNearest(periods: readonly Period[], version: number): string {
  const spans = periods.flatMap(({ restorableSpans }) => restorableSpans);
  const before = Math.max(...spans.map(({ to }) => to).filter((to) => to < version));
  const after = Math.min(...spans.map(({ from }) => from).filter((from) => from > version));
  return [
    before > 0 ? `the last one before it is ${versionName(before)}` : "there is none before it",
    after < Infinity ? `the first one after it is ${versionName(after)}` : "none after it",
  ].join(", ");
}

/** Tells whether a route leads into the timeline itself, or to its beginning if it has no log yet. */
function isRestorable(timeline: TimelineInventory): boolean {
  const branch = timeline.history.at(-1)?.parent?.version;
  const end = restorableEnd(timeline);
  return end > (branch ?? 0) || (end === branch && timeline.logEnd <= branch);
}

/** Returns the first base backup of each timeline, if there are several. Those show which timelines are related. */
function firstBackups(segments: readonly Segment[]): Segment[] {
  const bases = segments.filter((one) => isBaseBackup(one) && !one.folder.includes("/kept/"));
  const byTimeline = Map.groupBy(bases, ({ folder }) => folder);
  return byTimeline.size < 2 ? [] : [...byTimeline.values()].map(([first]) => first);
}

function hasInHistory({ history }: TimelineInventory, path: string): boolean {
  return history.some(({ folder }) => timelineOf(folder) === timelineOf(path));
}

/** Refuses candidates from more than one timeline. A long-term backup counts as the timeline that it copies. */
function refuseSeveral(candidates: readonly Pick<Period, "folder" | "timeline">[]): void {
  const distinct = new Map(
    candidates.map(({ folder, timeline }) => [timelineOf(folder), timeline]),
  );
  if (distinct.size < 2) return;
  const reason =
    `Ambiguous timeline: ${distinct.size} clusters were writing to the archive at that time`;
  throw new TimelineChoiceError(reason, [...distinct.values()]);
}
