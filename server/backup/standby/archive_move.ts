/**
 * Lets a standby follow an archive that has moved, or whose URL has changed, without loading its data again.
 *
 * The cluster stores the URL that it follows. The worker's `--follow` replaces it only if the standby's timeline
 * extends at least as far there. An outage can hide how far that is, so each move is stored and can be undone.
 * A promotion also checks the previous archive (`promotion_check.ts`).
 *
 * @module
 */
import { ArchiveError, hasTimelineRecord, newestEndOf } from "../../../storage/mod.ts";
import type { ReplayContext } from "./replay_context.ts";
import { followTimeline } from "./role_changes.ts";
import type { NamedArchive } from "./timeline_branches.ts";
import { listHistoryFrom } from "./timeline_end.ts";

/**
 * Switches the standby to another archive. Returns undefined on success, or the reason for not switching.
 *
 * @param end The version that the other archive must have. The previous archive must also be beyond the last move.
 * @throws {ShardError}
 */
export async function followMovedArchive(
  context: ReplayContext,
  { url, store }: NamedArchive,
  end: number,
): Promise<string | undefined> {
  const { past: timeline, pendingLog, from, lastMove } = context.source;
  const { replica } = context.node.config;
  if (pendingLog !== undefined) return "a pending log is being replayed";
  try {
    if (!await hasTimelineRecord(store, timeline)) return `that archive lacks timeline ${timeline}`;
    const endMin = url === lastMove?.from ? Math.max(end, lastMove.end + 1) : end;
    const { segments } = await listHistoryFrom(store, { past: timeline, position: endMin });
    if (segments.length === 0) return `that archive has an older copy of timeline ${timeline}`;
    const move = { lastMove: { from, end: newestEndOf(segments), at: replica.versionNow } };
    // A move is stored as a timeline change with a new URL, but with the same timeline and branch point.
    const { position, ...branch } = context.source.branch ?? { position: 0, version: 0 };
    await followTimeline(context, { ...branch, ...move, from: url, timeline }, position);
    return undefined;
  } catch (error) {
    if (error instanceof ArchiveError) return error.message;
    throw error;
  }
}
