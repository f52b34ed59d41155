/**
 * Drops the local partitions that are too old for their rules. The node that leads the first shard does it.
 *
 * It has no state. Each look finds the oldest partitions that have keys, and drops them one by one. So a new leader
 * goes on, and keys that come late into an old partition go too. Each further drop of one partition waits twice as long:
 * else a client with a wrong date would use up the limit of drops.
 *
 * The log decides about each drop, by the version of its commit and the rule as it is then (`isDropDue`). So a wrong
 * clock drops nothing early, and a leader that was replaced drops nothing twice.
 *
 * @module
 */
import {
  type Clock,
  coverageMark,
  JobTracker,
  type Logger,
  PeriodicTask,
  raceWindow,
} from "../../../storage/env/mod.ts";
import type { Catalog, Partitioning } from "../../../storage/mod.ts";
import type { Database } from "../api/database.ts";
import { isTooOld } from "../model/declarations.ts";
import { treeKeyOf, userKeyOf } from "../model/key_codec.ts";
import { partitionsOf } from "./local_partitions.ts";

/** Dependencies of a {@linkcode PartitionKeeper}. */
export interface PartitionKeeperConfig {
  readonly database: Pick<Database, "scan" | "run" | "fresh" | "versionNow">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Time between two looks. Read at each use, because it may change. */
  readonly everyMs: number;
  /** Returns the catalog while the work falls to this node. */
  catalog(): Catalog | undefined;
}

/** Time for one rule in one look. The next look goes on. */
const ruleMsMax = 30_000;

/** Looks for old partitions until it is stopped. After `stop`, a database call in progress ends with the node. */
export class PartitionKeeper extends PeriodicTask {
  readonly job: JobTracker = new JobTracker();
  readonly #config: PartitionKeeperConfig;

  constructor(config: PartitionKeeperConfig) {
    super({
      clock: config.clock,
      periodMs: () => config.everyMs,
      run: () => this.#look(),
    });
    this.#config = config;
    this.start();
  }

  /** Rejects only if we are wrong. */
  async #look(): Promise<void> {
    const { logger } = this.#config;
    let failure: unknown;
    for (const rule of this.#config.catalog()?.partitionings ?? []) {
      if (rule.keepMicros === 0 || this.isStopped) continue;
      const prefix = userKeyOf(rule.prefix);
      this.job.advance();
      try {
        await this.#dropOld({ ...rule, prefix });
      } catch (error) {
        if (this.isStopped) return;
        logger.log("warn", "partition_drop_failed", { prefix, error: String(error) });
        failure = error;
      }
    }
    if (failure === undefined) this.job.succeed();
    else this.job.fail(failure);
  }

  #isTooSoon(prefix: string): boolean {
    const { database, everyMs } = this.#config;
    const own = this.#config.catalog()?.drops.filter((one) => one.prefix === treeKeyOf(prefix));
    if (own === undefined || own.length < 2) return false;
    const waitMicros = 1_000 * everyMs * 2 ** (own.length - 1);
    return database.versionNow < own[own.length - 1].version + waitMicros;
  }

  async #dropOld(rule: Partitioning): Promise<void> {
    const { database, clock, logger } = this.#config;
    const deadlineMs = clock.monotonicMs() + ruleMsMax;
    // The walk reads at later versions, so it finds nothing that was dropped up to this one.
    const foundAt = await database.fresh({ deadlineMs });
    for await (const partition of partitionsOf(database, rule, { deadlineMs })) {
      if (this.isStopped || !isTooOld(rule, partition, database.versionNow)) return;
      const { prefix } = partition;
      if (this.#isTooSoon(prefix)) continue;
      const declaration = { action: "drop", prefix, foundAt } as const;
      await raceWindow("partition drop");
      const result = await database.run({ kind: "declare", declaration }, { deadlineMs });
      coverageMark("race lost: partition drop", result.outcome === "condition_failed");
      // The rule has changed, another node was faster, or the clock of this one is ahead.
      if (result.outcome === "condition_failed") return;
      if (result.outcome !== "committed") throw new Error(`It was refused: ${result.outcome}`);
      logger.log("info", "partition_dropped", { prefix, version: result.version });
    }
  }
}
