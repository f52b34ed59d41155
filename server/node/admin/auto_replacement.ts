/**
 * Replaces a data node that has been unreachable for longer than the cluster setting `autoReplaceAfter` by a learner.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import { coverageMark, type Deadline, raceWindow } from "../../../storage/env/mod.ts";
import { type ClusterParts, proposeMeta, shardInNeedOf } from "../../../sharding/cluster/parts.ts";
import { idsCalled } from "../../../sharding/cluster/state/machines.ts";

/**
 * Replaces at most one node, preferably by a learner in its zone. Runs on the leader of the meta group.
 *
 * @param lostSinceMs The time of the last connection to each unreachable member.
 */
export async function replaceDeadNode(
  parts: ClusterParts,
  lostSinceMs: ReadonlyMap<NodeId, number>,
  options: Deadline,
): Promise<void> {
  const { machine, clock, channel } = parts;
  const { members, settings: { autoReplaceAfterMs } } = machine.state;
  if (autoReplaceAfterMs === 0) return;
  const isReplaceable = (nodeId: NodeId): boolean =>
    clock.monotonicMs() - (lostSinceMs.get(nodeId) ?? Infinity) >= autoReplaceAfterMs &&
    shardInNeedOf(parts, nodeId) === undefined;
  // A node is replaced together with its data threads, each of which is a member.
  const dead = members.find(({ name, role, isExpected, machine }) =>
    role === "data" && !isExpected && machine === undefined &&
    idsCalled(members, name).every(isReplaceable)
  );
  if (dead === undefined) return;
  const spares = members.filter(({ nodeId, role, isExpected, isDraining }) =>
    role === "learner" && !isExpected && !isDraining && channel.isConnected(nodeId)
  );
  const spare = spares.find(({ zone }) => zone === dead.zone) ?? spares.at(0);
  if (spare === undefined) return;
  const seconds = Math.round(autoReplaceAfterMs / 1_000);
  const reason = `${dead.name} was unreachable for ${seconds} s; ${spare.name} replaces it`;
  await raceWindow("replacement");
  const command = { kind: "replace", nodeId: dead.nodeId, spareId: spare.nodeId, reason } as const;
  const { isDone } = await proposeMeta(parts, command, options);
  coverageMark("race lost: replacement", !isDone);
}
