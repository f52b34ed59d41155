/**
 * Faults that strike sleeping groups. Most separate a leader from its majority, write through the majority, and read
 * at once through the old leader and a follower on its side. The run ends each fault afterwards.
 *
 * @module
 */
import { cut, cutHalfOpen, pauseInFlight } from "../faults/fault.ts";
import type { SimMember } from "../sim_member.ts";
import { holdersOf, type IdleRound } from "./idle_round.ts";

type AdminCommand = Parameters<NonNullable<SimMember["node"]>["cluster"]["run"]>[0];

/** By name. */
export const idleFaults: Readonly<Record<string, (round: IdleRound) => Promise<void>>> = {
  "idle: cut off the leader": isolate,
  "idle: leave the leader's connections half-open": async (round) => {
    cutHalfOpen(round.cluster, round.minority);
    await round.overwrite();
  },
  "idle: cut one way": async (round) => {
    const { victim, cluster: { members, network, random } } = round;
    const isDeaf = random.below(2) === 0;
    for (const { address } of members.filter((member) => member !== victim)) {
      network.cuts.add(isDeaf ? `${address}>${victim.address}` : `${victim.address}>${address}`);
    }
    await round.overwrite();
  },
  "idle: pause the leader": async (round) => {
    for (const member of round.minority) member.pause();
    await replaceAndResume(round);
  },
  "idle: pause the leader with responses in flight": async (round) => {
    const { cluster, victim } = round;
    for (const key of round.keys) round.beside(cluster.clients.get(victim, key));
    await pauseInFlight(cluster, victim, "quiet_heartbeats");
    for (const member of round.minority) member.pause();
    await replaceAndResume(round);
  },
  "idle: delay the responses to the leader": async (round) => {
    const { network, random } = round.cluster;
    network.lateMs.set(round.victim.address, 100 + random.below(400));
    round.read(round.minority);
    await round.sleep(random.below(600));
    cutHalfOpen(round.cluster, round.minority);
    await round.overwrite();
  },
  "idle: delay the frames to a node that lists": async (round) => {
    const { network, random, clients } = round.cluster;
    const { other, victim } = round;
    network.lateMs.set(other.address, 10 + random.below(60));
    for (const pauseMs of [1, 7]) round.repeat(pauseMs, () => clients.list(other));
    for (let count = 0; count < 4; count++) {
      await round.overwrite([victim]);
      await round.sleep(random.below(40));
    }
  },
  "idle: slow a follower's disk": async (round) => {
    round.other.latencyMs = 5 + round.cluster.random.below(60);
    for (let count = 0; count < 3; count++) await round.overwrite([round.victim]);
  },
  "idle: break a link, then the others": async (round) => {
    const { victim, other, cluster: { network } } = round;
    network.cuts.add(`${victim.address}>${other.address}`);
    network.cuts.add(`${other.address}>${victim.address}`);
    await round.sleep(4_500);
    round.read(holdersOf(round.cluster));
    await isolate(round);
  },
  "idle: reset a connection": async (round) => {
    const { victim, other, cluster: { network, random } } = round;
    const ends = random.below(2) === 0 ? [victim, other] : [other, victim];
    network.reset(ends[0].address, ends[1].address);
    await round.sleep(random.below(900));
    await isolate(round);
  },
  "idle: restart a follower beside a cut": async (round) => {
    cut(round.cluster, round.minority);
    round.other.kill();
    round.other.start();
    await round.overwrite();
  },
  "idle: stop the leader": async (round) => {
    await round.victim.stop();
    await round.overwrite();
  },
  "idle: sleep without a member": async (round) => {
    const { victim, other } = round;
    victim.kill();
    await round.overwrite();
    await round.sleep(2_000);
    await round.start(victim);
    round.read(round.minority);
    await round.sleep(round.cluster.random.below(300));
    other.kill();
    await round.overwrite([victim]);
  },
  "idle: lose, double and reorder frames": async (round) => {
    const { network, random } = round.cluster;
    Object.assign(network.weather, { lossShare: 15, doubleShare: 9, spreadMs: 40 });
    for (let count = 0; count < 2; count++) {
      await round.overwrite(holdersOf(round.cluster));
      await round.sleep(random.below(900));
    }
  },
  "idle: cut off the leader during a transfer": async (round) => {
    round.beside(administer(round, { kind: "transfer", to: round.other.name }));
    await round.sleep(3 * round.cluster.random.fraction());
    await isolate(round);
  },
  "idle: force a failover": async (round) => {
    cut(round.cluster, round.minority);
    round.beside(administer(round, { kind: "failover", to: round.other.name }));
    await round.overwrite();
  },
  "idle: cut off the leader during a split": async (round) => {
    const map = round.other.node?.cluster.shardMap;
    const shard = map?.idOf(map.shardOf(round.keys[0])) ?? 1;
    await administer(round, { kind: "split", shard });
    await round.sleep(round.cluster.random.below(400));
    await isolate(round);
    await round.sleep(2_000);
    await round.overwrite();
  },
};

async function isolate(round: IdleRound): Promise<void> {
  cut(round.cluster, round.minority);
  await round.overwrite();
}

/** Lets a paused minority go on after the others have replaced it. It has seen no sign of that. */
async function replaceAndResume(round: IdleRound): Promise<void> {
  cutHalfOpen(round.cluster, round.minority);
  await round.overwrite();
  for (const member of round.minority) member.resume();
  // Before, among and after the events that have waited.
  for (const delayMs of [0, 1, 20]) {
    round.read(round.minority);
    await round.sleep(delayMs);
  }
}

/** The command may fail: the faults do not depend on its outcome. */
async function administer({ other }: IdleRound, command: AdminCommand): Promise<void> {
  await other.node?.cluster.run(command, other.deadline(3_000)).catch(() => {});
}
