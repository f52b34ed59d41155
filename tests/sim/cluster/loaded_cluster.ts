/**
 * A simulated cluster whose nodes each have one thread, on which every write costs CPU time.
 *
 * The costs are far above the real ones, so that few writes saturate a thread.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import type { NodeUsage } from "../../../server/node/mod.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import type { SimMember } from "./sim_member.ts";
import { leadsShardOf } from "./workload_tools.ts";

/** CPU time of a write on its leader, and on each follower. One leader manages 5 writes per second, three manage 10. */
const leaderMs = 200;
const followerMs = 50;
const coreCount = 2;

/** The work of one node so far. */
interface Thread {
  costMs: number;
  /** When it will have done that work. */
  freeAtMs: number;
  requestCount: number;
}

/** The clients of a phase. */
export interface Load {
  readonly clientCount: number;
  /** Shortest time between two writes of a client. */
  readonly periodMs?: number;
  /** Set to charge for the writes without running them, which makes long phases cheap. */
  readonly isCostOnly?: boolean;
}

/** Three data nodes with three shards, unless the layout says otherwise. */
export class LoadedCluster extends PlainCluster {
  /** Set while other programs use all idle CPU of the machines. */
  isMachineBusy = false;
  /** The part of a core that a node gets, if it is limited. Set it before any load. */
  readonly cpuShares = new Map<SimMember, number>();
  readonly #threads = new Map<SimMember, Thread>();
  #writeCount = 0;

  constructor(layout: Partial<PlainLayout> = {}) {
    super(1, {
      roles: ["data", "data", "data"],
      shardCount: 3,
      isHeadless: true,
      options: { sampleLookMs: 0 },
      usageOf: (member) => this.#usageOf(member),
      ...layout,
    });
  }

  /** The names of the running nodes that lead a shard. */
  get leaders(): string[] {
    return this.members.filter(({ isLeading }) => isLeading).map(({ name }) => name);
  }

  get oracle(): SimMember {
    const oracle = this.members.find(({ node }) => node?.cluster.isMetaLeader);
    if (oracle === undefined) throw new Error("The meta group has no leader");
    return oracle;
  }

  /** Returns the layout, its cause, and the terms of the shards, as the oracle's node sees them. */
  async status(): Promise<{ readonly layout: string; readonly terms: readonly number[] }> {
    const { oracle } = this;
    const view = await this.scheduler.until(
      Promise.resolve(oracle.node?.cluster.view(oracle.deadline(1_000))),
    );
    return {
      layout: `${view?.leaderLayout?.layout}: ${view?.leaderLayout?.cause}`,
      terms: view?.shards.map(({ term }) => term) ?? [],
    };
  }

  /** Runs closed-loop clients. Returns the writes per second. */
  async load(
    durationMs: number,
    { clientCount, periodMs = 0, isCostOnly = false }: Load,
  ): Promise<number> {
    const { scheduler } = this;
    const endMs = scheduler.nowMs + durationMs;
    let count = 0;
    const clients = Array.from({ length: clientCount }, async () => {
      while (scheduler.nowMs < endMs) {
        await Promise.all([this.#write(isCostOnly), this.#sleep(periodMs)]);
        if (scheduler.nowMs <= endMs) count++;
      }
    });
    await scheduler.until(Promise.all(clients), 2 * durationMs);
    return count * 1_000 / durationMs;
  }

  /** Counts requests that cost nothing, at the given rates per second of the members. */
  async receive(durationMs: number, rateOf: (member: SimMember) => number): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += 1_000) {
      for (const member of this.members) this.#threadOf(member).requestCount += rateOf(member);
      await this.scheduler.run(1_000);
    }
  }

  async #write(isCostOnly: boolean): Promise<void> {
    const running = this.members.filter(({ node }) => node !== undefined);
    const key = `key${this.#writeCount}`;
    const entry = running[this.#writeCount++ % running.length];
    this.#threadOf(entry).requestCount++;
    await Promise.all(
      running.map((member) =>
        this.#compute(member, leadsShardOf(member, key) ? leaderMs : followerMs)
      ),
    );
    if (isCostOnly) return;
    const result = await entry.node?.database.run({ kind: "delete", key }, entry.deadline(5_000));
    equal(result?.outcome, "committed");
  }

  #compute(member: SimMember, cpuMs: number): Promise<void> {
    const costMs = cpuMs / (this.cpuShares.get(member) ?? 1);
    const { nowMs } = this.scheduler;
    const thread = this.#threadOf(member);
    thread.costMs += costMs;
    thread.freeAtMs = Math.max(thread.freeAtMs, nowMs) + costMs;
    return this.#sleep(thread.freeAtMs - nowMs);
  }

  #usageOf(member: SimMember): NodeUsage {
    const { nowMs } = this.scheduler;
    const { costMs, freeAtMs, requestCount } = this.#threadOf(member);
    const occupiedSeconds = (costMs - Math.max(0, freeAtMs - nowMs)) / 1_000;
    const seconds = occupiedSeconds * (this.cpuShares.get(member) ?? 1);
    const idleSeconds = this.isMachineBusy ? 0 : coreCount * nowMs / 1_000 - seconds;
    return {
      threadSeconds: seconds,
      processSeconds: seconds,
      waitSeconds: occupiedSeconds - seconds,
      coreCount,
      idleSeconds,
      requestCount,
    };
  }

  #threadOf(member: SimMember): Thread {
    const thread = this.#threads.get(member) ?? { costMs: 0, freeAtMs: 0, requestCount: 0 };
    this.#threads.set(member, thread);
    return thread;
  }

  #sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => this.scheduler.after(delayMs, resolve));
  }
}
