/**
 * Rebuilds indexes that have `legacyRules`, one at a time, on the leader of the first shard. Each rebuild advances by one
 * step: from `doubles` to exact numbers, and from `names` to array paths.
 *
 * `upgrade_index` adds a **successor** with the same prefix and fields, which is backfilled like any index. Once it is
 * ready in all shards, `retire_index` drops the legacy index. Until then, that one enforces uniqueness.
 *
 * The successor also covers JSON with a BOM or a `+json` type, or array positions, so it may find duplicates and fail. Both keys and the
 * legacy index stay, and the upgrade restarts when the two keys no longer conflict.
 *
 * All state is in the catalog, and the log checks each declaration against it (`isUpgradeStepDue`). A new leader
 * therefore resumes the work, and a deposed one does no harm.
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
import { type Catalog, type DeclaredIndex, indexFlagsOf } from "../../../storage/mod.ts";
import type { Database } from "../api/database.ts";
import { queriedValueOf } from "../documents/whole_value.ts";
import { claimsIn, isOversized } from "../indexes/claims.ts";
import {
  type Declaration,
  isBeingBuilt,
  successorOf,
  visibleIndexes,
} from "../model/declarations.ts";
import { userKeyOf } from "../model/key_codec.ts";

/** Dependencies of an {@linkcode IndexUpgrader}. */
export interface IndexUpgraderConfig {
  readonly database: Pick<Database, "catalog" | "getMany" | "run">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the first shard's catalog while this node leads it. */
  catalog(): Catalog | undefined;
}

const idleMs = 1_000;
const busyMs = 100;
const stepMsMax = 10_000;

/** Upgrades indexes until it is stopped. After `stop`, a database call in progress ends with the node. */
export class IndexUpgrader extends PeriodicTask {
  readonly job: JobTracker = new JobTracker();
  readonly #config: IndexUpgraderConfig;
  /** The newest successor whose failure was logged. */
  #reportedVersion = 0;
  #isBusy = true;

  constructor(config: IndexUpgraderConfig) {
    super({
      clock: config.clock,
      periodMs: () => this.#isBusy ? busyMs : idleMs,
      run: () => {
        this.#isBusy = false;
        return config.catalog()?.indexes.some(needsUpgrade) ? this.#run() : this.job.succeed();
      },
    });
    this.#config = config;
    this.start();
  }

  async #run(): Promise<void> {
    const { clock, logger } = this.#config;
    try {
      this.#isBusy = await this.job.track(this.#step(clock.monotonicMs() + stepMsMax));
    } catch (error) {
      if (!this.isStopped) {
        logger.log("warn", "index_upgrade_failed", { error: String(error) });
      }
    }
  }

  /** Returns true while an upgrade is in progress. */
  async #step(deadlineMs: number): Promise<boolean> {
    const catalog = await this.#config.database.catalog({ deadlineMs });
    const legacy = visibleIndexes(catalog).filter(needsUpgrade);
    const active = legacy.map((index) => successorOf(catalog, index))
      .find((successor) => successor !== undefined && successor.clash === undefined);
    if (active !== undefined) {
      return isBeingBuilt(active) ||
        await this.#declare({
          action: "retire_index",
          ...nameOf(active),
          indexVersion: active.version,
          ...indexFlagsOf(active).hasArrayPaths && { hasArrayPaths: true },
        }, deadlineMs);
    }
    for (const index of legacy) {
      const failed = successorOf(catalog, index);
      if (failed !== undefined && await this.#isBlocked(failed, deadlineMs)) continue;
      const { isUnique, version: indexVersion } = index;
      return await this.#declare({
        action: "upgrade_index",
        ...nameOf(index),
        isUnique,
        indexVersion,
        ...index.legacyRules === "names" && { hasArrayPaths: true },
      }, deadlineMs);
    }
    return false;
  }

  /** Returns whether the keys at which a successor failed still have a value in common, or too many values. */
  async #isBlocked({ clash, ...index }: DeclaredIndex, deadlineMs: number): Promise<boolean> {
    const { database, logger } = this.#config;
    const keys = clash?.filter((key) => key !== "") ?? [];
    const { values } = await database.getMany(keys, { deadlineMs });
    const names = keys.flatMap((key, at) => {
      const value = values[at];
      if (value === undefined) return [];
      return [
        ...claimsIn([index], key, queriedValueOf(value.bytes, value.contentType)).keys(),
      ];
    });
    const isBlocked = new Set(names).size < names.length ||
      names.some((name) => isOversized(index, name));
    if (isBlocked && index.version > this.#reportedVersion) {
      this.#reportedVersion = index.version;
      logger.log("warn", "index_upgrade_blocked", nameOf(index));
    }
    return isBlocked;
  }

  async #declare(
    declaration: Declaration & { readonly fields: string },
    deadlineMs: number,
  ): Promise<boolean> {
    const { database, logger, catalog } = this.#config;
    if (this.isStopped || catalog() === undefined) return false;
    await raceWindow("index upgrade");
    const { outcome } = await database.run({ kind: "declare", declaration }, { deadlineMs });
    coverageMark("race lost: index upgrade", outcome === "condition_failed");
    // An operator or another leader has changed the index.
    if (outcome === "condition_failed") return false;
    if (outcome !== "committed") throw new Error(`The declaration was rejected: ${outcome}`);
    const { action, prefix, fields } = declaration;
    if (action === "retire_index") logger.log("info", "index_upgraded", { prefix, fields });
    else logger.log("info", "index_upgrade_started", { prefix, fields });
    return true;
  }
}

function needsUpgrade({ legacyRules, wholeVersion }: DeclaredIndex): boolean {
  return legacyRules !== undefined && wholeVersion > 0;
}

function nameOf({ prefix, fields }: DeclaredIndex): { prefix: string; fields: string } {
  return { prefix: userKeyOf(prefix), fields };
}
