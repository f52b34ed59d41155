/**
 * Faults of a simulated cluster: processes that end, stop for a while, or are restarted.
 *
 * @module
 */
import { anyOf, type Faults, leaderOf, sleep } from "./fault.ts";

export const processFaults: Faults = {
  "kill one": async (nemesis) => {
    const member = anyOf(nemesis);
    member.kill();
    await sleep(nemesis, 2_000);
    member.start();
  },
  "kill the leader": async (nemesis) => {
    const member = leaderOf(nemesis);
    member.kill();
    await sleep(nemesis, 2_500);
    member.start();
  },
  "kill all": async (nemesis) => {
    for (const member of nemesis.members) member.kill();
    await sleep(nemesis, 500);
    for (const member of nemesis.members) member.start();
  },
  "restart the leader or all at once": async (nemesis) => {
    const members = nemesis.random.below(2) === 0 ? [leaderOf(nemesis)] : nemesis.members;
    for (const member of members) member.kill();
    for (const member of members) member.start();
    await sleep(nemesis, 500);
  },
  "pause the leader": async (nemesis) => {
    const member = leaderOf(nemesis);
    member.pause();
    await sleep(nemesis, 4_000);
    member.resume();
  },
  "pause one": async (nemesis) => {
    const member = anyOf(nemesis);
    member.pause();
    await sleep(nemesis, 5_000);
    member.resume();
  },
  "rolling restart": async (nemesis) => {
    for (const member of [...nemesis.members]) {
      await Promise.race([member.stop(), sleep(nemesis, 3_000)]);
      member.kill();
      member.start();
      await sleep(nemesis, 1_500);
    }
  },
};
