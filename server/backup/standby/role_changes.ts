/**
 * The standby worker's part in changes of role and timeline.
 *
 * @module
 */
import type { Clock, Random } from "../../../storage/env/mod.ts";
import type { TimelineParent } from "../../../storage/mod.ts";
import {
  featureRefusal,
  type GateSources,
  isFollowing,
  isInUse,
  type MetaCommand,
  type NewTimeline,
  offerOf,
  ShardError,
  type StandbyState,
  whyUnconfirmed,
} from "../../../sharding/backup/mod.ts";
import { newTimelineName } from "../archiving/log_shipping.ts";
import type { FollowerConfig } from "./follower_config.ts";
import { catchUp } from "./shard_imports.ts";

const rejoinMsMax = 5_000;

/** Records the use of the feature `timelines`. Returns the reason if a member is too old for it. */
export async function enableTimelines(
  sources: GateSources,
  commit: (command: MetaCommand) => Promise<void>,
): Promise<string | undefined> {
  if (isInUse(sources, "timelines")) return undefined;
  const refusal = featureRefusal(sources, "timelines");
  if (refusal === undefined) await commit({ kind: "feature", feature: "timelines" });
  return refusal;
}

/** As {@linkcode enableTimelines}, but never at the cost of a member that is down and may run an older release. */
export async function enableTimelinesForAll(
  sources: GateSources,
  commit: (command: MetaCommand) => Promise<void>,
): Promise<string | undefined> {
  const reason = isInUse(sources, "timelines") ? undefined : whyUnconfirmed(sources, "timelines");
  if (reason === undefined) return await enableTimelines(sources, commit);
  return `Following a new timeline needs peer protocol 17, and ${reason}`;
}

/** Makes the shards of a former primary follow, unless they have done so already. @throws {ShardError} */
export async function rejoinShards(
  { demotion, isEnding }: StandbyState,
  config: Pick<FollowerConfig, "shards" | "calls" | "worker"> & { readonly clock: Clock },
): Promise<void> {
  if (demotion === undefined) return;
  const { shards, calls, worker, clock } = config;
  const { id, version } = demotion;
  const offer = offerOf({ kind: "rejoin", id, version, worker }, {}, { isRemembered: true });
  const options = { deadlineMs: clock.monotonicMs() + rejoinMsMax };
  const results = await calls.retry(
    () => Promise.all(shards.map(({ leader }) => leader.runStep(offer, options))),
    { ...options, effect: "idempotent" },
  );
  if (results.some(({ outcome }) => outcome !== "committed")) {
    throw new ShardError("contended", "Cannot follow yet: a transaction is still being settled");
  }
  await catchUp(config, options);
  // The worker would take such a shard for the start of a promotion, and complete it.
  if (!isEnding && !shards.every(({ replica }) => isFollowing(replica.following))) {
    const reason =
      "a shard was recovered or vacuumed after the switchover, so create a new standby";
    throw new ShardError("standby", `Cannot follow the new primary: ${reason}`);
  }
}

/** Returns the timeline that a standby begins with its promotion at `position`. */
export function timelineAfter(
  { past, isSwitchover, takeover }: StandbyState,
  { position, versionNow, targets, archiverId, random }: Pick<NewTimeline, "archiverId"> & {
    readonly position: number;
    readonly versionNow: number;
    readonly targets: readonly string[];
    readonly random: Random;
  },
): NewTimeline {
  const promotedAt = Math.max(versionNow, position);
  const parent: TimelineParent = {
    timeline: past,
    version: position,
    cause: isSwitchover === true ? "switchover" : "failover",
    promotedAt,
    ...takeover && { switchoverId: takeover.id },
  };
  const archives = targets.map((target) => ({ target, past: newTimelineName(promotedAt, random) }));
  return { parent, archives, archiverId };
}
