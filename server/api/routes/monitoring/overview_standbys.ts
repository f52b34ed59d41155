/**
 * The standbys of a primary, for its overview. The clusters have no connection, so each archiver reads the
 * registrations in its archive.
 *
 * @module
 */
import type { AppContext } from "../../../requests/context/context.ts";
import { described, nullable, objectSchema, time } from "../../../formats/schemas.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";
import { timeText } from "../../../formats/times.ts";

export const registeredStandbySchema = objectSchema("RegisteredStandby", {
  clusterId: "string",
  url: described("string|null", "URL of one of its nodes; null before release 0.5.0"),
  archive: "string",
  timeline: "string",
  replayedUpTo: described(nullable(time), "As of `lastSeen`; null while it has no data"),
  lastSeen: described(time, "A running standby registers once a minute"),
  held: described("boolean", "True if its replay is delayed or paused"),
});

/** A standby in the overview. */
export type ListedStandby = TypeOf<typeof registeredStandbySchema>;

/** Lists the standbys of all archives. Returns null if an archive was not read. */
export async function listStandbys(
  { node }: AppContext,
  deadlineMs: number,
): Promise<readonly ListedStandby[] | null> {
  const lists = await Promise.all(
    node.archives.states().map(async (archive) => {
      const standbys = await node.upgrade.standbys(archive, deadlineMs).catch(String);
      if (typeof standbys === "string") return undefined;
      return standbys.map(({ clusterId, url, timeline, position, publishedAt, isHeld }) => ({
        clusterId,
        url,
        archive: archive.target,
        timeline,
        replayedUpTo: position === 0 ? null : timeText(position),
        lastSeen: timeText(publishedAt),
        held: isHeld,
      }));
    }),
  );
  return lists.every((list) => list !== undefined) ? lists.flat() : null;
}
