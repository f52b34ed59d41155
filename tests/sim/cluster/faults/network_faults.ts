/**
 * Faults of a simulated cluster: ways between nodes that are cut, and frames that are lost, late or doubled.
 *
 * @module
 */
import { anyOf, cut, cutHalfOpen, type Faults, leaderOf, pauseInFlight, sleep } from "./fault.ts";

export const networkFaults: Faults = {
  "cut off the leader": async (nemesis) => {
    cut(nemesis, [leaderOf(nemesis)]);
    await sleep(nemesis, 5_000);
    nemesis.network.cuts.clear();
  },
  "cut off some": async (nemesis) => {
    cut(nemesis, nemesis.members.filter(() => nemesis.random.below(2) === 0));
    await sleep(nemesis, 5_000);
    nemesis.network.cuts.clear();
  },
  "cut one way": async (nemesis) => {
    const { network, members, random } = nemesis;
    const source = random.below(2) === 0 ? leaderOf(nemesis) : anyOf(nemesis);
    for (const other of members) {
      if (other !== source) network.cuts.add(`${source.address}>${other.address}`);
    }
    await sleep(nemesis, 4_000);
    network.cuts.clear();
  },
  "cut into a bridge": async (nemesis) => {
    const { network, members, random } = nemesis;
    const bridge = anyOf(nemesis);
    const sides = new Map(members.map((member) => [member, random.below(2)]));
    for (const from of members) {
      for (const to of members) {
        const isAcross = from !== bridge && to !== bridge && sides.get(from) !== sides.get(to);
        if (isAcross) network.cuts.add(`${from.address}>${to.address}`);
      }
    }
    await sleep(nemesis, 5_000);
    network.cuts.clear();
  },
  "flap": async (nemesis) => {
    for (let round = 0; round < 6; round++) {
      cut(nemesis, [anyOf(nemesis)]);
      await sleep(nemesis, 600);
      nemesis.network.cuts.clear();
      await sleep(nemesis, 600);
    }
  },
  "leave the leader's connections half-open": async (nemesis) => {
    cutHalfOpen(nemesis, [leaderOf(nemesis)]);
    await sleep(nemesis, 3_000);
    nemesis.network.cuts.clear();
  },
  "pause the leader with responses in flight": async (nemesis) => {
    const member = leaderOf(nemesis);
    await pauseInFlight(nemesis, member);
    cutHalfOpen(nemesis, [member]);
    await sleep(nemesis, 2_400);
    member.resume();
    await sleep(nemesis, 500);
    nemesis.network.cuts.clear();
  },
  "delay the frames to one node": async (nemesis) => {
    nemesis.network.lateMs.set(anyOf(nemesis).address, 20 + nemesis.random.below(600));
    await sleep(nemesis, 4_000);
    nemesis.network.lateMs.clear();
  },
  "lose frames": async (nemesis) => {
    nemesis.network.weather.lossShare = 3 + nemesis.random.below(20);
    await sleep(nemesis, 5_000);
    nemesis.network.weather.lossShare = 0;
  },
  "double frames": async (nemesis) => {
    nemesis.network.weather.doubleShare = 2 + nemesis.random.below(10);
    await sleep(nemesis, 5_000);
    nemesis.network.weather.doubleShare = 0;
  },
  "delay and reorder frames": async (nemesis) => {
    nemesis.network.weather.spreadMs = 20 + nemesis.random.below(300);
    await sleep(nemesis, 5_000);
    nemesis.network.weather.spreadMs = 0.4;
  },
};
