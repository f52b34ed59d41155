/**
 * Finds the state of each background job among the parts of a node.
 *
 * A job of a leader is sampled only while this node leads, so its last failure ends with the leadership.
 *
 * @module
 */
import { type JobState, sumBy } from "../../storage/env/mod.ts";
import { metaGroupId } from "../../sharding/cluster/directory/data_folder.ts";
import { detailsOf } from "../../sharding/cluster/state/event_details.ts";
import { fenceOf } from "../../sharding/cluster/state/reconciliation_state.ts";
import { shardIdOf } from "../../sharding/cluster/state/shards_state.ts";
import { missingArchives } from "../backup/policy/inheritance.ts";
import type { JobKind } from "../backup/archiving/schedule.ts";
import type { JobName } from "./background_jobs.ts";
import type { JobSample, JobSource } from "./job_monitor.ts";
import type { NodeParts } from "./node_parts.ts";

/** Nothing retries an aborted split or merge, so it is reported for this long. */
const abortShownMicros = 900_000_000;
const standbyViewMsMax = 2_000;

const archiveJobNames: Readonly<Record<JobKind | "survey" | "policy", JobName>> = {
  full: "full_backup",
  incremental: "incremental_backup",
  differential: "differential_backup",
  verify: "backup_verification",
  expire: "backup_expiry",
  gather: "segment_merge",
  drill: "restore_drill",
  survey: "archive_survey",
  policy: "backup_policy",
};

/** Returns the sources for all parts. */
export function jobSources(parts: NodeParts): JobSource[] {
  return [
    () => storageJobs(parts),
    () => shardJobs(parts),
    () => clusterJobs(parts),
    () => archiveJobs(parts),
    standbySource(parts),
  ];
}

function* storageJobs(parts: NodeParts): Iterable<JobSample> {
  const subjects = new Map(parts.shards.map(({ engine, groupId }) => [engine, subjectOf(groupId)]));
  for (const tree of parts.trees) {
    const subject = subjects.get(tree) ?? "a new replica";
    const { flush, compaction, vacuum, removal } = tree.jobs;
    yield ["flush", flush, subject];
    yield ["compaction", compaction, subject];
    yield ["vacuum", vacuum, subject];
    yield ["table_removal", removal, subject];
  }
  yield ["table_removal", { failure: parts.trash.failure }, "the trash"];
  yield ["log_truncation", parts.log.truncation];
  yield ["metadata_checkpoint", parts.machine.checkpoint];
  yield ["clock_history", parts.offsets.job];
  yield ["statistics", parts.sampler.job];
}

function* shardJobs({ shards, holdsData, control }: NodeParts): Iterable<JobSample> {
  for (const shard of shards) {
    const { group, groupId, replica, upkeep, comparison } = shard;
    const subject = subjectOf(groupId);
    yield ["log_apply", { failure: group.applyFailure?.message }, subject];
    yield ["snapshot_fetch", { failure: group.snapshotFailure }, subject];
    if (!holdsData) continue;
    yield ["retention", upkeep.horizonJob, subject];
    yield ["scrub", shard.repair.scrubJob, subject];
    if (!group.isLeader) continue;
    yield ["ttl_expiry", upkeep.expiryJob, subject];
    yield ["lease_expiry", shard.leases?.job, subject];
    yield ["index_build", shard.indexJobs.builder.job, subject];
    yield ["index_cleanup", shard.indexJobs.sweep, subject];
    yield ["replica_comparison", comparison.job, subject];
    yield ["replica_consistency", { failure: comparison.difference }, subject];
    yield ["membership", { failure: control.keeperFailures.get(groupId) }, subject];
    // Locks are listed oldest first.
    yield ["transaction_recovery", { position: replica.locks.attempts.at(0)?.name }, subject];
  }
}

function* clusterJobs(parts: NodeParts): Iterable<JobSample> {
  const { control, machine: { state }, identity } = parts;
  yield ["snapshot_fetch", { failure: parts.metaGroup.snapshotFailure }, "the meta group"];
  yield ["announcement", control.jobs.announcement];
  yield ["removal_record", control.jobs.removal];
  yield ["fencing", parts.fencing.job];
  for (const { target, timeline } of parts.fencing.succession.otherClusters) {
    if (parts.archives.status(target) === undefined) continue;
    const failure = `this cluster began without the data of timeline ${timeline}. Restore that ` +
      "timeline, or run `ankylo fencing dismiss` if this is intended";
    yield ["archive_ownership", { failure, needsOperator: true }, target];
  }
  yield ["promotion_readiness", parts.readiness.job];
  yield ["replica_setup", parts.shardSet];
  yield ["resharding", reshardingState(parts)];
  yield ["replica_move", moveState(parts)];
  if (!control.isMetaLeader) return;
  yield ["membership", { failure: control.keeperFailures.get(metaGroupId) }];
  // The later phase builds indexes, which are jobs of their own.
  const fence = fenceOf(state, identity);
  if (fence?.phase === "reconciling") yield ["reconciliation", { position: fence.id }];
}

function reshardingState({ machine: { state }, control, shards, trees }: NodeParts): JobState {
  const job = state.shards?.job;
  if (job === undefined) {
    if (!control.isMetaLeader || state.shards === undefined) return {};
    const last = state.events.findLast(({ kind }) => kind === "split" || kind === "merge");
    if (last === undefined) return {};
    const { outcome, isByOperator } = detailsOf(last);
    const hasFailed = outcome === "aborted" && !isByOperator &&
      control.nowMicros() - last.atMicros < abortShownMicros;
    return hasFailed ? { failure: last.reason } : {};
  }
  if (!shards.some(({ groupId, group }) => groupId === job.sources[0] && group.isLeader)) return {};
  const serving = new Set(shards.map(({ engine }) => engine));
  const copiedBytes = sumBy(trees, (one) => serving.has(one) ? 0 : one.writtenBytes);
  return { position: `${job.sources} ${state.shards?.revision} ${copiedBytes}` };
}

/** The receiver of a replica sees its progress. A move that waits for others advances with each of them. */
function moveState({ machine: { state: { shards } }, identity, host }: NodeParts): JobState {
  const isResponsible = shards?.current.some(({ placement }) => {
    const before = placement?.before;
    if (placement === undefined || before === undefined) return false;
    const receivers = placement.nodes.filter((nodeId) => !before.includes(nodeId));
    return (receivers.length > 0 ? receivers : placement.nodes).includes(identity.nodeId);
  });
  return isResponsible ? { position: `${shards?.revision} ${host.statistics().fetchedBytes}` } : {};
}

function* archiveJobs({ archives, role, machine: { state } }: NodeParts): Iterable<JobSample> {
  if (!role().ownsTimeline) return;
  for (const { target } of archives.targets()) {
    const status = archives.status(target);
    if (status === undefined) {
      const isClaimed = state.archives.some((one) => one.target === target && one.epoch > 0);
      if (!isClaimed) yield ["log_shipping", { position: "unclaimed" }, target];
      continue;
    }
    const { phase, shippingJob, isProtected, rpoMs, lastFullAtMs, jobStates = [] } = status;
    const { began, position, past, knownPast } = status.state;
    const isPromoted = began.parent !== undefined;
    const hasBegun = knownPast === past && position > began.at;
    yield [isPromoted && !hasBegun ? "timeline_start" : "log_shipping", shippingJob, target];
    // A new archive is expected to be unprotected until its first backup.
    const wasProtected = isPromoted || (lastFullAtMs ?? rpoMs) !== undefined;
    if (phase === "shipping" && wasProtected && !isProtected) {
      const failure = "the latest writes cannot be restored until the next full backup";
      yield ["archive_continuity", { failure }, target];
    }
    const threats = archives.threats(target).join("; ");
    if (threats !== "") {
      yield ["recovery_window", { failure: threats, needsOperator: true }, target];
    }
    for (const [kind, job] of jobStates) yield [archiveJobNames[kind], job, target];
    for (const missing of missingArchives(state, state.archives)) {
      const failure =
        "the previous primary also archived there: add it to --archive, or run ankylo archive forget";
      yield ["backup_policy", { failure }, missing];
    }
  }
}

/** The leader of the first shard replays. Its view is asynchronous, so each sample uses the previous one. */
function standbySource(parts: NodeParts): JobSource {
  let state: JobState | undefined;
  return function* () {
    const { standby, clock } = parts;
    const here = standby?.here;
    if (here === undefined && standby?.isActive === true) {
      yield ["standby_replay", { failure: state?.failure ?? standby.reason }];
    } else if (here !== undefined && here.end === undefined && standby?.node.leadsReplay) {
      yield ["standby_replay", state, here.from];
      const { registration, node: { findings: { failure } } } = standby;
      const isReporting = registration.failure === undefined && failure !== undefined;
      yield ["standby_registration", isReporting ? { failure } : registration, here.from];
    } else {
      state = undefined;
      return;
    }
    standby?.view({ deadlineMs: clock.monotonicMs() + standbyViewMsMax }).then((view) => {
      // Later, the lag shows a stall. A delayed standby may have nothing to load yet.
      const isLoading = view?.until !== undefined || (view?.position === 0 && view.delayMs === 0);
      const position = isLoading && !view.isPaused
        ? `${view.position} ${view.progress.doneBytes}`
        : undefined;
      state = { failure: view?.waiting, position };
    }, () => state = undefined);
  };
}

function subjectOf(groupId: number): string {
  return `shard ${shardIdOf(groupId)}`;
}
