/**
 * The standbys of a primary, for its overview. The clusters have no connection, so each archiver reads the
 * registrations in its archive.
 *
 * @module
 */
import { withTimeLimit } from "../../../storage/env/mod.ts";
import { registeredStandbys } from "../../node/mod.ts";
import type { AppContext } from "../../http/context.ts";
import { NodeQuestion } from "../../http/node_question.ts";
import { described, nullable, objectSchema, time } from "../../wire/schemas.ts";
import type { TypeOf } from "../../wire/schema_types.ts";
import { timeText } from "../../wire/times.ts";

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

const listingMsMax = 1_500;

/** Returns a function that lists the standbys of all archives. Its result is null if an archive was not read. */
export function standbyLister(
  context: AppContext,
): (deadlineMs: number) => Promise<readonly ListedStandby[] | null> {
  const { clock, node } = context;
  const listings = new NodeQuestion<string, readonly ListedStandby[] | null>(context, {
    kind: "standbys",
    answer: async (archive) =>
      await withTimeLimit(listHere(context, archive), { clock, limitMs: listingMsMax }) ?? null,
  });
  return async (deadlineMs) => {
    const lists = await Promise.all(
      node.archives.states().map(async ({ target }) =>
        (await listings.ask(target, deadlineMs)).values().find((list) => list !== null)
      ),
    );
    return lists.every((list) => list !== undefined) ? lists.flat() : null;
  };
}

/** Returns nothing unless this node is the archiver and can read the archive. `log_shipping` reports why it cannot. */
async function listHere(
  { clock, node: { archives } }: AppContext,
  archive: string,
): Promise<readonly ListedStandby[] | undefined> {
  const store = archives.store(archive);
  const phase = archives.status(archive)?.phase;
  if (store === undefined || phase === undefined || phase === "waiting") return undefined;
  const standbys = await registeredStandbys(store, clock.wallMicros()).catch(() => undefined);
  return standbys?.map(({ clusterId, url, timeline, position, publishedAt, isHeld }) => ({
    clusterId,
    url,
    archive,
    timeline,
    replayedUpTo: position === 0 ? null : timeText(position),
    lastSeen: timeText(publishedAt),
    held: isHeld,
  }));
}
