/**
 * A node over a memory disk, for tests of what stands on it.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { Node } from "../../../server/node/lifecycle.ts";
import type {
  Command,
  CommandResult,
  Database,
  RequestIdentity,
} from "../../../server/node/mod.ts";
import type { ShardLayout } from "../../../server/node/mod.ts";
import type { NodeOptions } from "../../../server/node/options.ts";
import type { StoredEntry } from "../../../sharding/shard/api/database.ts";
import { type Clock, type Disk, SeededRandom, SystemClock } from "../../../storage/env/mod.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { MemoryDisk } from "../storage/memory_disk.ts";

/** Data folder of test nodes. */
export const dataDirectory = "/data";

/** An hour of versions. */
export const hourMicros = 3_600_000_000;

/** A clock that a test moves. Timers are the host's. */
export class ShiftedClock extends SystemClock implements Clock {
  /** Time that a test has let pass. */
  #passedMicros = 0;
  /** Added to the wall clock alone. */
  jumpMicros = 0;

  override wallMicros(): number {
    return super.wallMicros() + this.#passedMicros + this.jumpMicros;
  }

  override monotonicMs(): number {
    return super.monotonicMs() + this.#passedMicros / 1_000;
  }

  /** Lets time pass at once. */
  pass(micros: number): void {
    this.#passedMicros += micros;
  }
}

/** Options under which a hundred writes flush and compact, and the log is cut. */
export const tinyOptions: Partial<NodeOptions> = {
  retentionMs: 0,
  tree: {
    table: { blockSizeBytes: 256, restartInterval: 4, compression: "none", filterBitsPerKey: 10 },
    memtableSizeBytesMax: 4_096,
    level0FileCountCompact: 2,
    level0FileCountSlow: 8,
    level0FileCountStop: 12,
    level1SizeBytesMax: 8_192,
    tableSizeBytesTarget: 4_096,
    slowdownMsMax: 0,
  },
  log: { segmentSizeBytes: 16_384, logSizeBytesMax: 65_536 },
};

/** Small segments, so that a test does not write 64 MB of zeros. */
const plainOptions: Partial<NodeOptions> = { log: { segmentSizeBytes: 4 * 1_048_576 } };

/** A node on a disk that can be opened again. */
export class TestNode {
  readonly disk: MemoryDisk;
  readonly clock: ShiftedClock;
  readonly options: Partial<NodeOptions>;
  /** The shards that it is started with. */
  layout: Partial<ShardLayout>;
  node: Node;
  /** Warnings in the log. */
  readonly warnings: string[];
  readonly #fatal: unknown[];

  private constructor(parts: {
    disk: MemoryDisk;
    clock: ShiftedClock;
    options: Partial<NodeOptions>;
    layout: Partial<ShardLayout>;
    node: Node;
    warnings: string[];
    fatal: unknown[];
  }) {
    this.disk = parts.disk;
    this.clock = parts.clock;
    this.options = parts.options;
    this.layout = parts.layout;
    this.node = parts.node;
    this.warnings = parts.warnings;
    this.#fatal = parts.fatal;
  }

  /** Opens a node on an empty disk. */
  static open(
    options: Partial<NodeOptions> = {},
    layout: Partial<ShardLayout> = {},
  ): Promise<TestNode> {
    return TestNode.openOn(new MemoryDisk(), { options, layout });
  }

  /** Opens a node on a disk. @param given.wallMicros The wall clock then; that of the host by default. */
  static async openOn(disk: MemoryDisk, given: {
    readonly options?: Partial<NodeOptions>;
    readonly layout?: Partial<ShardLayout>;
    readonly wallMicros?: number;
  }): Promise<TestNode> {
    const { options, layout = {}, wallMicros } = given;
    const clock = new ShiftedClock();
    if (wallMicros !== undefined) clock.jumpMicros = wallMicros - clock.wallMicros();
    const fatal: unknown[] = [];
    const warnings: string[] = [];
    const merged = { ...plainOptions, ...options };
    const node = await openNode({ disk, clock, options: merged, layout, warnings, fatal });
    return new TestNode({ disk, clock, options: merged, layout, node, warnings, fatal });
  }

  get database(): Database {
    return this.node.database;
  }

  /** A deadline that no test reaches. */
  get soon(): { deadlineMs: number } {
    return { deadlineMs: this.clock.monotonicMs() + 60_000 };
  }

  /** Closes the node and opens it on the same disk. */
  async restart(): Promise<void> {
    await this.node.close();
    const { disk, clock, options, layout, warnings } = this;
    this.node = await openNode({ disk, clock, options, layout, warnings, fatal: this.#fatal });
  }

  /** Closes the node; fails where it met something fatal or left a file open. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.node.close();
    deepEqual(this.#fatal, []);
    equal(this.disk.openFileCount, 0);
  }

  run(command: Command, request?: RequestIdentity): Promise<CommandResult> {
    return this.database.run(command, { ...this.soon, request });
  }

  /** Runs a command that must commit, and returns its version. */
  async commit(command: Command): Promise<number> {
    const result = await this.run(command);
    if (result.outcome !== "committed") throw new Error(`It came to ${result.outcome}`);
    return result.version;
  }

  /** Returns the text of a key; undefined where it has none. */
  async text(key: string): Promise<string | undefined> {
    const { value } = await this.database.get(key, this.soon);
    return value === undefined ? undefined : new TextDecoder().decode(value.bytes);
  }

  /** Returns the text of a key at a version; undefined where it had none. */
  async textAt(key: string, at: number): Promise<string | undefined> {
    const { value, version } = await this.database.get(key, { ...this.soon, at });
    equal(version, at);
    return value === undefined ? undefined : new TextDecoder().decode(value.bytes);
  }

  /** Lets an hour and a second pass by the wall clock, for reads too. */
  async passAnHour(): Promise<void> {
    this.clock.pass(hourMicros + 1_000_000);
    await this.database.reach(this.clock.wallMicros(), this.soon);
  }

  /** Returns everything, read in pages. */
  async all(pageSize = 100): Promise<StoredEntry[]> {
    const entries: StoredEntry[] = [];
    for (let start = "";;) {
      const page = await this.database.scan({ start }, { ...this.soon, limit: pageSize });
      entries.push(...page.entries);
      const last = page.entries.at(-1);
      if (!page.hasMore || last === undefined) return entries;
      start = `${last.key}\0`;
    }
  }
}

function openNode(
  { disk, clock, options, layout, warnings, fatal }: {
    disk: Disk;
    clock: Clock;
    options: Partial<NodeOptions>;
    layout: Partial<ShardLayout>;
    warnings: string[];
    fatal: unknown[];
  },
): Promise<Node> {
  return Node.open({
    disk,
    clock,
    // Not that of the start before: names of requests are drawn from it, and remembered.
    random: new SeededRandom(clock.wallMicros() % 2 ** 32),
    logger: { log: (level, event) => void (level === "warn" && warnings.push(event)) },
    dataDirectory,
    options,
    layout,
    executor: new InlineCompactionExecutor({ disk, clock }),
    nodeName: "node1",
    onFatal: (error) => fatal.push(error),
  });
}
