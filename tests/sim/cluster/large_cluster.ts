/**
 * A simulated cluster of many nodes with default timing and no faults, for counting messages.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Node } from "../../../server/node/mod.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { Scheduler } from "../scheduler.ts";
import { Traffic } from "./dense/traffic.ts";
import { type MemberWorld, SimMember } from "./sim_member.ts";
import { SimNetwork } from "./sim_network.ts";

/** The peer traffic of one interval. A request and its response are two messages. */
export interface MessageCounts {
  seconds: number;
  messageCount: number;
  frameCount: number;
  sizeBytes: number;
  readonly byKind: Map<string, number>;
  /** Messages sent or received, by node ID and kind. */
  readonly byNode: Map<number, Map<string, number>>;
}

/** Puts of random keys at a constant rate. */
export interface PutLoad {
  readonly count: number;
  readonly perSecond: number;
  /** Sends each put to its leader instead of a random node. */
  readonly isRouted: boolean;
}

const replicaCount = 3;
const waitMsMax = 900_000;
const value = { bytes: new Uint8Array(256), contentType: "text/plain" };
/** Small files, because all disks are in memory. */
const log = { segmentSizeBytes: 1_048_576, frameSizeBytesMax: 524_288 };

/** Starts with three nodes and grows as an operator would: by joins and a rebalance. */
export class LargeCluster {
  readonly scheduler: Scheduler = new Scheduler();
  readonly members: SimMember[] = [];
  readonly #world: MemberWorld;
  readonly #over = new AbortController();
  readonly #failures: unknown[] = [];
  readonly #onStep: (text: string) => void;

  constructor(shardCount: number, onStep: (text: string) => void = () => {}) {
    const random = new SeededRandom(1);
    this.#onStep = onStep;
    this.#world = {
      over: this.#over.signal,
      scheduler: this.scheduler,
      random,
      network: new SimNetwork(this.scheduler, random.fork("network")),
      founders: ["n1", "n2", "n3"].map((name) => ({ name, address: `${name}:4513` })),
      addressOf: (name) => `${name}:4513`,
      common: { retentionMs: 0, isNarrow: false },
      options: { log },
      latencyMs: 0.2,
      shardCount,
      replicaCount,
      isUpgraded: true,
      note: () => {},
      onFatal: (_member, error) => this.#failures.push(error),
    };
  }

  /** The nodes that are open. */
  get nodes(): Node[] {
    return this.members.flatMap(({ node }) => node ?? []);
  }

  /** Adds nodes, and waits until the replicas have moved. */
  async growTo(nodeCount: number): Promise<void> {
    for (const count of this.members.length === 0 ? [replicaCount, nodeCount] : [nodeCount]) {
      while (this.members.length < count) {
        const { length } = this.members;
        const join = length < replicaCount ? undefined : () => "n1:4513";
        const member = new SimMember(this.#world, {
          name: `n${length + 1}`,
          role: "data",
          rate: 1,
          join,
        });
        this.members.push(member);
        member.start();
      }
      await this.#untilNone("nodes are starting", () => count - this.nodes.length);
      await this.#rebalance();
    }
  }

  /** Counts the messages that are sent during `work`. */
  async count(work: () => Promise<void>): Promise<MessageCounts> {
    const { network, scheduler } = this.#world;
    const counts: MessageCounts = {
      seconds: 0,
      messageCount: 0,
      frameCount: 0,
      sizeBytes: 0,
      byKind: new Map(),
      byNode: new Map(),
    };
    const traffic = new Traffic();
    using _ = traffic.delay(({ source, target, name, form }) => {
      const kind = name || form;
      counts.messageCount++;
      increment(counts.byKind, kind);
      for (const id of [source, target]) {
        counts.byNode.set(id, increment(counts.byNode.get(id) ?? new Map(), kind));
      }
      return 0;
    });
    network.tap = (frame, way) => {
      counts.frameCount++;
      counts.sizeBytes += frame.length;
      return traffic.tap(frame, way);
    };
    const startMs = scheduler.nowMs;
    await work();
    network.tap = undefined;
    counts.seconds = (scheduler.nowMs - startMs) / 1_000;
    return counts;
  }

  /** Runs a load. Rejects unless every put commits. */
  async put({ count, perSecond, isRouted }: PutLoad): Promise<void> {
    const { random, scheduler } = this.#world;
    const { cluster } = this.nodes[0];
    const leaders = cluster.shardLeaders()
      .map((id) => this.members.find(({ identity }) => identity.nodeId === id));
    const puts = Array.from({ length: count }, async (_, index) => {
      await new Promise<void>((resolve) => scheduler.after(index * 1_000 / perSecond, resolve));
      const key = `k/${random.below(1e9)}`;
      const member = isRouted
        ? leaders[cluster.shardMap.shardOf(key)]
        : this.members[random.below(this.members.length)];
      const result = await member?.node?.database.run(
        { kind: "put", key, value },
        member.deadline(5_000),
      );
      equal(result?.outcome, "committed");
    });
    await scheduler.until(Promise.all(puts));
  }

  [Symbol.dispose](): void {
    for (const member of this.members) member.kill();
    this.#over.abort();
  }

  async #rebalance(): Promise<void> {
    const { cluster } = this.nodes[0];
    const deadline = () => this.members[0].deadline(30_000);
    const leaderless = () => cluster.shardLeaders().filter((id) => id === undefined).length;
    await this.#untilNone("shards have no leader", leaderless);
    await this.#untilNone(
      "rebalance is refused",
      async () =>
        (await cluster.run({ kind: "rebalance", replicaCount }, deadline())).isDone ? 0 : 1,
    );
    await this.#untilNone("shards are moving", async () =>
      (await cluster.shards(deadline()))
        .filter(({ replicas, leader }) => !leader || replicas.some(({ move }) => move)).length);
  }

  async #untilNone(what: string, count: () => number | Promise<number>): Promise<void> {
    const { scheduler } = this;
    for (const endMs = scheduler.nowMs + waitMsMax;;) {
      await scheduler.run(1_000);
      deepEqual(this.#failures, []);
      const left = await scheduler.until(Promise.resolve(count()));
      if (left === 0) return;
      ok(scheduler.nowMs < endMs, `${left} ${what}`);
      this.#onStep(`${Math.round(scheduler.nowMs / 1_000)} simulated s: ${left} ${what}`);
    }
  }
}

function increment(counts: Map<string, number>, kind: string): Map<string, number> {
  return counts.set(kind, (counts.get(kind) ?? 0) + 1);
}
