/**
 * Starts the background tasks that work through the node's database: dropping expired partitions, retaining etcd's
 * history, keeping a local snapshot, upgrading indexes, and reconciling shards after a forced recovery.
 *
 * @module
 */
import type { LocalDatabase } from "../../sharding/shard/database_local.ts";
import { IndexUpgrader } from "../../sharding/shard/legacy/index_upgrader.ts";
import { PartitionKeeper } from "../../sharding/shard/maintenance/partition_keeper.ts";
import { diskShortage } from "./disk_health.ts";
import { HistoryKeeper } from "./history_keeper.ts";
import type { JobSource } from "./job_monitor.ts";
import { keepLocalSnapshot } from "./local_snapshot.ts";
import type { NodeConfig } from "./node_config.ts";
import type { NodeParts } from "./opening.ts";
import { nodeOptions } from "./options.ts";
import { Reconciler } from "./reconciler.ts";
import type { ShardParts } from "./shard.ts";

/** The running tasks. */
export interface MaintenanceTasks {
  readonly history: HistoryKeeper;
  /** Reports their state to the job monitor. */
  readonly jobs: JobSource;
}

/** Starts the tasks. `opened` stops them. */
export function startMaintenanceTasks(
  config: NodeConfig,
  { parts, database }: { readonly parts: NodeParts; readonly database: LocalDatabase },
  opened: AsyncDisposableStack,
): MaintenanceTasks {
  const { clock, logger, disk, dataDirectory } = config;
  const options = nodeOptions(config.options);

  const partitions = new PartitionKeeper({
    database,
    clock,
    logger,
    everyMs: options.upkeepMs,
    catalog: () => catalogToMaintain(parts),
  });
  opened.defer(() => partitions.stop());

  const history = new HistoryKeeper({
    clock,
    logger,
    disk,
    dataDirectory,
    parts,
    database,
    options,
    isDiskFull: () => diskShortage(parts) !== undefined,
  });
  opened.defer(() => history.stop());

  if (options.keepsLocalSnapshot) {
    opened.adopt(keepLocalSnapshot(parts, clock), (task) => task.stop());
  }

  const upgrader = new IndexUpgrader({
    database,
    clock,
    logger,
    catalog: () => catalogToMaintain(parts),
  });
  opened.defer(() => upgrader.stop());

  if (parts.holdsData) {
    const random = config.random.fork("reconciler");
    const reconciler = new Reconciler({ clock, logger, parts, database, random });
    opened.defer(() => reconciler.stop());
  }
  return {
    history,
    jobs: () => [
      ["partition_drop", partitions.job],
      ["retention", history.job, "etcd history"],
      ["index_upgrade", upgrader.job],
    ],
  };
}

/** Returns the catalog on the one node that maintains it: the leader of the shard with the empty key. */
function catalogToMaintain(parts: NodeParts): ShardParts["replica"]["catalog"] | undefined {
  if (!parts.holdsData || !parts.role().runsJobs) return undefined;
  return parts.shards.find(({ group, has }) => group.isLeader && has(""))?.replica.catalog;
}
