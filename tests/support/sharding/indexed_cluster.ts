/**
 * Nodes in virtual time with JSON values and indexes.
 *
 * @module
 */
import type { Mutation } from "../../../server/node/mod.ts";
import { ArchivedCluster, type ArchivedOptions } from "../../server/backup/archive_fixture.ts";
import { createIndex, transaction } from "./entry_building.ts";
import { commit } from "../../sharding/router/placed_cluster.ts";
import { jsonEntry } from "../../sharding/shard/query/lanes.ts";

/** Opens one node. */
export async function loneNode(
  shardCount = 1,
  options: ArchivedOptions = {},
): Promise<ArchivedCluster> {
  const cluster = ArchivedCluster.closed(["a"], { ...options, shardCount });
  await cluster.start([["a", undefined]], { isArchiving: false });
  return cluster;
}

/** Writes values under their keys, in one transaction. @returns Its version. */
export function putAll(
  cluster: ArchivedCluster,
  values: readonly (readonly [key: string, value: unknown])[],
): Promise<number> {
  const mutations = values.map(([key, json]): Mutation => {
    const { bytes, contentType } = jsonEntry(key, json);
    return { op: "set", key, value: { bytes, contentType } };
  });
  return commit(cluster, transaction({ mutations }));
}

/** Declares indexes, and waits for their builds. */
export async function createIndexes(
  cluster: ArchivedCluster,
  prefix: string,
  ...all: readonly string[]
): Promise<void> {
  for (const fields of all) await commit(cluster, createIndex(prefix, fields));
  await built(cluster);
}

/** Waits until all indexes are whole. */
export async function built(cluster: ArchivedCluster): Promise<void> {
  const member = cluster.member();
  for (let count = 0; count < 1_000; count++) {
    const { indexes } = await member.scheduler.until(member.node.database.catalog(member.soon));
    if (indexes.every(({ wholeVersion }) => wholeVersion > 0)) return;
    await cluster.run(10);
  }
  throw new Error("The builds do not end");
}
