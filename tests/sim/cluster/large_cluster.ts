/**
 * A simulated cluster of many nodes with default timing and no faults, for counting messages.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Node } from "../../../server/node/mod.ts";
import { leadersOf } from "../../../sharding/placement/placement.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { Scheduler } from "../time/scheduler.ts";
import { SimClock } from "../time/sim_clock.ts";
import { placedState, smallLog, writePlacedDisk } from "./placed_disks.ts";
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

const settleSecondsMax = 120;
const value = { bytes: new Uint8Array(256), contentType: "text/plain" };

/** Nodes whose shards are placed, with three replicas each. */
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
      founders: [],
      addressOf: (name) => `${name}:4513`,
      common: { retentionMs: 0, isNarrow: false },
      options: { log: smallLog },
      isHeadless: true,
      latencyMs: 0.2,
      shardCount,
      note: () => {},
      onFatal: (_member, error) => this.#failures.push(error),
    };
  }

  /** The nodes that are open. */
  get nodes(): Node[] {
    return this.members.flatMap(({ node }) => node ?? []);
  }

  /** Starts the nodes, and waits until each of them sees every leader at its planned node. */
  async start(nodeCount: number): Promise<void> {
    const { scheduler, shardCount } = this.#world;
    const state = placedState(nodeCount, shardCount);
    const clock = new SimClock(scheduler);
    for (const member of state.members) {
      const simulated = new SimMember(this.#world, { name: member.name, role: "data", rate: 1 });
      await scheduler.until(writePlacedDisk(simulated.image, { state, member, clock }));
      this.members.push(simulated);
    }
    for (const member of this.members) member.start();
    const leaders = leadersOf(state);
    const planned = state.shards?.current.map(({ groupId }) => leaders.get(groupId)) ?? [];
    for (let seconds = 1;; seconds++) {
      await scheduler.run(1_000);
      deepEqual(this.#failures, []);
      const views = this.members.map(({ node }) => node?.cluster.shardLeaders() ?? []);
      const left = planned.filter((id, shard) => views.some((view) => view[shard] !== id)).length;
      if (left === 0 && this.nodes.some(({ cluster }) => cluster.isMetaLeader)) return;
      const progress = `${left} leaders are not in place after ${seconds} simulated s`;
      ok(seconds < settleSecondsMax, progress);
      this.#onStep(progress);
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
}

function increment(counts: Map<string, number>, kind: string): Map<string, number> {
  return counts.set(kind, (counts.get(kind) ?? 0) + 1);
}
