/**
 * The commits with which a standby changes what it follows: a former primary's shards begin to replay, or the cluster
 * moves to another timeline.
 *
 * @module
 */
import {
  isFollowing,
  type NextTimeline,
  offerOf,
  runWhenAdmitted,
  shardCallMsMax,
  ShardError,
} from "../../../sharding/backup/mod.ts";
import type { ReplayContext } from "./replay_context.ts";
import { catchUp } from "./shard_imports.ts";

/** Stores the timeline that the worker's next attempt replays. @throws {ShardError} */
export async function followTimeline(
  { node, source, signal }: ReplayContext,
  next: NextTimeline,
  position: number,
): Promise<void> {
  await node.commit({ kind: "follow_timeline", parent: source.past, position, next }, signal);
}

/** Replaces the write fences of a former primary with replay positions, unless that is done. @throws {ShardError} */
export async function rejoinShards(context: ReplayContext): Promise<void> {
  const { node, source: { demotion }, shards, calls, worker, clock } = context;
  if (demotion === undefined) return;
  const isPromoting = node.replay?.isEnding;
  const { id, version } = demotion;
  const offer = offerOf({ kind: "rejoin", id, version, worker }, {}, { isRemembered: true });
  const options = { clock, deadlineMs: clock.monotonicMs() + shardCallMsMax };
  const results = await calls.retry(
    () => Promise.all(shards.map(({ leader }) => runWhenAdmitted(leader, offer, options))),
    { ...options, effect: "idempotent" },
  );
  if (results.some(({ outcome }) => outcome !== "committed")) {
    throw new ShardError("contended", "Cannot follow yet: a transaction is still being settled");
  }
  await catchUp(context, options);
  // A shard that does not follow would look like an interrupted promotion, which the worker would then complete.
  if (isPromoting || shards.every(({ replica }) => isFollowing(replica.following))) return;
  const reason = "a shard was recovered or vacuumed after the switchover, so create a new standby";
  throw new ShardError("standby", `Cannot follow the new primary: ${reason}`);
}
