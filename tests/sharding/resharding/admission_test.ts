/**
 * Splits and merges as HTTP clients see them, through admission control.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { clientOf } from "../../support/server/cluster_client.ts";
import { withShare } from "../../support/share.ts";
import { order } from "./resharded_cluster.ts";

const body = "x".repeat(2_000);
const clientCount = 130;

/** Runs closed-loop clients while a condition holds. Returns the distinct results. */
async function load(cluster: ArchivedCluster, goesOn: () => boolean): Promise<string[]> {
  const { node } = cluster.member();
  const { start } = clientOf(cluster, { cluster: node.cluster });
  const results = new Set<string>();
  await cluster.world.scheduler.until(
    Promise.all(Array.from({ length: clientCount }, async (_, client) => {
      for (let count = 0; goesOn(); count++) {
        ok(count < 30, "the copy converges");
        const answer = await start("PUT", `/v1/kv/k${client}`, { body });
        results.add(answer.status === 200 ? "ok" : answer.body.detail);
      }
    })),
  );
  return [...results];
}

// Guarantee: AVL-3
Deno.test(
  "A load that is served on slow disks is also served during a split or merge",
  withShare({ few: 1, sweep: 1 }, async (share) => {
    const commands = [{ kind: "split", shard: 1 }, { kind: "merge", shards: [1, 2] }] as const;
    for (const command of share.of(commands)) {
      const shardCount = command.kind === "split" ? 1 : 2;
      await using cluster = ArchivedCluster.closed(["a", "b", "c"], { shardCount });
      await cluster.start(cluster.names.map((name) => [name, undefined]), {
        isArchiving: false,
        diskLatencyMs: 15,
      });
      await cluster.run(5_000);
      const { node, clock } = cluster.member();
      const endMs = clock.monotonicMs() + 1_000;
      deepEqual(await load(cluster, () => clock.monotonicMs() < endMs), ["ok"], "control");
      equal(node.cluster.resharding, undefined);
      await order(cluster, command);
      const isCopying = (): boolean => node.cluster.resharding === "split_or_merge";
      await cluster.until(isCopying);
      deepEqual(await load(cluster, isCopying), ["ok"], command.kind);
      equal(node.cluster.shardMap.count, 3 - shardCount);
    }
  }),
);
