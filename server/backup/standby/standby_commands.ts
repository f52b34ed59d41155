/**
 * An operator's commands to a standby, on the node that receives them. They check the request and store it in the meta
 * group, where the worker finds it. All of them throw `ShardError` without a majority.
 *
 * @module
 */
import type { Deadline } from "../../../storage/env/mod.ts";
import { ArchiveError, openScratch, removeFolder, withSelectedLogs } from "../../../storage/mod.ts";
import {
  type AdminOutcome,
  beingPromoted,
  defaultTarget,
  notStandby,
  type PromotionRequest,
  type Refusal,
  refused,
  type ReplayTarget,
  type StandbyControlChange,
  type StandbyState,
} from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { versionOfWallTime } from "../restore/archived_offsets.ts";
import {
  emptySurvey,
  type FencingPlan,
  noFencing,
  placeOfNode,
  planFencing,
  type Survey,
  surveyRelatives,
} from "./fencing_plan.ts";
import { type Assessment, assessPromotion, refusalOf } from "./promotion_check.ts";
import { describeArchives, describeFencing, noNotices, type Notices } from "./promotion_notices.ts";
import { replayPosition } from "./shard_imports.ts";
import type { StandbyNode } from "./standby_node.ts";
import type { TimelinePosition } from "./timeline_end.ts";
import { unfencedRefusal } from "./unfenced_refusal.ts";
import { markNamed, type UnlistedCluster } from "./unlisted_clusters.ts";

/** The options of a promotion. */
export interface PromotionOptions {
  /** By default, a delayed or paused standby replays no further, and any other replays the whole archive. */
  readonly to?: "latest" | {
    readonly micros: number;
    /** Set if `micros` is a wall-clock time instead of a version. See `versionOfWallTime` for the next field. */
    readonly isTime?: boolean;
    readonly mayBeCommitTime?: boolean;
  };
  /** Accepts the loss of archived writes, a primary that is alive, and clusters that are not fenced. */
  readonly force?: boolean;
  /** Leaves no trace in the archive, so that the primary and its other standbys are not affected. */
  readonly rehearsal?: boolean;
  /** Lets a rehearsal serve etcd's clients, which cannot tell it from the primary. */
  readonly serveEtcd?: boolean;
}

/** What a promotion would do now. */
export interface PromotionPlan extends Assessment, Notices {
  /** The version that has been replayed. */
  readonly position: number;
  readonly target: ReplayTarget;
  /** Descriptions of all writes that the promotion would omit. */
  readonly leftBehind: readonly string[];
  readonly refusal: Refusal | undefined;
  readonly fencing: FencingPlan;
  /** The clusters without a timeline that `fencing` names. */
  readonly unlisted?: readonly UnlistedCluster[];
  /** Where the timeline ended while its primary was silent. Undefined if the primary was not watched. */
  readonly silentAt?: number;
}

/** The outcome of a request. `number` identifies the promotion if the worker can still refuse it. */
export type PromotionOutcome = AdminOutcome & {
  readonly number?: number;
};

/** The directory for a promotion check. Cleanup removes only the names that `own_files.ts` lists. */
const scratchFolder = "drill";
const surveyMsMax = 15_000;
/** A forced promotion may have to do without the archive. */
const forcedSurveyMsMax = 5_000;
const notStarted: Refusal = {
  code: "no_standby",
  reason: "The standby has not started following its archive: ankylo standby shows why",
};

/** Stores a change, and waits until this node has applied it. */
export async function changeStandby(
  node: StandbyNode,
  change: StandbyControlChange,
  options: Deadline,
): Promise<AdminOutcome> {
  const { control } = node.config;
  await control.refreshAccess(options);
  if (node.state === undefined) return refusedBy(notFollowing(node));
  const outcome = await node.propose({ kind: "standby_control", change }, options);
  await control.refreshAccess(options);
  return outcome;
}

/** Checks a promotion, and describes its effects on the primary and the backups. */
export async function planPromotion(
  node: StandbyNode,
  request: PromotionOptions & Deadline,
): Promise<PromotionPlan | Refusal> {
  await node.config.control.refreshAccess(request);
  const plan = await checkPromotion(node, request);
  if ("code" in plan || plan.refusal === undefined) return plan;
  // The warnings name the permission that the standby lacks.
  return { ...plan, effects: [], warnings: plan.refusal.code === "unfenced" ? plan.warnings : [] };
}

/** Checks a promotion and requests it. A repeated request joins the promotion that has begun. */
export async function requestPromotion(
  node: StandbyNode,
  request: PromotionOptions & Deadline,
): Promise<PromotionOutcome> {
  const { force: isForced = false, rehearsal, serveEtcd, deadlineMs } = request;
  await node.config.control.refreshAccess({ deadlineMs });
  const number = (node.state?.promotion?.number ?? 0) + 1;
  const plan = await checkPromotion(node, request);
  const { state } = node;
  if (state?.isEnding || state?.end !== undefined) return joinPromotion(state, request);
  if ("code" in plan) return refusedBy(plan);
  if (plan.refusal !== undefined) return refusedBy(plan.refusal);
  const { target, reaches, silentAt } = plan;
  const warnings = plan.fencing.unfenced.map(({ detail }) => detail);
  const stored: PromotionRequest = {
    ...{ number, target, reaches, isForced, warnings },
    ...silentAt !== undefined && { silentAt },
    ...rehearsal && { isRehearsal: true, ...serveEtcd && { servesEtcd: true } },
  };
  const outcome = await changeStandby(node, { step: "promote", request: stored }, { deadlineMs });
  if (outcome.isDone && state !== undefined) {
    // If that fails, the next takeover names them again. It must not hold up this one.
    markNamed(node.storeOf(state.from), plan.unlisted ?? []).catch(() => {});
  }
  return { ...outcome, number };
}

/** Returns the outcome of a request for a promotion that has begun, or is over. */
function joinPromotion(
  { promotion, end }: StandbyState,
  { to, rehearsal = false, serveEtcd }: PromotionOptions,
): PromotionOutcome {
  if (rehearsal !== (promotion?.isRehearsal === true)) {
    const reason = rehearsal
      ? "A real promotion of this cluster has already been requested"
      : "The cluster was promoted for a rehearsal, so it cannot take over: promote another standby";
    return refused("no_standby", reason);
  }
  if (serveEtcd && !promotion?.servesEtcd) {
    return refused("no_standby", "The rehearsal has begun without --serve-etcd: use a new standby");
  }
  const target = typeof to === "object" ? to.micros : to;
  if (target === undefined || target === promotion?.target) {
    return { isDone: true, number: promotion?.number };
  }
  return refusedBy(end === undefined ? beingPromoted : notStandby);
}

/** Returns the plan, or a refusal if the request cannot be checked at all. */
async function checkPromotion(
  node: StandbyNode,
  { to, force: isForced = false, rehearsal, deadlineMs }: PromotionOptions & Deadline,
): Promise<PromotionPlan | Refusal> {
  const { config, config: { clock, disk }, replay: standby } = node;
  if (standby === undefined) return notFollowing(node);
  const startMs = clock.monotonicMs();
  const replayed = standby.isEnding ? undefined : await replayPosition(config, { deadlineMs });
  if (replayed === undefined) return beingPromoted;
  const target = await resolveReplayTarget(node, standby, to);
  if (typeof target === "object") return target;
  const store = node.storeOf(standby.from);
  const replacesPrimary = standby.until === undefined && !rehearsal;
  const limitMs = isForced ? forcedSurveyMsMax : surveyMsMax;
  const directory = `${config.directory}/${scratchFolder}`;
  const assessing = node.scratchLock.run(() => {
    const scratch = openScratch({ disk, directory });
    return assessPromotion({ store, scratch, clock, standby, replayed, target, node })
      .finally(() => removeFolder({ disk, clock, directory }));
  });
  const [assessment, archives, relatives] = await Promise.all([
    assessing,
    replacesPrimary ? describeArchives(node) : undefined,
    replacesPrimary ? surveyRelatives(node, { store, limitMs }).catch(asResult) : emptySurvey,
  ]);
  const { archiveEnd, losses, skipped } = assessment;
  const leftBehind = [...losses.map(({ reason }) => reason), ...skipped];
  const refusal = refusalOf(assessment, { replayed, target, isForced });
  const { position } = replayed;
  const fencing = noFencing;
  const plan = { ...assessment, ...noNotices, position, target, leftBehind, refusal, fencing };
  const isImpossible = refusalOf(assessment, { replayed, target, isForced: true }) !== undefined;
  if (archives === undefined || isImpossible) return plan;
  const known = relatives instanceof ArchiveError ? emptySurvey : relatives;
  const check = { replayed: { past: standby.past, position }, startMs, others: recentEnds(known) };
  const found = isForced || archiveEnd === undefined
    ? undefined
    : await node.primaryWatch.watch(store, { ...check, end: archiveEnd });
  const facts = { canRecord: archives.canFence, areSilent: typeof found === "number" };
  const planned = planFencing(known, {
    ...facts,
    followed: standby.past,
    place: placeOfNode(config),
  });
  const notices = describeFencing(planned, standby.past);
  const doubts = relatives instanceof ArchiveError
    ? [`it is unknown which clusters are fenced (${relatives.message})`]
    : notices.warnings;
  const isAccepted = isForced || doubts.length === 0 || archiveEnd === undefined;
  return {
    ...plan,
    fencing: planned,
    unlisted: known.unlisted,
    effects: [...notices.effects, ...archives.effects],
    warnings: [...doubts, ...archives.warnings],
    silentAt: typeof found === "number" ? found : undefined,
    refusal: combined([
      typeof found === "object" ? found : undefined,
      refusal,
      isAccepted ? undefined : unfencedRefusal(doubts),
    ]),
  };
}

/** Returns the ends of the relatives that a probe must show to be silent. */
function recentEnds({ relatives }: Survey): TimelinePosition[] {
  return relatives.filter(({ mayRun, isSpared }) => mayRun && !isSpared)
    .map(({ record, end }) => ({ past: record.name, position: end }));
}

/** Joins refusals. `--force` overrides them all, so the operator must hear of all. */
function combined(found: readonly (Refusal | undefined)[]): Refusal | undefined {
  const refusals = found.filter((refusal) => refusal !== undefined);
  // A watch that has failed says less than the reason that follows it.
  const main = refusals.find(({ code }) => code === "primary_alive") ?? found[1] ?? refusals.at(0);
  return main && { code: main.code, reason: refusals.map(({ reason }) => reason).join(". ") };
}

function asResult(error: unknown): ArchiveError {
  if (error instanceof ArchiveError) return error;
  throw error;
}

async function resolveReplayTarget(
  node: StandbyNode,
  standby: StandbyState,
  to: PromotionOptions["to"],
): Promise<ReplayTarget | Refusal> {
  if (to === undefined || to === defaultTarget(standby)) return defaultTarget(standby);
  if (standby.until !== undefined) {
    return { code: "invalid", reason: "The cluster is being restored, to a target of its own" };
  }
  if (to === "latest") return to;
  if (to.isTime !== true) return to.micros;
  try {
    const store = withCallTimeout(node.storeOf(standby.from), node.config.clock);
    const time = { wallMicros: to.micros, mayBeCommitTime: to.mayBeCommitTime };
    const view = await withSelectedLogs(store);
    return await versionOfWallTime(view, { ...time, timeline: standby.past });
  } catch (error) {
    if (!(error instanceof ArchiveError)) throw error;
    const reason = `Cannot translate the time, so give a versionstamp: ${error.message}`;
    return { code: "archive_unreadable", reason };
  }
}

function notFollowing({ isStarting }: StandbyNode): Refusal {
  return isStarting ? notStarted : notStandby;
}

function refusedBy({ code, reason }: Refusal): AdminOutcome {
  return refused(code, reason);
}
