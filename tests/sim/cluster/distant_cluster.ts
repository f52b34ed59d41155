/**
 * A simulated cluster with a delay between its nodes, whose latencies are counted in round trips.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import type { SimMember } from "./sim_member.ts";

/** One request of a client. */
export type Operation = (member: SimMember, key: string) => Promise<unknown>;

export const write: Operation = async (member, key) => {
  const result = await member.node?.database.run({ kind: "delete", key }, member.deadline(5_000));
  equal(result?.outcome, "committed");
};

export const read: Operation = async (member, key) => {
  ok(await member.node?.database.get(key, member.deadline(5_000)));
};

export class DistantCluster extends PlainCluster {
  readonly #roundTripMs: number;
  readonly #keys = new SeededRandom(1);

  constructor(roundTripMs: number, layout: Partial<PlainLayout>, seed = 1) {
    super(seed, { roles: ["data", "data", "data"], shardCount: 6, ...layout });
    this.#roundTripMs = roundTripMs;
  }

  /** Balances the leaders, then delays the network and lets adaptive delays settle. */
  async start(): Promise<void> {
    await this.settle();
    this.network.weather.delayMs = this.#roundTripMs / 2;
    await this.roundTrips(write, {
      clientCount: 3,
      requestCount: Math.ceil(8_000 / this.#roundTripMs),
    });
  }

  /** Returns the mean latency of closed-loop clients, each of which visits all nodes in turn. */
  async roundTrips(
    operation: Operation,
    { clientCount = 24, requestCount = 12 } = {},
  ): Promise<number> {
    const { members, scheduler } = this;
    let totalMs = 0;
    const clients = Array.from({ length: clientCount }, async (_, client) => {
      for (let at = client; at < client + requestCount; at++) {
        const member = members[at % members.length];
        // Clients of a real cluster do not run in lockstep.
        await member.clock?.sleep(1 + this.#keys.below(5));
        const startMs = scheduler.nowMs;
        await operation(member, `k/${this.#keys.below(1e9)}`);
        totalMs += scheduler.nowMs - startMs;
      }
    });
    await scheduler.until(Promise.all(clients), 600_000);
    return totalMs / (clientCount * requestCount * this.#roundTripMs);
  }
}
