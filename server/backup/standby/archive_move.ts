/**
 * Lets a standby follow an archive that has moved, or whose URL has changed, without loading its data again.
 *
 * The cluster stores the URL that it follows. The worker's `--follow` replaces that URL if it has the standby's
 * timeline at least as far. An outdated flag therefore cannot return the standby to a stale copy.
 *
 * @module
 */
import { ArchiveError, hasTimelineRecord } from "../../../storage/mod.ts";
import type { ReplayContext } from "./replay_context.ts";
import { followTimeline, whyNoTimelines } from "./role_changes.ts";
import type { NamedArchive } from "./timeline_branches.ts";
import { listHistoryFrom } from "./timeline_end.ts";

/**
 * Stores the URL of `--follow`, from which the worker's next attempt then reads. Otherwise returns the objection.
 *
 * @param end The newest version that the stored archive is known to have had.
 * @throws {ShardError}
 */
export async function followMovedArchive(
  context: ReplayContext,
  { url, store }: NamedArchive,
  end: number,
): Promise<string | undefined> {
  const { past, pendingLog } = context.source;
  const obstacle = pendingLog ? "a pending log is being replayed" : whyNoTimelines(context.node);
  if (obstacle !== undefined) return obstacle;
  try {
    if (!await hasTimelineRecord(store, past)) return `that archive lacks timeline ${past}`;
    const { segments } = await listHistoryFrom(store, { past, position: end });
    if (segments.length === 0) return `that archive has an older copy of timeline ${past}`;
  } catch (error) {
    if (error instanceof ArchiveError) return error.message;
    throw error;
  }
  // A move is stored as a change to the same timeline, which keeps the last branch.
  const { position, ...branch } = context.source.branch ?? { position: 0, version: 0 };
  await followTimeline(context, { ...branch, from: url, timeline: past }, position);
  return undefined;
}
