/**
 * One node in a simulation: the rooms that `server/assemble.ts` joins, over a simulated disk and
 * clock, with everything tiny so that a short run flushes, compacts and cuts its log.
 *
 * @module
 */
import { silentLogger } from "../../../storage/env/mod.ts";
import type { Logger, Random } from "../../../storage/env/mod.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import type { TreeOptions } from "../../../storage/mod.ts";
import { Node } from "../../../server/node/node.ts";
import { nodeOptionsDefault } from "../../../server/node/options.ts";
import type { NodeOptions } from "../../../server/node/options.ts";
import type {
  Command,
  CommandResult,
  Database,
  RequestIdentity,
} from "../../../sharding/shard/api/database.ts";
import type { SnapshotHold } from "../../../sharding/shard/api/database.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { lineOf, modelValue, ruleLine } from "../checkers/model.ts";
import type { FoundState } from "../checkers/recovered.ts";
import type { Scheduler } from "../time/scheduler.ts";
import { SimClock } from "../time/sim_clock.ts";
import type { SimDisk } from "../disk/sim_disk.ts";

/** Data folder of every simulated node. */
export const dataDirectory = "/data";

/** A tree so small that a hundred writes reach level 2. */
export const tinyTree: Partial<TreeOptions> = {
  table: { blockSizeBytes: 256, restartInterval: 4, compression: "none", filterBitsPerKey: 10 },
  memtableSizeBytesMax: 2_048,
  frozenMemtableCountMax: 2,
  level0FileCountCompact: 2,
  level0FileCountSlow: 3,
  level0FileCountStop: 5,
  level1SizeBytesMax: 4_096,
  tableSizeBytesTarget: 2_048,
  slowdownMsMax: 2,
};

const tinyLog = { segmentSizeBytes: 4_096, logSizeBytesMax: 16_384, frameSizeBytesMax: 2_048 };

/** Default time limit of a request, in virtual time. */
const deadlineMsDefault = 30_000;

/** Options of a simulated node. */
export interface SimNodeConfig {
  readonly disk: SimDisk;
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly logger?: Logger;
  readonly tree?: Partial<TreeOptions>;
  /** Error of the wall clock, in milliseconds. */
  readonly clockJumpMs?: number;
  /** Time for which old versions stay readable. */
  readonly retentionMs?: number;
  /** Duration of its work; see {@linkcode SimClock}. */
  readonly workMs?: number;
  /** Over what a simulation takes otherwise. */
  readonly options?: Partial<NodeOptions>;
}

/** A running node. */
export class SimNode {
  readonly disk: SimDisk;
  readonly clock: SimClock;
  readonly node: Node;
  readonly #fatal: unknown[];
  /** Distance of its time from the steady one when it had opened. */
  readonly #aheadMicros: number;

  private constructor(given: { disk: SimDisk; clock: SimClock; node: Node; fatal: unknown[] }) {
    this.disk = given.disk;
    this.clock = given.clock;
    this.node = given.node;
    this.#fatal = given.fatal;
    const { lastVersion } = given.node.statistics().progress;
    const { clock } = given;
    this.#aheadMicros = Math.max(clock.wallMicros(), lastVersion) - clock.steadyMicros;
  }

  /**
   * The time that its versions are made of: that of the clock at its start, or of the last version, and
   * running on whatever the clock does. Right to `timeErrorMicros`.
   */
  get timeMicros(): number {
    return this.clock.steadyMicros + this.#aheadMicros;
  }

  /** Opens a node; rejects as `Node.open()` does. */
  static async open(config: SimNodeConfig): Promise<SimNode> {
    const { disk, scheduler, random } = config;
    const clock = new SimClock(scheduler, config);
    clock.jump(config.clockJumpMs ?? 0);
    const fatal: unknown[] = [];
    const node = await Node.open({
      disk,
      clock,
      random,
      logger: config.logger ?? silentLogger,
      dataDirectory,
      options: {
        ...nodeOptionsDefault,
        retentionMs: config.retentionMs ?? 20,
        blockCacheBytes: 16_384,
        sampleLookMs: 0,
        log: tinyLog,
        ...config.options,
        tree: { ...tinyTree, ...config.tree },
      },
      executor: new InlineCompactionExecutor({ disk, clock }),
      onFatal: (error) => fatal.push(error),
      nodeName: "node1",
    });
    return new SimNode({ disk, clock, node, fatal });
  }

  /** The error with which the node ended itself, if it did. */
  get fatal(): unknown {
    return this.#fatal[0];
  }

  get database(): Database {
    return this.node.database;
  }

  /** Until when a request sent now may wait. */
  deadline(): { deadlineMs: number } {
    return { deadlineMs: this.clock.monotonicMs() + deadlineMsDefault };
  }

  run(command: Command, request?: RequestIdentity): Promise<CommandResult> {
    return this.database.run(command, { ...this.deadline(), request });
  }

  /** Reads everything at one version, in pages. One line per key, as a `Model` prints it. */
  async read(pageSize = 1_000): Promise<{ lines: string[]; version: number }> {
    // A node that could not apply its whole log has an older state.
    await this.database.fresh(this.deadline());
    const snapshot = this.database.hold({ kind: "read", owner: "test" });
    try {
      return { lines: await this.#lines(snapshot, pageSize), version: snapshot.version };
    } finally {
      snapshot.release();
    }
  }

  /**
   * Reads everything, and how the keys got there behind a version.
   *
   * @param options.keys Those whose past is looked at.
   */
  async found(
    options: { keys: Iterable<string>; behind: number },
  ): Promise<FoundState> {
    const { database } = this;
    // A history omits deletions at or below the horizon, so the horizon must not rise meanwhile.
    using _history = this.#holdHistory();
    await database.fresh(this.deadline());
    const snapshot = database.hold({ kind: "read", owner: "test" });
    try {
      const written = new Map<number, string[]>();
      for (const key of options.keys) {
        const { versions } = await database.history(key, { ...this.deadline(), limit: 10_000 });
        for (const { kind, version, value } of versions) {
          const isWritten = kind === "set" || kind === "delete";
          if (isWritten && version > options.behind && version <= snapshot.version) {
            const line = lineOf(key, value && modelValue(value));
            written.set(version, [...written.get(version) ?? [], line]);
          }
        }
      }
      const { rules } = database.retention();
      return {
        lines: await this.#lines(snapshot, 1_000),
        version: snapshot.version,
        ruleLines: rules.map(({ prefix, term }) => ruleLine(prefix, term)).sort(),
        tail: [...written].map(([version, lines]) => ({ version, lines }))
          .sort((left, right) => left.version - right.version),
      };
    } finally {
      snapshot.release();
    }
  }

  /** The process is gone at once: nothing it waits for will ever happen. */
  kill(): void {
    this.disk.freeze();
    this.clock.stop();
  }

  /** Holds the oldest version at which all keys are readable. */
  #holdHistory(version = 0): Disposable {
    try {
      const hold = this.database.hold({ kind: "read", owner: "test" }, { version });
      return { [Symbol.dispose]: () => hold.release() };
    } catch (error) {
      if (!(error instanceof ShardError) || (error.oldestVersion ?? 0) <= version) throw error;
      return this.#holdHistory(error.oldestVersion);
    }
  }

  async #lines(snapshot: SnapshotHold, pageSize: number): Promise<string[]> {
    const lines: string[] = [];
    for (let start = "";;) {
      const options = { ...this.deadline(), limit: pageSize, snapshot };
      const page = await this.database.scan({ start }, options);
      for (const entry of page.entries) lines.push(lineOf(entry.key, modelValue(entry)));
      const last = page.entries.at(-1);
      if (!page.hasMore || last === undefined) return lines;
      start = `${last.key}\0`;
    }
  }
}
