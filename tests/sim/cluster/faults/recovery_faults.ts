/**
 * A fault of a simulated cluster: the majority is lost for good. An operator makes one folder a new cluster,
 * and gives the others empty disks, with which they join it.
 *
 * The operator takes the folder with the longest log of every shard, as the tool says. So nothing acknowledged
 * may be lost. Where none has all, the members are found again.
 *
 * @module
 */
import { recoverQuorum } from "../../../../server/node/lifecycle.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { SimClock } from "../../time/sim_clock.ts";
import { SimDisk } from "../../disk/sim_disk.ts";
import { dataDirectory } from "../../node/single_node.ts";
import type { SimMember } from "../sim_member.ts";
import { type ClusterNemesis, type Faults, isWhole, sleepExactly } from "./fault.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

const ledMsMax = 10_000;
const joinedMs = 6_000;

export const recoveryFaults: Faults = { "lost majority": loseMajority };

/** Terms and indexes of the last entries in a folder. */
interface Stand {
  readonly member: SimMember;
  /** Those of the table of members. */
  readonly members: readonly number[];
  /** By group. */
  readonly shards: ReadonlyMap<number, readonly number[]>;
}

/** Loses all members but one for good, if all are whole, and recovers the cluster from that one. */
export async function loseMajority(nemesis: ClusterNemesis): Promise<void> {
  if (!await isWhole(nemesis)) return;
  const { members } = nemesis;
  const applied = new Map(
    members.map((member) => [member, shardProgress(member.node) ?? []]),
  );
  for (const member of members) member.kill();
  const holders = members.filter(({ setting: { role } }) => role === "data");
  const stands: Stand[] = [];
  const lacking = new Set<SimMember>();
  for (const member of holders) {
    const { groups, lackingGroupIds } = await recover(nemesis, member, false);
    if (lackingGroupIds.length > 0) lacking.add(member);
    for (const { groupId, appliedIndex } of applied.get(member) ?? []) {
      // It may have been on its way out of the folder.
      const { lastIndex = nemesis.kind.replicaCount === undefined ? 0 : Infinity } =
        groups.find((group) => group.groupId === groupId) ?? {};
      if (lastIndex < appliedIndex) {
        nemesis.wrong(`${member.name} counts as one with ${lastIndex} of ${appliedIndex} entries`);
      }
    }
    const [[, members], ...shards] = groups.map(({ groupId, lastTerm, lastIndex }) =>
      [groupId, [lastTerm, lastIndex]] as const
    );
    stands.push({ member, members, shards: new Map(shards) });
  }
  // Of several shards each may have its newest entries on another member.
  const whole = stands.filter(({ member, shards }) =>
    // Founders that all start empty, with their old list, would rightly make a cluster of their own.
    member.setting.join === undefined && !lacking.has(member) &&
    stands.every((other) =>
      [...other.shards].every(([id, shard]) => !isBehind(shards.get(id) ?? [-1], shard))
    )
  );
  const [best] = whole.filter((stand) =>
    whole.every((other) => !isBehind(stand.members, other.members))
  );
  if (best === undefined) {
    for (const member of members) member.start();
    return;
  }
  const survivor = best.member;
  nemesis.note(survivor.name, "is what is left");
  await recover(nemesis, survivor, true);
  survivor.start();
  for (let waitedMs = 0; waitedMs < ledMsMax; waitedMs += 100) {
    if (survivor.node?.cluster.isDataLeader === true) break;
    await sleepExactly(nemesis, 100);
  }
  for (const member of members) {
    if (member === survivor) continue;
    member.replaceDisk();
    member.start();
  }
  await sleepExactly(nemesis, joinedMs);
}

function recover({ scheduler, random }: ClusterNemesis, member: SimMember, isConfirmed: boolean) {
  const clock = new SimClock(scheduler);
  const disk = new SimDisk(member.image, { clock });
  return recoverQuorum({
    disk,
    clock,
    random,
    logger: silentLogger,
    dataDirectory,
    isConfirmed,
    // It has the longest logs of the new shards too.
    isForced: true,
  });
}

function isBehind(left: readonly number[], right: readonly number[]): boolean {
  const at = left.findIndex((value, index) => value !== right[index]);
  return at >= 0 && left[at] < right[at];
}
