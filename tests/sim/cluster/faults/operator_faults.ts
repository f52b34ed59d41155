/**
 * Faults of a simulated cluster: what operators do at any time: leaders and members change, VACUUM runs.
 *
 * @module
 */
import { metaGroupId } from "../../../../sharding/cluster/directory/data_folder.ts";
import { quiet } from "../../crashes/script.ts";
import { firstPort } from "../sim_member.ts";
import {
  administer,
  anyOf,
  type ClusterNemesis,
  type Faults,
  isIntact,
  sleep,
  sleepExactly,
} from "./fault.ts";
import { drawShardGroup, transferGroup } from "./transfers.ts";

export const operatorFaults: Faults = {
  "transfer": async (nemesis) => {
    await administer(nemesis, { kind: "transfer" });
  },
  "transfer a shard": (nemesis) => transferGroup(nemesis, drawShardGroup(nemesis)),
  "transfer the oracle": (nemesis) => transferGroup(nemesis, metaGroupId),
  "transfer back to back": async (nemesis) => {
    const { random } = nemesis;
    const groupIds = [metaGroupId, drawShardGroup(nemesis)];
    for (let leftCount = 3 + random.below(6); leftCount > 0; leftCount--) {
      await transferGroup(nemesis, groupIds[random.below(groupIds.length)]);
      await sleepExactly(nemesis, random.below(2) === 0 ? 5 : random.below(150));
    }
  },
  "failover": async (nemesis) => {
    await administer(nemesis, { kind: "failover", to: anyOf(nemesis).name });
  },
  "drain": async (nemesis) => {
    const { name } = anyOf(nemesis);
    await administer(nemesis, { kind: "drain", name, isEmptying: true });
    await sleep(nemesis, 1_500);
    await administer(nemesis, { kind: "undrain", name });
  },
  "join": async (nemesis) => {
    nemesis.join(nemesis.random.below(2) === 0 ? "data" : "learner");
    await sleep(nemesis, 3_000);
  },
  "remove": async (nemesis) => {
    const { members } = nemesis;
    if (members.length <= 3 || !await isIntact(nemesis)) return;
    const removed = members[nemesis.random.below(members.length)];
    if (!await remove(nemesis, removed.name)) return;
    await sleep(nemesis, 1_000);
    removed.kill();
    members.splice(members.indexOf(removed), 1);
  },
  "remove two at once, one dead": async (nemesis) => {
    const { members } = nemesis;
    if (members.length < 4 || !await isIntact(nemesis)) return;
    const dead = anyOf(nemesis);
    dead.kill();
    await sleep(nemesis, 1_000);
    const others = members.filter((member) => member !== dead);
    const first = nemesis.random.below(others.length);
    const removed = [others[first], others[(first + 1) % others.length]];
    await Promise.all(removed.map(async (member) => {
      if (!await remove(nemesis, member.name)) return;
      // At once: whoever was told that it is done may do so.
      member.kill();
      members.splice(members.indexOf(member), 1);
    }));
    await sleep(nemesis, 2_000);
    dead.start();
  },
  "move one": async (nemesis) => {
    const member = anyOf(nemesis);
    member.kill();
    member.port++;
    // Once all addresses have changed, no member may know a valid one. The manual demands a new list for that.
    const { members } = nemesis;
    if (members.every(({ port }) => port !== firstPort)) {
      member.listedAddresses = new Map(members.map(({ name, address }) => [name, address]));
    }
    await sleep(nemesis, 1_000);
    member.start();
  },
  "vacuum": async (nemesis) => {
    const { node } = anyOf(nemesis);
    if (node === undefined) return;
    const vacuuming = node.vacuum().then(() => node.purgeLog({ deadlineMs: 0 }));
    await Promise.race([quiet(vacuuming), sleep(nemesis, 3_000)]);
  },
};

/** Returns whether a member may be stopped. A slow copy is cancelled, or the removal would end during another fault. */
async function remove(nemesis: ClusterNemesis, name: string): Promise<boolean> {
  const isCopying = (): boolean =>
    nemesis.members.some(({ node }) =>
      node?.cluster.members().some((member) => member.name === name && member.isEmptying)
    );
  for (let count = 0; count < 3; count++) {
    if (await administer(nemesis, { kind: "remove", name, isForced: false })) return true;
    if (!isCopying()) return false;
  }
  await administer(nemesis, { kind: "undrain", name });
  return false;
}
