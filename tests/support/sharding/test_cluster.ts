/**
 * Three nodes over memory disks and a network in memory, for tests of what they do together.
 * Time is virtual, and passes by itself while the cluster is open.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { Node } from "../../../server/node/lifecycle.ts";
import type { Database } from "../../../server/node/mod.ts";
import type { NodeOptions } from "../../../server/node/options.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { MemoryHub } from "../../consensus/memory_transport.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { FlowingClock } from "../../sim/time/flowing_clock.ts";
import { MemoryDisk } from "../storage/memory_disk.ts";
import { dataDirectory } from "./test_node.ts";

const names = ["a", "b", "c"];
const founders = names.map((name) => ({ name, address: `${name}:4513` }));

/** Three nodes, `a`, `b` and `c`, all founders. */
export class TestCluster {
  readonly clock: FlowingClock;
  readonly hub: MemoryHub;
  readonly nodes = new Map<string, Node>();
  readonly #disks = new Map<string, MemoryDisk>();
  readonly #options: Partial<NodeOptions>;
  readonly #shardCount: number;
  readonly #fatal: unknown[] = [];
  #startCount = 0;

  private constructor(options: Partial<NodeOptions>, shardCount: number) {
    this.#shardCount = shardCount;
    this.clock = new FlowingClock();
    // Without a delay, a client that asks again and again would stop the time.
    this.hub = new MemoryHub(this.clock, { delayMs: 0.25 });
    this.#options = { log: { segmentSizeBytes: 1_048_576 }, ...options };
  }

  /** Opens the three, and waits until every shard has a leader. */
  static async open(options: Partial<NodeOptions> = {}, shardCount = 1): Promise<TestCluster> {
    const cluster = new TestCluster(options, shardCount);
    // The coordinator comes last: all others have claimed, and wait.
    await Promise.all(
      names.map((name, place) =>
        cluster.clock.sleep(40 * (names.length - place)).then(() => cluster.start(name))
      ),
    );
    await cluster.leaders();
    return cluster;
  }

  /** A deadline that no test reaches. */
  get soon(): { deadlineMs: number } {
    return { deadlineMs: this.clock.monotonicMs() + 30_000 };
  }

  /** Opens a node that is closed. */
  async start(name: string): Promise<void> {
    const { clock } = this;
    const disk = this.#disks.get(name) ?? new MemoryDisk();
    this.#disks.set(name, disk);
    const peerAddress = `${name}:4513`;
    const node = await Node.open({
      disk,
      clock,
      random: new SeededRandom(++this.#startCount),
      logger: silentLogger,
      dataDirectory,
      options: this.#options,
      executor: new InlineCompactionExecutor({ disk, clock }),
      nodeName: name,
      layout: { shardCount: this.#shardCount },
      cluster: {
        transport: this.hub.transport(peerAddress),
        founders,
        introduction: () => ({ role: "data", zone: "", peerAddress, apiUrl: `http://${name}` }),
      },
      onFatal: (error) => this.#fatal.push(error),
    });
    this.nodes.set(name, node);
  }

  /** Closes a node. */
  async stop(name: string): Promise<void> {
    const node = this.nodes.get(name);
    this.nodes.delete(name);
    await node?.close();
  }

  /** Returns a node that is open. */
  node(name: string): Node {
    const node = this.nodes.get(name);
    if (node === undefined) throw new Error(`${name} is closed`);
    return node;
  }

  disk(name: string): MemoryDisk {
    const disk = this.#disks.get(name);
    if (disk === undefined) throw new Error(`${name} has never started`);
    return disk;
  }

  database(name: string): Database {
    return this.node(name).database;
  }

  /** Returns the name of the node that leads the first shard, once all are led. */
  async leader(): Promise<string> {
    return (await this.leaders())[0];
  }

  /** Returns the names of the nodes that lead the shards, once all are led. */
  async leaders(): Promise<string[]> {
    for (;;) {
      const found: string[] = [];
      for (const [name, node] of this.nodes) {
        const { shards } = await node.cluster.view(this.soon);
        for (const [place, { leader }] of shards.entries()) {
          if (leader === name) found[place] = name;
        }
      }
      if (Object.keys(found).length === this.#shardCount) return found;
      await this.clock.sleep(5);
    }
  }

  /** Returns the names of those that follow. */
  async followers(): Promise<string[]> {
    const leader = await this.leader();
    return [...this.nodes.keys()].filter((name) => name !== leader);
  }

  /** Puts a text; returns its version. */
  async put(name: string, key: string, text: string): Promise<number> {
    const bytes = new TextEncoder().encode(text);
    const value = { bytes, contentType: "text/plain" };
    const result = await this.database(name).run({ kind: "put", key, value }, this.soon);
    if (result.outcome !== "committed") throw new Error(`It came to ${result.outcome}`);
    return result.version;
  }

  /** Returns the text of a key; undefined where it has none. */
  async text(name: string, key: string): Promise<string | undefined> {
    const { value } = await this.database(name).get(key, this.soon);
    return value === undefined ? undefined : new TextDecoder().decode(value.bytes);
  }

  /** Has the disk of a node forget what the tables of its data hold. */
  damage(name: string): void {
    const folder = `${dataDirectory}/groups/0000000000000002`;
    const disk = this.#disks.get(name);
    for (const table of disk?.list(folder).filter(({ name }) => name.endsWith(".sst")) ?? []) {
      const file = disk?.open(`${folder}/${table.name}`, "modify");
      file?.writeSync(Uint8Array.of(0xff, 0xff, 0xff), 10);
      file?.close();
    }
  }

  /** Closes all; fails where one met something fatal. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.nodes.keys()].map((name) => this.stop(name)))
      .finally(() => this.clock.halt());
    deepEqual(this.#fatal, []);
  }
}
