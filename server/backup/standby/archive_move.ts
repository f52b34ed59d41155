/**
 * Lets a standby follow an archive that has moved, or whose URL has changed, without loading its data again.
 *
 * The cluster stores the URL that it follows. The worker's `--follow` replaces it only if the standby's timeline
 * extends at least as far there. An outdated flag therefore cannot return the standby to a stale copy.
 *
 * @module
 */
import { ArchiveError, hasTimelineRecord } from "../../../storage/mod.ts";
import type { ReplayContext } from "./replay_context.ts";
import { followTimeline, whyNoTimelines } from "./role_changes.ts";
import type { NamedArchive } from "./timeline_branches.ts";
import { listHistoryFrom } from "./timeline_end.ts";

/**
 * Switches the standby to the archive of `--follow`. Returns undefined on success, or the reason for not switching.
 *
 * @param end The newest version that the stored archive is known to have had.
 * @throws {ShardError}
 */
export async function followMovedArchive(
  context: ReplayContext,
  { url, store }: NamedArchive,
  end: number,
): Promise<string | undefined> {
  const { past: timeline, pendingLog } = context.source;
  const obstacle = pendingLog ? "a pending log is being replayed" : whyNoTimelines(context.node);
  if (obstacle !== undefined) return obstacle;
  try {
    if (!await hasTimelineRecord(store, timeline)) return `that archive lacks timeline ${timeline}`;
    const { segments } = await listHistoryFrom(store, { past: timeline, position: end });
    if (segments.length === 0) return `that archive has an older copy of timeline ${timeline}`;
  } catch (error) {
    if (error instanceof ArchiveError) return error.message;
    throw error;
  }
  // A move is stored as a timeline change with a new URL, but with the same timeline and branch point.
  const { position, ...branch } = context.source.branch ?? { position: 0, version: 0 };
  await followTimeline(context, { ...branch, from: url, timeline }, position);
  return undefined;
}
