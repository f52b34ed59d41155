/**
 * The last stage of a promotion or a restore, after the shards were released. It imports the final configuration. A
 * real promotion then fences the old primary, and chooses where to archive. One command finally stores the report and
 * begins the new timeline, and with it the cluster accepts writes.
 *
 * Every part is idempotent, because the next worker repeats an interrupted stage.
 *
 * @module
 */
import {
  ignoreArchiveError,
  putRestoreTrace,
  type TimelineParent,
  untracedRestoreWarning,
} from "../../../storage/mod.ts";
import { endText, type NewTimeline, type StandbyState } from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { newTimelineName } from "../archiving/log_shipping.ts";
import { ConfigurationImport } from "./configuration_import.ts";
import { lostWrites, stillWritingWarning } from "./promotion_check.ts";
import type { ReplayContext } from "./replay_context.ts";
import type { Released } from "./shard_release.ts";
import { laterEnd } from "./timeline_end.ts";

const prepareMsMax = 30_000;

/** Ends the replay. @param released.leftBehind The losses of a promotion that has no stored decision. */
export async function storeReplayEnd(
  context: ReplayContext,
  released: Released & { readonly leftBehind?: readonly string[] },
): Promise<void> {
  const { node, signal } = context;
  const { position } = released;
  const standby = node.replay;
  if (standby === undefined) return;
  if (position === undefined) {
    const reason = "it already contains keys and is not a standby";
    return await node.commit({ kind: "standby", change: { step: "end", reason } }, signal);
  }
  const { promotion, until } = standby;
  const omitted = await new ConfigurationImport(context).finish(position);
  const late = await lateWrites(context, standby, position);
  const lost = [...promotion?.leftBehind ?? released.leftBehind ?? [], ...late];
  const warnings = [...released.warnings, ...promotion?.warnings ?? []];
  if (late.length > 0) warnings.push(stillWritingWarning);
  let timeline: NewTimeline | undefined;
  if (until === undefined && !promotion?.isRehearsal) {
    const parent = parentOf(context, standby, position);
    warnings.push(...await node.config.succession.announce(parent));
    timeline = await prepareTimeline(context, parent);
  }
  if (until !== undefined) warnings.push(...await traceRestore(context, standby, position));
  const reason = endText("the cluster no longer follows an archive", warnings);
  const notRestored = [...lost, ...omitted];
  const change = { step: "end", reason, notRestored, timeline } as const;
  await node.commit({ kind: "standby", change }, signal);
}

/** Makes a restored cluster known in its source archive. Returns a warning if that fails. */
async function traceRestore(
  { node: { config: { identity: { clusterId } } }, shards, archive, earlier, clock }: ReplayContext,
  { past: timeline }: StandbyState,
  position: number,
): Promise<readonly string[]> {
  // A restore as of an earlier time only reads the bucket.
  if (earlier !== undefined) return [untracedRestoreWarning];
  const trace = { timeline, clusterId, at: shards[0].replica.abandoned?.before ?? position };
  const store = withCallTimeout(archive, clock);
  return await putRestoreTrace(store, trace).then(() => [], ignoreArchiveError) ??
    [untracedRestoreWarning];
}

/** Describes the writes that were archived after the last check of a promotion which was to lose nothing. */
async function lateWrites(
  { archive, clock }: ReplayContext,
  { past, promotion }: StandbyState,
  position: number,
): Promise<readonly string[]> {
  const isComplete = promotion?.target === "latest" && promotion.leftBehind?.length === 0;
  if (!isComplete || promotion.isRehearsal) return [];
  const to = await laterEnd(withCallTimeout(archive, clock), { past, position });
  if (to === undefined) return [];
  return [lostWrites({ from: position, to }, "they arrived during the promotion").reason];
}

/** Describes where the new timeline branches off the followed one. */
function parentOf(
  { node: { config: { replica } } }: ReplayContext,
  { past, pendingLog, isSwitchover, takeover }: StandbyState,
  position: number,
): TimelineParent {
  return {
    timeline: past,
    version: position,
    cause: isSwitchover ? "switchover" : "failover",
    promotedAt: Math.max(replica.versionNow, replica.abandoned?.before ?? 0, position),
    ...takeover && { switchoverId: takeover.id },
    ...pendingLog !== undefined && { pendingLog },
  };
}

/** Names the new timeline in each archive. */
async function prepareTimeline(
  { node, source, clock }: ReplayContext,
  parent: TimelineParent,
): Promise<NewTimeline> {
  const { config } = node;
  const deadlineMs = clock.monotonicMs() + prepareMsMax;
  const targets = await config.archives.prepareForPromotion(source.from, { deadlineMs });
  const archives = targets.map((target) => (
    { target, past: newTimelineName(parent.promotedAt, config.random) }
  ));
  return { parent, archives, archiverId: config.identity.nodeId };
}
