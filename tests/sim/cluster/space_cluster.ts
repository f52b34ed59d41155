/**
 * A simulated cluster without faults, and a model of the data that it has to retain.
 *
 * @module
 */
import { deepEqual, equal, fail, ok } from "node:assert/strict";
import type { Node } from "../../../server/node/mod.ts";
import type { Command } from "../../../sharding/shard/api/database.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { Scheduler } from "../time/scheduler.ts";
import { tinyTree } from "../node/single_node.ts";
import { type MemberWorld, SimMember } from "./sim_member.ts";
import { SimNetwork } from "./sim_network.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

export interface SpaceSettings {
  readonly seed: number;
  readonly retentionMs?: number;
  readonly isAutovacuumOn?: boolean;
}

const kibibyte = 1_024;
/** What a table stores for a key besides the key and its value. */
const keyOverheadBytes = 48;
/** A table's smallest and largest key, and the last key of its last block. */
const repeatedKeyCount = 3;
const slackBytesPerShard = 4 * kibibyte;

/** One or three nodes with one or three shards, depending on the seed. */
export class SpaceCluster {
  readonly scheduler = new Scheduler();
  readonly random: SeededRandom;
  readonly members: SimMember[];
  /** The retained bytes of each key. */
  readonly retained = new Map<string, number>();
  readonly #over = new AbortController();
  readonly #failures: unknown[] = [];

  constructor({ seed, retentionMs = 1_000, isAutovacuumOn = true }: SpaceSettings) {
    const random = this.random = new SeededRandom(seed);
    const founders = Array.from({ length: seed % 4 === 3 ? 1 : 3 }, (_, index) => ({
      name: `n${index + 1}`,
      address: `n${index + 1}:4513`,
    }));
    const memtableSizeBytesMax = (16 << random.below(3)) * kibibyte;
    const world: MemberWorld = {
      over: this.#over.signal,
      scheduler: this.scheduler,
      random: random.fork("world"),
      network: new SimNetwork(this.scheduler, random.fork("network")),
      founders,
      addressOf: (name) => `${name}:4513`,
      common: { retentionMs, isNarrow: false },
      options: {
        retentionMs,
        upkeepMs: 1_000,
        sampleLookMs: 0,
        blockCacheBytes: 16 * kibibyte,
        raft: { quietAfterMs: 500 },
        tree: {
          ...tinyTree,
          isAutovacuumOn,
          memtableSizeBytesMax,
          level0FileCountCompact: 4,
          level0FileCountSlow: 12,
          level0FileCountStop: 24,
          level1SizeBytesMax: 64 * kibibyte,
          tableSizeBytesTarget: 32 * kibibyte,
        },
      },
      isHeadless: true,
      latencyMs: 0.2,
      shardCount: seed % 2 === 0 ? 1 : 3,
      note: () => {},
      onFatal: (_member, error) => this.#failures.push(error),
    };
    this.members = founders.map(({ name }) =>
      new SimMember(world, { name, role: "data", rate: 1 })
    );
    for (const member of this.members) member.start();
  }

  get nodes(): Node[] {
    return this.members.flatMap(({ node }) => node ?? []);
  }

  /** Waits until every node is open and the cluster takes writes. */
  async serve(): Promise<void> {
    for (const endMs = this.scheduler.nowMs + 30_000; this.scheduler.nowMs < endMs;) {
      await this.scheduler.run(500);
      if (this.nodes.length < this.members.length) continue;
      if (await this.run([{ kind: "delete", key: "up" }]).then(() => true, () => false)) return;
    }
    fail("The cluster does not serve");
  }

  /** Commits commands, a few at a time. With `isRemembered`, each leaves an idempotency record. */
  async run(commands: readonly Command[], { isRemembered = false } = {}): Promise<void> {
    const [member] = this.members;
    const commit = async (command: Command) => {
      const request = { id: this.random.bytes(16), fingerprint: new Uint8Array(16) };
      const options = { ...member.deadline(10_000), ...isRemembered && { request } };
      equal((await member.node?.database.run(command, options))?.outcome, "committed");
    };
    for (let first = 0; first < commands.length; first += 16) {
      await this.scheduler.until(Promise.all(commands.slice(first, first + 16).map(commit)));
    }
  }

  /** Writes a JSON document of about some size to each key. */
  put(
    keys: readonly string[],
    { sizeBytes, ttlMicros }: { sizeBytes: number; ttlMicros?: number },
  ): Promise<void> {
    return this.run(keys.map((key) => {
      const length = Math.ceil(sizeBytes * (0.5 + this.random.fraction()));
      const bytes = new TextEncoder().encode(JSON.stringify({ text: "x".repeat(length) }));
      // A key that expires has an entry in the expiry index too.
      const keyBytes = (ttlMicros === undefined ? 1 : 2) * (key.length + keyOverheadBytes);
      this.retained.set(key, keyBytes + bytes.length);
      return { kind: "put", key, value: { bytes, contentType: "application/json", ttlMicros } };
    }));
  }

  delete(keys: readonly string[]): Promise<void> {
    this.forget(keys);
    return this.run(keys.map((key) => ({ kind: "delete", key })));
  }

  forget(keys: readonly string[]): void {
    for (const key of keys) this.retained.delete(key);
  }

  async flush(nodes = this.nodes): Promise<void> {
    await this.scheduler.until(Promise.all(nodes.map((node) => node.flush())));
  }

  async restart(): Promise<void> {
    for (const member of this.members) member.kill();
    for (const member of this.members) member.start();
    await this.serve();
  }

  /**
   * Returns the table bytes of each node, without the retained keys that each table repeats in its footer and
   * index. Those are not dead data, and dominate a small table with long keys.
   */
  get sizes(): number[] {
    const keyLengthMax = Math.max(0, ...this.retained.keys().map((key) => key.length));
    const bytesOf = (level: { sizeBytes: number; tableCount: number }) =>
      level.sizeBytes - level.tableCount * repeatedKeyCount * keyLengthMax;
    return this.nodes.map((node) =>
      node.statistics().tree?.levels.reduce((sum, level) => sum + bytesOf(level), 0) ?? 0
    );
  }

  get boundBytes(): number {
    const retainedBytes = this.retained.values().reduce((sum, bytes) => sum + bytes, 0);
    return 2 * retainedBytes + slackBytesPerShard * shardProgress(this.nodes[0]).length;
  }

  /** Checks that every node falls to the bound in time. `meanwhile` runs about every second. */
  async expectBound(withinMs: number, meanwhile?: () => Promise<void>): Promise<void> {
    const endMs = this.scheduler.nowMs + withinMs;
    while (Math.max(...this.sizes) > this.boundBytes) {
      ok(this.scheduler.nowMs < endMs, `Tables take ${this.sizes}, above ${this.boundBytes} bytes`);
      await meanwhile?.();
      // Not the period of the upkeep: a leader that a write has just woken cannot raise the horizons of rules until it
      // has heard its followers, and writes in step with the upkeep could meet that moment each time.
      await this.scheduler.run(900);
    }
  }

  [Symbol.dispose](): void {
    for (const member of this.members) member.kill();
    this.#over.abort();
    deepEqual(this.#failures, []);
  }
}
