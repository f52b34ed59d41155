/**
 * An operator's commands to a standby, on the node that receives them: check, promote, pause and resume.
 *
 * While a member may run a release before peer protocol 16, a promotion is still checked first. It has no target then,
 * and the standby cannot be paused.
 *
 * @module
 */
import type { Clock, Disk } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  type ObjectStore,
  openScratch,
  removeFolder,
  withSelectedLogs,
} from "../../../storage/mod.ts";
import {
  type AdminOutcome,
  beingPromoted,
  defaultTarget,
  FeatureGate,
  type GateSources,
  type MetaCommand,
  type MetaProposer,
  notStandby,
  type PromotionRefusal,
  refused,
  type ReplayTarget,
  type StandbyControlChange,
  type StandbyState,
  whyUnavailable,
} from "../../../sharding/backup/mod.ts";
import { versionOfWallTime } from "../archived_offsets.ts";
import {
  type Assessment,
  assessPromotion,
  exactTime,
  refusalOf,
  type ReplayPosition,
  stillWritingWarning,
} from "./promotion_check.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { laterEnd } from "./timeline_end.ts";

interface Deadline {
  readonly deadlineMs: number;
}

/** Dependencies of {@linkcode StandbyCommands}. */
export interface StandbyCommandsConfig {
  readonly sources: GateSources;
  readonly control: MetaProposer & { refreshAccess(options: Deadline): Promise<void> };
  readonly clock: Clock;
  readonly disk: Disk;
  /** A scratch folder that nothing else uses. */
  readonly directory: string;
  /** Returns the state as this node knows it. */
  standby(): StandbyState | undefined;
  /** Tells whether the cluster is configured as a standby, and has not started following. */
  isStartingStandby(): boolean;
  /** A failure to open the archive is reported by the store's calls. */
  open(url: string): ObjectStore;
  /** Returns what all shards have; undefined once one was released. */
  place(options: Deadline): Promise<ReplayPosition | undefined>;
  reach(version: number, options: Deadline): Promise<number>;
  commit(command: MetaCommand, options: Deadline): Promise<AdminOutcome>;
}

/** The options of a promotion. */
export interface PromotionOptions {
  /** By default, a delayed or paused standby replays no further, and any other replays the whole archive. */
  readonly to?: "latest" | {
    readonly micros: number;
    /** Set if `micros` is a time of the wall clock, and not a version. */
    readonly isTime?: boolean;
    readonly mayBeCommitTime?: boolean;
  };
  readonly force?: boolean;
  /** Leaves no trace in the archive, so that the primary and its other standbys go on undisturbed. */
  readonly rehearsal?: boolean;
}

/** What a promotion would do now. */
export interface PromotionPlan {
  /** The version that has been replayed. */
  readonly position: number;
  /** The version that the promoted cluster would start from. */
  readonly reaches: number;
  /** The newest version in the archive, if it can be read. */
  readonly archiveEnd: number | undefined;
  readonly leftBehind: readonly string[];
  readonly warnings: readonly string[];
  /** Doubts that the archive cannot settle. They arise in most failovers, so they are not warnings. */
  readonly notes: readonly string[];
  readonly refusal: PromotionRefusal | undefined;
  /** False if some segments were only listed, because reading them would have taken too long. */
  readonly isVerified: boolean;
}

/** The outcome of a request. `number` identifies the promotion if it can still be refused. */
export type PromotionOutcome = AdminOutcome & {
  readonly number?: number;
  readonly plan?: PromotionPlan;
};

interface Checked {
  readonly plan: PromotionPlan;
  readonly target: ReplayTarget;
  readonly assessment: Assessment;
}

/** An archive whose end is this recent is watched for growth. */
const recentMicros = 10_000_000;
/** A busy primary archives once a second. */
const watchMs = 2_000;
const watchStepMs = 250;
/** An idle primary archives once a minute, and its upload takes some time. */
const idleSilenceMicrosMax = 75_000_000;
const notStarted: PromotionRefusal = {
  code: "no_standby",
  reason: "The standby has not started following its archive: ankylo standby shows why",
};

/** Carries out the commands of one node. */
export class StandbyCommands {
  readonly #config: StandbyCommandsConfig;
  readonly #gate: FeatureGate;
  /** The last use of the scratch folder. */
  #scratchUse: Promise<unknown> = Promise.resolve();

  constructor(config: StandbyCommandsConfig) {
    this.#config = config;
    this.#gate = new FeatureGate(config.sources, config.control);
  }

  /** Says which member prevents the commands of peer protocol 16; undefined if none does. */
  get whyLimited(): string | undefined {
    return whyUnavailable(this.#config.sources, "standbyControl");
  }

  /** Commits a change, and waits until this node has applied it. @throws {ShardError} */
  async change(change: StandbyControlChange, options: Deadline): Promise<AdminOutcome> {
    const { standby, control, commit } = this.#config;
    await control.refreshAccess(options);
    if (standby() === undefined) return refusedBy(this.#absence);
    const { whyLimited } = this;
    if (whyLimited !== undefined) return refusedBy(unsupported(whyLimited));
    await this.#gate.enable("standbyControl", options.deadlineMs);
    const outcome = await commit({ kind: "standby_control", change }, options);
    await control.refreshAccess(options);
    return outcome;
  }

  /** Checks a promotion, and changes nothing. @throws {ShardError} */
  async plan(
    request: PromotionOptions,
    options: Deadline,
  ): Promise<PromotionPlan | PromotionRefusal> {
    await this.#config.control.refreshAccess(options);
    const checked = await this.#check(request, options);
    return "code" in checked ? checked : checked.plan;
  }

  /** Checks a promotion and requests it. A request without a target joins a promotion that has begun. @throws {ShardError} */
  async promote(request: PromotionOptions, options: Deadline): Promise<PromotionOutcome> {
    const { control, standby } = this.#config;
    await control.refreshAccess(options);
    const number = (standby()?.promotion?.number ?? 0) + 1;
    const checked = await this.#check(request, options);
    const begun = standby();
    if (begun !== undefined && (begun.isEnding || begun.end !== undefined)) {
      return joined(begun, request);
    }
    if ("code" in checked) return refusedBy(checked);
    const { plan, target } = checked;
    if (plan.refusal !== undefined) return refusedBy(plan.refusal);
    const isForced = request.force === true;
    // A target never falls back: a member may have turned out to be older during the check.
    if (this.whyLimited !== undefined && typeof request.to !== "object" && !request.rehearsal) {
      return await this.#promoteCompatibly(checked, { ...options, isForced });
    }
    const { reaches, warnings } = plan;
    if (request.rehearsal) await this.#gate.enable("timelines", options.deadlineMs);
    const mode = request.rehearsal && { isRehearsal: true as const };
    const change = { number, target, reaches, isForced, warnings, ...mode };
    return { ...await this.change({ step: "promote", request: change }, options), number, plan };
  }

  /** Runs work that needs the scratch folder, after all such work before it. */
  withScratchLock<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#scratchUse.then(work);
    this.#scratchUse = result.catch(() => {});
    return result;
  }

  /** The refusal in a cluster that follows no archive. */
  get #absence(): PromotionRefusal {
    return this.#config.isStartingStandby() ? notStarted : notStandby;
  }

  /** Older members know only a promotion that cannot be refused, so the replay comes first. */
  async #promoteCompatibly(
    { plan, target, assessment: { reachesInTimeline } }: Checked,
    { isForced, ...options }: Deadline & { readonly isForced: boolean },
  ): Promise<PromotionOutcome> {
    const { reach, commit, clock, standby } = this.#config;
    const state = standby();
    if (state === undefined || target !== defaultTarget(state)) {
      return refusedBy(unsupported(this.whyLimited ?? "a member runs an older version"));
    }
    const deadlineMs = (clock.monotonicMs() + options.deadlineMs) / 2;
    const position = isForced ? reachesInTimeline : await reach(reachesInTimeline, { deadlineMs });
    if (position < reachesInTimeline) {
      const reason = `The standby has not yet replayed up to ${exactTime(reachesInTimeline)}`;
      return refused("changing", `${reason}: try again, or use --force`);
    }
    return { ...await commit({ kind: "standby", change: { step: "promote" } }, options), plan };
  }

  async #check(request: PromotionOptions, options: Deadline): Promise<Checked | PromotionRefusal> {
    const { clock, disk, directory, open } = this.#config;
    const standby = this.#config.standby();
    if (standby === undefined || standby.end !== undefined) return this.#absence;
    const place = standby.isEnding ? undefined : await this.#config.place(options);
    if (place === undefined) return beingPromoted;
    const older = request.rehearsal && whyUnavailable(this.#config.sources, "timelines");
    if (older) {
      return { code: "older_version", reason: `A rehearsal needs peer protocol 17, and ${older}` };
    }
    const store = open(standby.from);
    const target = await this.#targetOf(request, { standby, store });
    if (typeof target === "object") return target;
    const readsPendingLog = this.#gate.isAvailable("configurationImport");
    const assessment = await this.withScratchLock(async () => {
      const scratch = openScratch({ disk, directory });
      try {
        const means = { store, scratch, clock };
        return await assessPromotion({ ...means, standby, place, target, readsPendingLog });
      } finally {
        await removeFolder({ disk, clock, directory });
      }
    });
    const { reaches, archiveEnd, losses, skipped, isVerified } = assessment;
    const warnings: string[] = [];
    const notes: string[] = [];
    const isWatched = archiveEnd !== undefined && standby.until === undefined && !request.rehearsal;
    if (isWatched && await this.#isGrowing(store, { past: standby.past, position: archiveEnd })) {
      warnings.push(stillWritingWarning);
    } else if (isWatched && clock.wallMicros() - archiveEnd < idleSilenceMicrosMax) {
      notes.push(
        "the primary may be idle rather than stopped: an idle one archives once a minute, and " +
          `it last did at ${exactTime(archiveEnd)}`,
      );
    }
    const plan = {
      position: place.position,
      reaches,
      archiveEnd,
      leftBehind: [...losses.map(({ reason }) => reason), ...skipped],
      warnings,
      notes,
      refusal: refusalOf(assessment, { place, target, isForced: request.force === true }),
      isVerified,
    };
    return { plan, target, assessment };
  }

  async #targetOf(
    { to }: PromotionOptions,
    { standby, store }: { readonly standby: StandbyState; readonly store: ObjectStore },
  ): Promise<ReplayTarget | PromotionRefusal> {
    const usual = defaultTarget(standby);
    if (to === undefined || to === usual) return usual;
    if (standby.until !== undefined) {
      return { code: "invalid", reason: "The cluster is being restored, to a target of its own" };
    }
    const { whyLimited } = this;
    if (whyLimited !== undefined) return unsupported(whyLimited);
    if (to === "latest") return to;
    const { micros: wallMicros, isTime, mayBeCommitTime } = to;
    if (isTime !== true) return wallMicros;
    try {
      const view = await withSelectedLogs(withCallTimeout(store, this.#config.clock));
      return await versionOfWallTime(view, { wallMicros, mayBeCommitTime, timeline: standby.past });
    } catch (error) {
      if (!(error instanceof ArchiveError)) throw error;
      const reason = `Cannot translate the time, so give a versionstamp: ${error.message}`;
      return { code: "archive_unreadable", reason };
    }
  }

  /** Tells whether the archive grows beyond a version within a few seconds. */
  async #isGrowing(
    store: ObjectStore,
    timeline: { readonly past: string; readonly position: number },
  ): Promise<boolean> {
    const { clock } = this.#config;
    const isRecent = clock.wallMicros() - timeline.position < recentMicros;
    const endMs = clock.monotonicMs() + (isRecent ? watchMs : 0);
    while (await laterEnd(withCallTimeout(store, clock), timeline) === undefined) {
      if (clock.monotonicMs() >= endMs) return false;
      await clock.sleep(watchStepMs);
    }
    return true;
  }
}

/** Returns the outcome of a request for a promotion that has begun, or is over. */
function joined(
  { promotion, end }: StandbyState,
  { to, rehearsal = false }: PromotionOptions,
): PromotionOutcome {
  if (rehearsal !== (promotion?.isRehearsal === true)) {
    const reason = rehearsal
      ? "A real promotion of this cluster has already been requested"
      : "The cluster was promoted for a rehearsal, so it cannot take over: promote another standby";
    return refused("no_standby", reason);
  }
  const asked = typeof to === "object" ? to.micros : to;
  if (asked === undefined || asked === promotion?.target) {
    return { isDone: true, number: promotion?.number };
  }
  return refusedBy(end === undefined ? beingPromoted : notStandby);
}

function unsupported(why: string): PromotionRefusal {
  const reason = `A pause, a new delay and a target need all members on a newer version: ${why}`;
  return { code: "older_version", reason };
}

function refusedBy({ code, reason }: PromotionRefusal): AdminOutcome {
  return refused(code, reason);
}
