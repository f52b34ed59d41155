/**
 * `ankylo backup expire`: an expiry with the operator's own limits, or the deletion of a timeline or a kept backup.
 *
 * Whatever it deletes beyond the backup policy is a _loss_, which is described in the result and recorded first.
 *
 * @module
 */
import {
  type DeletionNotice,
  dropTimeline,
  expireTimelines,
  ignoreArchiveError,
  longTermNameOf,
  type ObjectStore,
  putDeletionNotice,
  readArchivedPolicy,
  ShardError,
} from "../../node/mod.ts";
import { type Clock, ignore } from "../../../storage/env/mod.ts";
import type { KeepTerms } from "../../config/archive_settings.ts";
import { durationText } from "../../formats/durations.ts";
import { timeText } from "../../formats/times.ts";

/** An archive, and the cluster that writes to it if the deletion runs there. */
export interface ExpiryTools {
  readonly store: ObjectStore;
  readonly clock: Clock;
  /** The limits of the cluster's policy. Without a cluster, they are read from the archive. */
  readonly terms?: KeepTerms;
  /** Adds a loss to the cluster's events. @throws {ShardError} */
  recordLoss?(reason: string): Promise<void>;
  /** Receives what was deleted on purpose. */
  onDeleted?(deletion: Deletion): void;
}

type Deletion = Omit<DeletionNotice, "reason">;

type ExpireRequest = Parameters<typeof expireTimelines>[0];

/** Expires backups, and returns the result as plain JSON. @throws {ArchiveError} */
export async function expireManually(tools: ExpiryTools, request: ExpireRequest): Promise<object> {
  const { isDryRun = false } = request;
  const notice = await describeLoss(tools, request);
  const loss = notice?.reason ?? null;
  const { start, reason = null, ...found } = await withRecord(
    tools,
    isDryRun ? null : notice,
    () => expireTimelines(request),
  );
  if (!isDryRun) tools.onDeleted?.({ timeline: request.timeline, start: start ?? 0 });
  return { isDryRun, ...found, start: start === undefined ? null : timeText(start), reason, loss };
}

/** Deletes a timeline or a kept backup, and returns the result as plain JSON. @throws {ArchiveError} */
export async function dropManually(
  tools: ExpiryTools,
  { timeline, isDryRun }: { readonly timeline: string; readonly isDryRun: boolean },
): Promise<object> {
  const request = { store: tools.store, clock: tools.clock, timeline };
  // A refusal must leave no record.
  const preview = await dropTimeline({ ...request, isDryRun: true });
  const loss = longTermNameOf(timeline) === undefined
    ? `This deletes the timeline ${timeline} and its recovery points, regardless of the backup policy`
    : `This deletes the kept backup ${timeline}, which the backup policy never expires`;
  const deletion = isDryRun
    ? preview
    : await withRecord(tools, { reason: loss, timeline }, () => dropTimeline(request));
  if (!isDryRun) tools.onDeleted?.({ timeline });
  return { isDryRun, ...deletion, loss };
}

/** Returns null unless an expiry deletes more than the policy would. An unknown window keeps everything. */
async function describeLoss(
  { store, terms }: ExpiryTools,
  request: ExpireRequest,
): Promise<DeletionNotice | null> {
  const policy = terms ?? await readArchivedPolicy(store, request.timeline);
  const keepMs = policy?.keepMs ?? Infinity;
  const keepFullCount = policy?.keepFullCount ?? 1;
  if (request.keepMs >= keepMs && request.keepFullCount >= keepFullCount) return null;
  const allowed = await expireTimelines({ ...request, keepMs, keepFullCount, isDryRun: true });
  const { deletedCount, start } = await expireTimelines({ ...request, isDryRun: true });
  if (deletedCount <= allowed.deletedCount) return null;
  const what = start === undefined
    ? "the backups of ended timelines"
    : `the backups of times before ${timeText(start)}`;
  const reason = `This overrides the backup policy (${termsText(keepMs, keepFullCount)}) with ` +
    `${termsText(request.keepMs, request.keepFullCount)}, and deletes ${what}`;
  return { reason, timeline: request.timeline, start: start ?? 0 };
}

function termsText(keepMs: number, keepFullCount: number): string {
  // Other backup tools read 6m as months.
  const window = keepMs === Infinity ? "unknown" : durationText(keepMs).replace(/m$/, " min");
  return `keep ${window}, keep-full ${keepFullCount}`;
}

/** Records a loss, and deletes. A full archive may have room for the record only afterwards. */
async function withRecord<Result>(
  tools: ExpiryTools,
  loss: DeletionNotice | null,
  remove: () => Promise<Result>,
): Promise<Result> {
  if (loss !== null) tools.store.observer?.onChange();
  if (loss === null || await record(tools, loss)) return await remove();
  const result = await remove();
  await record(tools, loss);
  return result;
}

/** Records a loss as an event, or else as a notice in the archive. Returns false if neither is possible. */
async function record(
  { store, clock, recordLoss }: ExpiryTools,
  loss: DeletionNotice,
): Promise<boolean> {
  const atMicros = clock.wallMicros();
  const reason = `backup expire ran at ${timeText(atMicros)}. ${loss.reason}`;
  return await recordLoss?.(reason).then(() => true, ignore(ShardError)) ??
    await putDeletionNotice(store, { ...loss, atMicros, reason }).then(
      () => true,
      ignoreArchiveError,
    ) ??
    false;
}
