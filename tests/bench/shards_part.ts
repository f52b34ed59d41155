/**
 * Three nodes with eight shards beside the same with one: puts, gets, scans and transactions. etcd is loaded with the
 * same transactions.
 *
 * The connections are spread over all nodes. All nodes share the cores of one machine, so what is compared is what a
 * request costs, and not how much load more nodes carry.
 *
 * @module
 */
import { chosenCases } from "./cases.ts";
import { loadedOf, measure, type Scenario } from "./cluster_load.ts";
import { AnkyloCluster, type ClusterPeer, startCluster } from "./cluster_peers.ts";
import { fill } from "./load_process.ts";
import { isInstalled } from "./peers.ts";
import { type Operation, valueSizeBytes } from "./protocols.ts";
import { oneShard, type RunSettings, type Samples } from "./samples.ts";
import { untilLeadersSettle } from "./settled_leaders.ts";

const shardCount = 8;

const loads: readonly { name: string; operation: Operation; connectionCount: number }[] = [
  ...[16, 64, 256].map((connectionCount) => ({
    name: "puts",
    operation: { kind: "put", valueSizeBytes } as const,
    connectionCount,
  })),
  { name: "gets", operation: { kind: "get" }, connectionCount: 64 },
  { name: "scans of 100", operation: { kind: "scan", limit: 100 }, connectionCount: 16 },
  { name: "scans of 1,000", operation: { kind: "scan", limit: 1_000 }, connectionCount: 16 },
  // One connection shows what a transaction takes, and 64 what it costs.
  ...[1, 2, 4].flatMap((keyCount) =>
    [1, 64].map((connectionCount) => ({
      name: `transactions of ${keyCount} keys`,
      operation: { kind: "transaction", keyCount, valueSizeBytes } as const,
      connectionCount,
    }))
  ),
];

/** Runs all loads against both clusters, and the transactions against etcd if it is installed. */
export async function runShardsPart(settings: RunSettings, samples: Samples): Promise<void> {
  const chosen = chosenCases(
    settings,
    loads,
    (load) => `${load.name}, ${load.connectionCount} connections`,
  );
  const clusters: { readonly system: string; readonly cluster: ClusterPeer }[] = [];
  const start = async (system: string, count: number) => {
    const directory = `${settings.directory}/shards-${count}`;
    clusters.push({
      system,
      cluster: await startCluster("ankylo", directory, { shardCount: count }),
    });
  };
  try {
    await start("ankylo", shardCount);
    await start(oneShard, 1);
    if (isInstalled("etcd") && chosen.some(({ operation }) => operation.kind === "transaction")) {
      const cluster = await startCluster("etcd", `${settings.directory}/shards-etcd`);
      clusters.push({ system: "etcd", cluster });
    }
    for (const { system, cluster } of clusters) {
      if (cluster instanceof AnkyloCluster) await untilLeadersSettle(cluster.processes);
      settings.onStep(`filling ${system} with ${settings.loadedKeyCount} keys`);
      await fill(await loadedOf(cluster, true), settings.loadedKeyCount);
    }
    for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
      for (const { name, operation, connectionCount } of chosen) {
        const scenario: Scenario = {
          name: `${shardCount} shards, ${name}`,
          operationOf: (peer) =>
            peer === "etcd" && operation.kind !== "transaction" ? undefined : operation,
          connectionCount,
          isSpread: true,
        };
        for (const { system, cluster } of clusters) {
          await measure(cluster, scenario, { settings, samples, repetition, system });
        }
      }
    }
  } finally {
    for (const { cluster } of clusters) await cluster.remove();
  }
}
