/**
 * Builds the database that a node's clients use: all shards, behind the serving gate.
 *
 * @module
 */
import { recoveredVersion } from "../../sharding/cluster/recovered_version.ts";
import { LocalDatabase } from "../../sharding/shard/database_local.ts";
import { LeaseGateway } from "../../sharding/shard/leases/gateway.ts";
import type { Repair } from "../../sharding/shard/model/repair_retry.ts";
import { StorageError } from "../../storage/mod.ts";
import type { NodeConfig } from "./node_config.ts";
import type { NodeParts } from "./node_parts.ts";

/** Limits that change with the memory limit while the node runs. */
export interface DatabaseLimits {
  resultSizeBytesMax: number | undefined;
}

/** Creates the database, and has the transaction coordinator read through it. */
export function openClientDatabase(
  config: Pick<NodeConfig, "nodeName" | "hasEtcdPort" | "options">,
  parts: NodeParts,
  limits: DatabaseLimits,
): LocalDatabase {
  const { router, serving, settings } = parts;
  const database = new LocalDatabase({
    replica: router.replica,
    serving,
    leader: serving,
    gate: serving.reads,
    clock: parts.clock,
    get resultSizeBytesMax() {
      const { resultSizeBytesMax: limit } = limits;
      // The limit already allows for the largest value by this node's own setting.
      return limit && Math.max(limit, settings.stored.valueSizeMax ?? 0);
    },
    get valueSizeBytesMax() {
      return settings.options.valueSizeBytesMax;
    },
    nodeName: config.nodeName,
    mark: parts.mark,
    hasEtcdPort: () =>
      config.hasEtcdPort === true ||
      parts.machine.state.members.some(({ etcdUrl }) => etcdUrl !== undefined),
    watches: router.watches,
    history: parts.history,
    identify: (touched) => router.identify(touched),
    leadsAll: (touched) => router.leadsAll(touched),
    hasSeveralShards: () => parts.control.shardMap.count > 1,
    shardOf: (key) => parts.control.shardMap.shardOf(key),
    recoveredVersion: (deadlineMs) => recoveredVersion(parts, { deadlineMs }),
    leases: new LeaseGateway({
      calls: parts.calls,
      groupOf: (key) => router.groupOf(key),
      serving,
    }),
    placed: router.placed.reads,
    repair: replicaRepair(parts),
  });
  router.transactions.readWith(database);
  return database;
}

/** Returns a function that repairs the local replica after a request has failed on corrupt data. */
function replicaRepair(parts: NodeParts): Repair {
  return async (error, options) => {
    // With placement, the node that has the replica repairs it.
    if (parts.router.isPlaced && !(error instanceof StorageError)) return false;
    const { shards } = parts;
    const shard = shards.find(({ engine }) => engine.damage !== undefined) ?? shards.at(0);
    return await shard?.repair.mend(error, options) === true;
  };
}
