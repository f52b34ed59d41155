/**
 * The version of the last forced recovery. A read below it may have seen writes that are lost, so a range check
 * with its version fails. One version counts for all shards, because most ranges span all of them.
 *
 * A node may use its own copy of the meta state once that includes its joining: `give-up` resumes no shard before
 * every member has stored the command, and `recover-quorum` leaves no other member.
 *
 * @module
 */
import { ConsensusError } from "../../consensus/mod.ts";
import type { Clock, Deadline } from "../../storage/env/mod.ts";
import type { ClusterParts } from "./parts.ts";
import { memberOfId } from "./state/meta_state.ts";

interface Sources extends Pick<ClusterParts, "machine"> {
  readonly time: Pick<Clock, "wallMicros">;
}

/** Returns the version as far as this node knows it; 0 if there was no forced recovery. */
export function knownRecoveredVersion(
  { machine: { state }, time }: Sources,
): number {
  if (state.recoveredVersion !== undefined) return state.recoveredVersion;
  // Before peer protocol 15, a recovery left only an event, with the time of a clock that may have been wrong.
  const { atMicros = 0 } = state.events.findLast(({ kind }) => kind === "recovered") ?? {};
  return atMicros <= time.wallMicros() ? atMicros : 0;
}

/** Returns a version that covers each recovery whose shards this node has used. @throws {ShardError} */
export function recoveredVersion(
  parts: Sources & Pick<ClusterParts, "identity" | "calls">,
  { deadlineMs }: Deadline,
): Promise<number> {
  const { machine, calls, identity: { clusterId, nodeId } } = parts;
  return calls.retry(() => {
    const { state } = machine;
    const hasJoined = state.clusterId === clusterId && state.nextNodeId > nodeId &&
      memberOfId(state, nodeId)?.isExpected !== true;
    if (hasJoined) return Promise.resolve(knownRecoveredVersion(parts));
    const message = "Cannot check a range: the node has not received the cluster's metadata";
    return Promise.reject(new ConsensusError("not_leader", message));
  }, { deadlineMs, effect: "read" });
}
