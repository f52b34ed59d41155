/**
 * Three nodes with a delay between them, beside etcd: the latency of writes in round trips, and the
 * throughput of transactions that share keys. Clients reach every node without delay.
 *
 * @module
 */
import { type ClusterPeer, startCluster } from "./cluster_peers.ts";
import { DelayedNetwork } from "./delay_proxy.ts";
import { isInstalled } from "./peers.ts";
import { oneShard, type RunSettings, type Samples } from "./samples.ts";
import { anyKey, clientsOf, runClients, type TransactionClient } from "./transaction_clients.ts";

type Operation = (client: TransactionClient) => Promise<unknown>;

interface System {
  readonly system: string;
  readonly cluster: ClusterPeer;
  readonly nodes: readonly TransactionClient[];
}

const shardCount = 6;
/** Shard leaders spread over the nodes within this time. */
const settleMs = 20_000;
const contenderCount = 48;

const writes: Readonly<Record<string, Operation>> = {
  put: (client) => client.put(anyKey()),
  "transaction of 4 keys": (client) => client.setAll(Array.from({ length: 4 }, anyKey)),
};

/** Measures writes without conflicts, across zones and across continents. */
export async function runNetworkPart(settings: RunSettings, samples: Samples): Promise<void> {
  for (const [roundTripMs, clientCounts] of [[40, [1, 24]], [150, [24]]] as const) {
    await withSystems(settings, roundTripMs, async ({ system, nodes }) => {
      for (const [name, operation] of Object.entries(writes)) {
        for (const clientCount of clientCounts) {
          const load = { clientCount, durationMs: settings.loadMs };
          const value = (await runClients(nodes, operation, load)).meanMs / roundTripMs;
          const metric = `${roundTripMs} ms apart, ${name}, ${clientCount} clients: latency`;
          samples.add({ metric, system, value, unit: "round trips" });
          settings.onStep(`${metric}: ${system} ${value.toFixed(1)} round trips`);
        }
      }
    });
  }
}

/** Measures transactions that insert a record and update counters, 2 ms apart. */
export async function runContentionPart(settings: RunSettings, samples: Samples): Promise<void> {
  await withSystems(settings, 2, async ({ system, cluster, nodes }) => {
    for (const method of ["addAll", "readModifyWrite"] as const) {
      for (const sharedCount of [0, 1, 2]) {
        const shared = await keysApart(cluster, sharedCount);
        const operation: Operation = (client) =>
          client[method](anyKey(), sharedCount === 0 ? [anyKey()] : shared);
        const load = { clientCount: contenderCount, durationMs: settings.loadMs };
        const { count, perSecond, p99Ms } = await runClients(nodes, operation, load);
        for (const key of shared) {
          const total = await nodes[0].count(key);
          if (total !== count) throw new Error(`${count} commits, but the counter is ${total}`);
        }
        const label = `${method === "addAll" ? "add" : "read-modify-write"}, ${sharedCount} shared`;
        samples.add({ metric: `${label}: rate`, system, value: perSecond, unit: "1/s" });
        samples.add({ metric: `${label}: p99`, system, value: p99Ms, unit: "ms" });
        settings.onStep(`${label}: ${system} ${Math.round(perSecond)}/s`);
      }
    }
  });
}

/** Starts the clusters, and measures them in turn for each repetition. */
async function withSystems(
  settings: RunSettings,
  roundTripMs: number,
  measure: (system: System) => Promise<void>,
): Promise<void> {
  using network = new DelayedNetwork(roundTripMs);
  await using stack = new AsyncDisposableStack();
  const systems: System[] = [];
  const all = [["ankylo", "ankylo", shardCount], [oneShard, "ankylo", 1], [
    "etcd",
    "etcd",
    1,
  ]] as const;
  for (const [system, name, shardCount] of all.filter(([, name]) => isInstalled(name))) {
    const directory = `${settings.directory}/network-${systems.length}`;
    const cluster = await startCluster(name, directory, { shardCount, proxyOf: network.proxyOf });
    stack.defer(() => cluster.remove());
    systems.push({ system, cluster, nodes: await clientsOf(cluster) });
  }
  const warmUp = { clientCount: 16, durationMs: settleMs };
  await Promise.all(
    systems.map(({ nodes }) => runClients(nodes, Object.values(writes)[1], warmUp)),
  );
  for (let repetition = 0; repetition < settings.repetitionCount; repetition++) {
    for (const system of systems) await measure(system);
  }
}

/** Returns new keys, which are in different shards if the cluster has several. */
async function keysApart(cluster: ClusterPeer, count: number): Promise<string[]> {
  if (cluster.name !== "ankylo") return Array.from({ length: count }, anyKey);
  const [port] = await cluster.ports();
  const byShard = Map.groupBy(
    await Promise.all(Array.from({ length: 8 * count }, async () => {
      const key = anyKey();
      const response = await fetch(`http://127.0.0.1:${port}/v1/kv/${key}`, {
        method: "PUT",
        body: "0",
        headers: { "content-type": "application/json", "ankylo-explain": "1" },
      });
      await response.bytes();
      return { key, shard: response.headers.get("ankylo-shard") };
    })),
    ({ shard }) => shard,
  );
  const groups = [...byShard.values()];
  const apart = groups.length < count ? groups.flat() : groups.map(([first]) => first);
  return apart.slice(0, count).map(({ key }) => key);
}
