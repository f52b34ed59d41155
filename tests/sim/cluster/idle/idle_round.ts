/**
 * One round of an idle run: the node that it strikes, and the requests around the fault.
 *
 * @module
 */
import type { Random } from "../../../../storage/env/mod.ts";
import type { Scheduler } from "../../time/scheduler.ts";
import { sleepExactly } from "../faults/fault.ts";
import type { SimMember } from "../sim_member.ts";
import type { SimNetwork } from "../sim_network.ts";
import { type IdleClients, idleKeys } from "./idle_clients.ts";

/** The parts of an idle run that outlast its rounds. */
export interface IdleCluster {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly network: SimNetwork;
  readonly members: SimMember[];
  readonly clients: IdleClients;
  /** A node with data that may be cut off together with a leader and still leaves a majority of each group. */
  companionOf(leader: SimMember): SimMember | undefined;
}

/** A cluster with a majority must have done anything within this time. */
const progressMsMax = 30_000;

/** Repeats a test until it passes. @throws if that takes too long. */
export async function until(
  { scheduler }: Pick<IdleCluster, "scheduler">,
  what: string,
  test: () => boolean | Promise<boolean>,
): Promise<void> {
  const endMs = scheduler.nowMs + progressMsMax;
  while (!await test()) {
    if (scheduler.nowMs > endMs) throw new Error(`Not within ${progressMsMax} ms: ${what}`);
    await sleepExactly({ scheduler }, 20);
  }
}

/** Draws one of some values. */
export function oneOf<Value>(random: Random, values: readonly Value[]): Value {
  return values[random.below(values.length)];
}

/** Returns the members that answer clients. */
export function holdersOf({ members }: Pick<IdleCluster, "members">): SimMember[] {
  return members.filter(({ setting }) => setting.role !== "witness");
}

export class IdleRound {
  readonly cluster: IdleCluster;
  /** The leader of `keys` when the round began. */
  readonly victim: SimMember;
  readonly keys: readonly string[];
  /** The victim, and perhaps a follower that shares its fate. */
  readonly minority: readonly SimMember[];
  /** The other nodes with data. */
  readonly majority: readonly SimMember[];
  /** A voter among those. */
  readonly other: SimMember;
  readonly #pending: Promise<unknown>[] = [];
  #isOver = false;

  constructor(cluster: IdleCluster) {
    const { random } = cluster;
    const holders = holdersOf(cluster);
    const voters = holders.filter(({ setting }) => setting.role === "data");
    const known = oneOf(random, voters).node?.cluster;
    const leaderOf = (key: string) => known?.shardLeaders()[known.shardMap.shardOf(key)];
    const first = oneOf(random, idleKeys);
    this.cluster = cluster;
    this.victim = voters.find(({ identity }) => identity.nodeId === leaderOf(first)) ??
      oneOf(random, voters);
    this.keys = idleKeys.filter((key) => leaderOf(key) === leaderOf(first)).slice(0, 4);
    const companion = random.below(4) > 0 ? cluster.companionOf(this.victim) : undefined;
    this.minority = companion === undefined ? [this.victim] : [this.victim, companion];
    this.majority = holders.filter((member) => !this.minority.includes(member));
    this.other = oneOf(random, this.majority.filter((member) => voters.includes(member)));
  }

  sleep(durationMs: number): Promise<void> {
    return sleepExactly(this.cluster, durationMs);
  }

  /** Has the round wait for some work at its end. */
  beside(work: Promise<unknown>): void {
    this.#pending.push(work);
  }

  /** Repeats a request until the round ends, with a pause after each response. */
  repeat(pauseMs: number, request: () => Promise<unknown>): void {
    this.beside((async () => {
      for (; !this.#isOver; await this.sleep(pauseMs)) await request();
    })());
  }

  /** Starts reads of each kind. */
  read(through: readonly SimMember[], keys = this.keys): void {
    const { clients } = this.cluster;
    for (const member of through) {
      for (const key of keys) this.beside(clients.get(member, key));
      this.beside(clients.getMany(member, this.keys));
      this.beside(clients.list(member));
    }
  }

  /** Writes each key, some in a transaction with any other, and reads it everywhere as soon as it is acknowledged. */
  async overwrite(through = this.majority): Promise<void> {
    const { cluster } = this;
    const { random, clients } = cluster;
    await Promise.all(this.keys.map(async (key) => {
      const keys = [...new Set(random.below(4) === 0 ? [key, oneOf(random, idleKeys)] : [key])];
      await until(cluster, `a write of ${keys}`, () => clients.write(oneOf(random, through), keys));
      for (const member of holdersOf(cluster)) this.beside(clients.get(member, key));
      this.read([oneOf(random, this.minority), this.other], []);
    }));
  }

  async start(member: SimMember): Promise<void> {
    member.start();
    await until(this.cluster, `a start of ${member.name}`, () => member.node !== undefined);
  }

  /** Waits for all requests, while the fault lasts. */
  async end(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#pending);
  }
}
