/**
 * Leadership transfers of single groups in a simulated cluster.
 *
 * @module
 */
import { metaGroupId } from "../../../../sharding/cluster/directory/data_folder.ts";
import { packBody } from "../../../../sharding/shard/rpc/group_calls.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import type { SimMember } from "../sim_member.ts";
import { type ClusterNemesis, sleepExactly } from "./fault.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

type Stage = Pick<ClusterNemesis, "scheduler" | "random" | "members">;

const transferMsMax = 500;

/** Draws the group of a shard that has a leader; the meta group if none has. */
export function drawShardGroup({ members, random }: Stage): number {
  const groupIds = members.flatMap(shardsLedBy);
  return groupIds.length === 0 ? metaGroupId : groupIds[random.below(groupIds.length)];
}

/** Asks the leader of a group to transfer it to another data node, and waits briefly for the outcome. */
export async function transferGroup(stage: Stage, groupId: number): Promise<void> {
  const { members, random } = stage;
  const leader = members.find((member) =>
    groupId === metaGroupId
      ? member.node?.cluster.isMetaLeader
      : shardsLedBy(member).includes(groupId)
  );
  const targets = members.filter((member) =>
    member !== leader && member.setting.role === "data" &&
    shardProgress(member.node)?.some((one) => groupId === metaGroupId || one.groupId === groupId)
  );
  if (leader === undefined || targets.length === 0) return;
  const target = targets[random.below(targets.length)];
  const body = new ByteWriter(16);
  body.varint(groupId);
  body.bytes(packBody(target.identity.nodeId));
  const deadline = target.deadline(transferMsMax);
  const call = target.node?.peers.call(leader.identity.nodeId, "transfer", body.view(), deadline);
  await Promise.race([call?.catch(() => {}), sleepExactly(stage, transferMsMax)]);
}

function shardsLedBy({ node }: SimMember): number[] {
  return (shardProgress(node) ?? []).flatMap(({ isLeader, groupId }) => isLeader ? groupId : []);
}
