/**
 * Clusters in virtual time for tests of local partitions. Their time begins on 1 November 2026.
 *
 * @module
 */
import type { Command } from "../../../server/node/mod.ts";
import { withShare } from "../share.ts";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { text } from "../../sharding/resharding/resharded_cluster.ts";
import { commit, placedCluster, unplacedCluster } from "../../sharding/router/placed_cluster.ts";

/** Opens one node, without an archive. */
export async function loneCluster(shardCount = 1): Promise<ArchivedCluster> {
  const cluster = ArchivedCluster.closed(["a"], { shardCount });
  await cluster.start([["a", undefined]], { isArchiving: false });
  return cluster;
}

const layouts = [() => loneCluster(), unplacedCluster, placedCluster];

/** Returns a long test: with one shard, with two, and with placed ones. */
export function inEachLayout(test: (cluster: ArchivedCluster) => Promise<void>) {
  return withShare({ few: 1, sweep: Infinity }, async (share) => {
    for (const layout of share.of([0, 1, 2])) {
      await using cluster = await layouts[layout]();
      await test(cluster);
    }
  });
}

/** Returns the command that drops a prefix. */
export function drop(prefix: string, foundAt?: number): Command {
  return { kind: "declare", declaration: { action: "drop", prefix, foundAt } };
}

/** Sets keys, one after the other. @returns The last version. */
export async function putAll(
  cluster: ArchivedCluster,
  keys: readonly string[],
  ttlMicros?: number,
): Promise<number> {
  let version = 0;
  for (const key of keys) {
    version = await commit(cluster, { kind: "put", key, value: text("1", ttlMicros) });
  }
  return version;
}

/** Returns all keys that a node shows. */
export async function keysAt(cluster: ArchivedCluster, name = "a"): Promise<string[]> {
  const { node, soon } = cluster.member(name);
  const scanning = node.database.scan({}, { ...soon, limit: 1_000 });
  return (await cluster.world.scheduler.until(scanning)).entries.map(({ key }) => key);
}
