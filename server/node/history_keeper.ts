/**
 * Keeps history beyond the retention period for etcd's clients, which resume a watch at the revision of its last event,
 * however old that is.
 *
 * It maintains one version that the watermarks drawn on this node do not pass. That version rises with a client's
 * compaction, and when the history takes too much space. It starts at 0 and is not stored: watermarks never fall, so
 * a restart or a new leader can only delay VACUUM. Retention rules have their own horizons, which it does not limit.
 *
 * While a member's retention is unknown, it keeps all history in the same way, as far as the disk allows.
 *
 * @module
 */
import type { Database } from "../../sharding/shard/api/database.ts";
import { dropCountMax } from "../../sharding/shard/model/declarations.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import { JobTracker, PeriodicTask, type RunResult, Slices } from "../../storage/env/mod.ts";
import { standingDrops, StorageError } from "../../storage/mod.ts";
import { compactedRevisionIn, compactionKey } from "./compaction_record.ts";
import type { EffectiveSettings } from "./effective_settings.ts";
import { budgetOf } from "./kept_history.ts";
import type { NodeConfig } from "./node_config.ts";
import type { NodeParts } from "./node_parts.ts";
import type { NodeOptions } from "./options.ts";

/** Dependencies of a {@linkcode HistoryKeeper}. */
export interface HistoryKeeperConfig
  extends Pick<NodeConfig, "clock" | "logger" | "disk" | "dataDirectory"> {
  readonly parts: Pick<NodeParts, "shards" | "history">;
  readonly database: Pick<Database, "get" | "versionNow">;
  readonly settings: EffectiveSettings;
  readonly options: Pick<NodeOptions, "dataThreadCount">;
  isDiskFull(): boolean;
}

/** The largest size of the history, relative to the free disk space. */
const freeSpaceFraction = 1 / 4;
/** The part of its budget to which the history is cut, so that its start does not move with every write. */
const trimmedFraction = 3 / 4;
const precisionMicros = 1_000_000;
const readMsMax = 1_000;
/** The disk of a follower that is down does not count. */
const silentMsMax = 10_000;
const logPauseMs = 600_000;

/** Decides how much history one data thread keeps. */
export class HistoryKeeper extends PeriodicTask {
  readonly job: JobTracker = new JobTracker();
  readonly #config: HistoryKeeperConfig;
  #loggedAtMs = -Infinity;

  constructor(config: HistoryKeeperConfig) {
    const { clock, settings } = config;
    super({ clock, periodMs: () => settings.options.upkeepMs, run: () => this.#run() });
    this.#config = config;
    settings.observe(() => {
      if (budgetOf(settings.options) > 0) this.start();
    });
    settings.onChange(["upkeepMs"], () => this.startNow());
  }

  /** Leaves the history before a version to the retention period. */
  release(version: number, reason: "budget" | "disk_full" | "drops" | "quota"): void {
    const { parts: { history }, clock, logger } = this.#config;
    if (version <= history.version) return;
    history.version = version;
    if (clock.monotonicMs() - this.#loggedAtMs < logPauseMs) return;
    this.#loggedAtMs = clock.monotonicMs();
    logger.log("info", "etcd_history_released", { reason, version });
  }

  /** Estimates the bytes in tables that VACUUM could free if the watermark rose from one version to another. */
  reclaimableBytes(versions: readonly [number, number]): Promise<number> {
    return this.#bytesBetween(versions, new Slices(this.#config.clock));
  }

  async #run(): Promise<RunResult> {
    const { parts, database, settings: { options } } = this.#config;
    if (budgetOf(options) === 0) return "idle";
    const expired = database.versionNow - Math.floor(options.retentionMs * 1_000);
    this.job.advance();
    try {
      if (parts.shards.length > 0 && parts.history.version < expired) {
        if (options.isHistoryLimitKnown) await this.#followCompaction();
        if (!this.isStopped) await this.#trim(expired);
      }
      this.job.succeed();
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      this.job.fail(error);
    }
  }

  async #followCompaction(): Promise<void> {
    const { parts: { history }, database, clock } = this.#config;
    try {
      const { value } = await database.get(compactionKey, {
        deadlineMs: clock.monotonicMs() + readMsMax,
        freshness: { kind: "eventual" },
      });
      // The HTTP API can write any number there.
      const revision = Math.min(compactedRevisionIn(value), value?.version ?? 0);
      if (history.isLimitUnknown) return;
      // A watch may start at the revision itself.
      history.version = Math.max(history.version, revision - 1);
    } catch (error) {
      // The budget applies even while the shard of that key is unavailable.
      if (!(error instanceof ShardError)) throw error;
    }
  }

  /** @param expired The end of the history: later versions are within the retention period. */
  async #trim(expired: number): Promise<void> {
    const { parts: { shards, history }, settings, options, disk, dataDirectory, clock } =
      this.#config;
    const followers = shards.flatMap(({ group }) => group.followers())
      .filter(({ heardAtMs }) => clock.monotonicMs() - heardAtMs < silentMsMax);
    const isDiskFull = this.#config.isDiskFull() ||
      followers.some(({ isFull, isShort }) => isFull || isShort);
    if (isDiskFull) return this.release(expired, "disk_full");
    // A catalog has to list each dropped partition until the horizons have passed it.
    if (shards.some(({ replica }) => standingDrops(replica.horizons).length > dropCountMax / 2)) {
      return this.release(expired, "drops");
    }
    const freeBytes = (disk.freeSpaceBytes(dataDirectory) ?? Infinity) / options.dataThreadCount;
    const limitBytes = settings.isConfirmed ? budgetOf(settings.options) : Infinity;
    const budgetBytes = Math.min(limitBytes, freeSpaceFraction * freeBytes);
    const slices = new Slices(clock);
    let [low, high] = [history.version, expired];
    if (await this.#bytesBetween([low, expired], slices) <= budgetBytes) return;
    while (high - low > precisionMicros) {
      const middle = Math.floor((low + high) / 2);
      const sizeBytes = await this.#bytesBetween([middle, expired], slices);
      if (sizeBytes > trimmedFraction * budgetBytes) low = middle;
      else high = middle;
    }
    if (!this.isStopped) this.release(high, "budget");
  }

  async #bytesBetween(versions: readonly [number, number], slices: Slices): Promise<number> {
    let sizeBytes = 0;
    for (const { engine } of this.#config.parts.shards) {
      if (this.isStopped) break;
      const { horizons } = engine.applied;
      const [before, after] = versions.map((version) =>
        engine.reclaimableBytes({
          ...horizons,
          userVersion: Math.max(version, horizons.userVersion),
          changeVersion: Math.max(version, horizons.changeVersion),
          expiryVersion: Math.max(version, horizons.expiryVersion),
        })
      );
      sizeBytes += after - before;
      await slices.next();
    }
    return sizeBytes;
  }
}
