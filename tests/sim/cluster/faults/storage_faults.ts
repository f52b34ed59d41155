/**
 * Faults of a simulated cluster: disks that are slow, full or fail, and machines that lose power.
 *
 * @module
 */
import { damages, processKill } from "../../disk/disk_damage.ts";
import { drawDiskOperation } from "../../node/nemesis.ts";
import { drawOne, drawSize } from "../../configuration/configuration.ts";
import { anyOf, type Faults, leaderOf, sleep, sleepExactly } from "./fault.ts";

export const storageFaults: Faults = {
  "power loss of one": async (nemesis) => {
    const member = anyOf(nemesis);
    member.kill(damages[nemesis.random.below(damages.length)]);
    await sleep(nemesis, 1_500);
    member.start();
  },
  "power loss of all": async (nemesis) => {
    for (const member of nemesis.members) {
      member.kill(damages[nemesis.random.below(damages.length)]);
    }
    await sleep(nemesis, 500);
    for (const member of nemesis.members) member.start();
  },
  "crashes during disk operations": async (nemesis) => {
    const { random } = nemesis;
    const some = random.below(3) === 0 ? nemesis.members : [leaderOf(nemesis)];
    await Promise.all(some.map(async (member) => {
      // The later crashes interrupt a recovery, or follow it closely.
      for (let leftCount = drawSize(random, 1, 4); leftCount > 0; leftCount--) {
        await Promise.race([
          member.disk?.nextOperation(drawDiskOperation(random)),
          sleep(nemesis, 1_000),
        ]);
        await sleepExactly(nemesis, 0);
        member.kill(random.below(2) === 0 ? processKill : drawOne(random, damages));
        member.start();
      }
    }));
  },
  "slow disk": async (nemesis) => {
    const member = anyOf(nemesis);
    member.latencyMs = 10 + nemesis.random.below(1_000);
    await sleep(nemesis, 4_000);
    member.latencyMs = member.world.latencyMs;
  },
  "slow disks on all nodes": async (nemesis) => {
    const latencyMs = 100 + nemesis.random.below(1_100);
    for (const member of nemesis.members) member.latencyMs = latencyMs;
    await sleep(nemesis, 3 * latencyMs);
    const leader = leaderOf(nemesis);
    leader.kill();
    await sleep(nemesis, 10 * latencyMs);
    for (const member of nemesis.members) member.latencyMs = member.world.latencyMs;
    leader.start();
  },
  "full disk": async (nemesis) => {
    const { disk } = anyOf(nemesis);
    if (disk === undefined) return;
    disk.isFullLate = nemesis.random.below(2) === 0;
    disk.capacityBytes = disk.usedBytes() + nemesis.random.below(8_000);
    await sleep(nemesis, 4_000);
    disk.capacityBytes = Infinity;
  },
  "full disk while one is away": async (nemesis) => {
    const away = anyOf(nemesis);
    away.kill();
    const { disk } = anyOf(nemesis);
    if (disk !== undefined) {
      disk.isFullLate = nemesis.random.below(2) === 0;
      disk.capacityBytes = disk.usedBytes() + nemesis.random.below(4_000);
    }
    await sleep(nemesis, 6_000);
    // In one half of the cases the one that was away is what helps.
    if (nemesis.random.below(2) === 0) {
      away.start();
      await sleep(nemesis, 3_000);
    }
    if (disk !== undefined) disk.capacityBytes = Infinity;
    away.start();
  },
  "failed disk operation": async (nemesis) => {
    const member = anyOf(nemesis);
    member.disk?.faults.add(drawDiskOperation(nemesis.random));
    await sleep(nemesis, 3_000);
    member.disk?.faults.clear();
    member.start();
  },
};
