/**
 * The background tasks that work through the node's database: dropping expired partitions, retaining etcd's
 * history, keeping a local snapshot, upgrading indexes, and reconciling shards after a forced recovery.
 *
 * @module
 */
import type { LocalDatabase } from "../../sharding/shard/database_local.ts";
import { IndexUpgrader } from "../../sharding/shard/legacy/index_upgrader.ts";
import { PartitionKeeper } from "../../sharding/shard/maintenance/partition_keeper.ts";
import { diskShortage } from "./disk_health.ts";
import { HistoryKeeper } from "./history_keeper.ts";
import type { JobSample } from "./job_monitor.ts";
import { keepLocalSnapshot } from "./local_snapshot.ts";
import type { NodeParts } from "./node_parts.ts";
import { Reconciler } from "./reconciler.ts";
import type { ShardParts } from "./shard.ts";
import type { Environment } from "./startup/environment.ts";
import { UsageMeters } from "./usage_meters.ts";

/** The inputs of {@linkcode MaintenanceTasks}. */
export interface MaintenanceInputs {
  readonly parts: NodeParts;
  readonly database: LocalDatabase;
}

/** The tasks of one node. Each begins when it is created, so `start` creates them. */
export class MaintenanceTasks {
  readonly usage: UsageMeters;
  readonly #env: Environment;
  readonly #inputs: MaintenanceInputs;
  #history: HistoryKeeper | undefined;
  #jobs: () => Iterable<JobSample> = () => [];

  constructor(env: Environment, inputs: MaintenanceInputs) {
    this.#env = env;
    this.#inputs = inputs;
    const { parts } = inputs;
    this.usage = new UsageMeters({
      clock: env.clock,
      name: `${parts.identity.nodeId}.${env.clock.wallMicros()}`,
      shards: () => parts.holdsData ? parts.shards : [],
      quotas: () => parts.machine.state.access?.quotas ?? [],
    });
  }

  /** Starts the tasks. `onStop` stops them. */
  start(onStop: AsyncDisposableStack): void {
    const { clock, logger, random, disk, dataDirectory, options } = this.#env;
    const { parts, database } = this.#inputs;
    const catalog = (): Catalog | undefined => catalogToMaintain(parts);

    onStop.defer(() => this.usage.stop());

    const { settings } = parts;
    const partitions = new PartitionKeeper({
      database,
      clock,
      logger,
      catalog,
      get everyMs() {
        return settings.options.upkeepMs;
      },
    });
    onStop.defer(() => partitions.stop());
    onStop.defer(settings.onChange(["upkeepMs"], () => partitions.startNow()));

    const history = new HistoryKeeper({
      clock,
      logger,
      disk,
      dataDirectory,
      parts,
      database,
      settings,
      options,
      isDiskFull: () => diskShortage(parts) !== undefined,
    });
    onStop.defer(() => history.stop());
    this.#history = history;

    if (options.keepsLocalSnapshot) {
      onStop.adopt(keepLocalSnapshot(parts, clock), (task) => task.stop());
    }

    const upgrader = new IndexUpgrader({ database, clock, logger, catalog });
    onStop.defer(() => upgrader.stop());

    if (parts.holdsData) {
      const config = { clock, logger, parts, database, random: random.fork("reconciler") };
      onStop.adopt(new Reconciler(config), (reconciler) => reconciler.stop());
    }
    this.#jobs = () => [
      ["partition_drop", partitions.job],
      ["retention", history.job, "etcd history"],
      ["index_upgrade", upgrader.job],
    ];
  }

  /** Returns the state of the tasks, for the job monitor. */
  jobs(): Iterable<JobSample> {
    return this.#jobs();
  }

  /** Estimates the bytes that VACUUM could free if the oldest readable version rose from one to another. */
  async reclaimableBytes(versions: readonly [number, number]): Promise<number> {
    return await this.#history?.reclaimableBytes(versions) ?? 0;
  }

  /** Releases the history that is kept for etcd beyond the retention period, because a quota needs the space. */
  releaseHistory(): void {
    this.#history?.release(this.#inputs.database.versionNow, "quota");
  }
}

type Catalog = ShardParts["replica"]["catalog"];

/** Returns the catalog on the one node that maintains it: the leader of the shard with the empty key. */
function catalogToMaintain(parts: NodeParts): Catalog | undefined {
  if (!parts.holdsData || !parts.role().runsJobs) return undefined;
  return parts.shards.find(({ group, has }) => group.isLeader && has(""))?.replica.catalog;
}
