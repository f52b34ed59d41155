/**
 * Faults of a simulated cluster: clocks that are wrong, and machines that are suspended.
 *
 * @module
 */
import type { SimMember } from "../sim_member.ts";
import { anyOf, cut, type Faults, leaderOf, sleep, sleepExactly } from "./fault.ts";
import { strandOracle } from "./stranded_oracle.ts";

const dayMs = 86_400_000;
/** A node that still has no time after this long is at fault, even if other faults have delayed it. */
const startMsMax = 30_000;

export const clockFaults: Faults = {
  "wrong clock": async (nemesis) => {
    const { random } = nemesis;
    const member = random.below(2) === 0 ? leaderOf(nemesis) : anyOf(nemesis);
    const jumpsMs = [random.below(1_000) - 500, random.below(7_200_000) - 3_600_000, dayMs];
    const byMs = jumpsMs[random.below(jumpsMs.length)];
    nemesis.note(member.name, `its clock is wrong by ${byMs} ms`);
    member.jump(byMs);
    await sleep(nemesis, 8_000);
    member.jump(-byMs);
  },
  "all clocks jump": async (nemesis) => {
    nemesis.loseTime();
    // Less than answers are remembered: the time of a cluster that is started anew follows the jump.
    const byMs = nemesis.random.below(480_000) - 240_000;
    for (const member of nemesis.members) member.jump(byMs);
    await sleep(nemesis, 500);
  },
  "most clocks jump for a while": async (nemesis) => {
    const { members, random } = nemesis;
    const byMs = random.below(7_200_000) - 3_600_000;
    const right = random.below(2) === 0 ? anyOf(nemesis) : undefined;
    const wrong = members.filter((member) => member !== right);
    nemesis.note("nemesis", `clocks jump by ${byMs} ms, but for ${right?.name ?? "none"}`);
    // A cluster whose nodes are all still starting has no time yet, and accepts their clocks.
    const isStarting = ({ node, startedAtMs, world }: SimMember): boolean =>
      node === undefined ||
      (!node.parts.time.isSet && world.scheduler.nowMs - startedAtMs < startMsMax);
    if (members.every(isStarting)) nemesis.loseTime();
    for (const member of wrong) member.jump(byMs);
    // The time of the cluster runs on: nothing expires early.
    await sleep(nemesis, 6_000);
    for (const member of wrong) member.jump(-byMs);
  },
  "suspended machine": async (nemesis) => {
    const member = nemesis.random.below(4) > 0 ? leaderOf(nemesis) : anyOf(nemesis);
    const known = member.node?.cluster.members().filter(({ role }) => role !== "router") ?? [];
    const others = nemesis.members.filter((other) =>
      other !== member && other.node !== undefined && known.some(({ name }) => name === other.name)
    );
    // Only a majority can tell it how much time has passed.
    if (2 * others.length <= known.length) nemesis.loseTime();
    cut(nemesis, [member]);
    member.suspend();
    await sleep(nemesis, 4_500);
    member.resume();
    // Its connections are made anew.
    await sleepExactly(nemesis, 150);
    nemesis.network.cuts.clear();
  },
  "strand the oracle with a follower": strandOracle,
};
