/**
 * Three nodes with a delay between them, beside etcd: the latency of writes in round trips, and the
 * throughput of transactions that share keys. Clients reach every node without delay.
 *
 * @module
 */
import { Api } from "../datasets/api.ts";
import { until } from "./ankylo_node.ts";
import { chosenCases } from "./cases.ts";
import { AnkyloCluster, type ClusterPeer, startCluster } from "./cluster_peers.ts";
import { DelayedNetwork } from "./delay_proxy.ts";
import { isInstalled } from "./peers.ts";
import { oneShard, type RunSettings, type Samples } from "./samples.ts";
import { untilLeadersSettle } from "./settled_leaders.ts";
import { anyKey, clientsOf, runClients, type TransactionClient } from "./transaction_clients.ts";

type Operation = (client: TransactionClient) => Promise<unknown>;

interface System {
  readonly system: string;
  readonly cluster: ClusterPeer;
  readonly nodes: readonly TransactionClient[];
}

interface Setup {
  readonly settings: RunSettings;
  readonly samples: Samples;
  readonly roundTripMs: number;
  /** Set if Ankylo needs the index of `uniquePut`. */
  readonly hasIndex?: boolean;
}

const shardCount = 6;
/** Nine processes compile their code on shared cores. */
const warmUpFactor = 10;
const contenderCount = 48;

const uniquePut: Operation = (client) => client.put(`user/${anyKey()}`, { email: anyKey() });
const writes: Readonly<Record<string, Operation>> = {
  put: (client) => client.put(anyKey()),
  "transaction of 4 keys": (client) => client.setAll(Array.from({ length: 4 }, anyKey)),
  "unique put": uniquePut,
};

/** Measures writes without conflicts, across zones and across continents. */
export async function runNetworkPart(settings: RunSettings, samples: Samples): Promise<void> {
  const all = [[40, 1], [40, 24], [150, 24]].flatMap(([roundTripMs, clientCount]) =>
    Object.entries(writes).map(([write, operation]) => {
      const name = `${roundTripMs} ms apart, ${write}, ${clientCount} clients`;
      return { name, roundTripMs, clientCount, operation };
    })
  );
  const chosen = chosenCases(settings, all, ({ name }) => name);
  for (const [roundTripMs, cases] of Map.groupBy(chosen, (one) => one.roundTripMs)) {
    const hasIndex = cases.some(({ operation }) => operation === uniquePut);
    await withSystems({ settings, samples, roundTripMs, hasIndex }, async ({ system, nodes }) => {
      for (const { name, clientCount, operation } of cases) {
        if (system === "etcd" && operation === uniquePut) continue;
        const load = { clientCount, durationMs: settings.loadMs };
        const value = (await runClients(nodes, operation, load)).meanMs / roundTripMs;
        const metric = `${name}: latency`;
        samples.add({ metric, system, value, unit: "round trips" });
        settings.onStep(`${metric}: ${system} ${value.toFixed(1)} round trips`);
      }
    });
  }
}

/** Measures transactions that insert a record and update counters, 2 ms apart. */
export async function runContentionPart(settings: RunSettings, samples: Samples): Promise<void> {
  const all = (["addAll", "readModifyWrite"] as const).flatMap((method) =>
    [0, 1, 2].map((sharedCount) => {
      const label = `${method === "addAll" ? "add" : "read-modify-write"}, ${sharedCount} shared`;
      return { label, method, sharedCount };
    })
  );
  const cases = chosenCases(settings, all, ({ label }) => label);
  await withSystems({ settings, samples, roundTripMs: 2 }, async ({ system, cluster, nodes }) => {
    for (const { label, method, sharedCount } of cases) {
      // etcd has no addition, so this would repeat its read-modify-write.
      if (system === "etcd" && method === "addAll") continue;
      const shared = await keysApart(cluster, sharedCount);
      const operation: Operation = (client) =>
        client[method](anyKey(), sharedCount === 0 ? [anyKey()] : shared);
      const load = { clientCount: contenderCount, durationMs: settings.loadMs };
      const { count, perSecond, p99Ms } = await runClients(nodes, operation, load);
      for (const key of shared) {
        const total = await nodes[0].count(key);
        if (total !== count) throw new Error(`${count} commits, but the counter is ${total}`);
      }
      samples.add({ metric: `${label}: rate`, system, value: perSecond, unit: "1/s" });
      samples.add({ metric: `${label}: p99`, system, value: p99Ms, unit: "ms" });
      settings.onStep(`${label}: ${system} ${Math.round(perSecond)}/s`);
    }
  });
}

/** Starts the clusters, and measures them in turn for each repetition. */
async function withSystems(
  { settings, samples, roundTripMs, hasIndex }: Setup,
  measure: (system: System) => Promise<void>,
): Promise<void> {
  using network = new DelayedNetwork(roundTripMs);
  await using stack = new AsyncDisposableStack();
  const systems: System[] = [];
  const all = [
    ["ankylo", "ankylo", shardCount],
    [oneShard, "ankylo", 1],
    ["etcd", "etcd", 1],
  ] as const;
  for (const [system, name, shardCount] of all.filter(([, name]) => isInstalled(name))) {
    const directory = `${settings.directory}/network-${systems.length}`;
    const cluster = await startCluster(name, directory, { shardCount, proxyOf: network.proxyOf });
    stack.defer(() => cluster.remove());
    systems.push({ system, cluster, nodes: await clientsOf(cluster) });
  }
  for (const { cluster } of systems) {
    if (!(cluster instanceof AnkyloCluster)) continue;
    await untilLeadersSettle(cluster.processes);
    if (hasIndex) await createUniqueIndex(cluster);
  }
  const warmUp = { clientCount: 16, durationMs: warmUpFactor * settings.warmUpMs };
  await Promise.all(
    systems.map(({ nodes }) => runClients(nodes, Object.values(writes)[1], warmUp)),
  );
  for (let repetition = 0; repetition < settings.repetitionCount; repetition++) {
    for (const one of systems) {
      if (one.cluster instanceof AnkyloCluster) {
        // Load may have moved them.
        const value = await untilLeadersSettle(one.cluster.processes);
        const metric = `${roundTripMs} ms apart: nodes that lead shards`;
        samples.add({ metric, system: one.system, value, unit: "" });
      }
      await measure(one);
    }
  }
}

async function createUniqueIndex(cluster: ClusterPeer): Promise<void> {
  const api = new Api({ url: `http://127.0.0.1:${(await cluster.ports())[0]}` });
  const path = "/v1/admin/indexes";
  await api.json("PUT", `${path}?prefix=user/&fields=email`, {
    body: { unique: true },
    status: 202,
  });
  await until("the unique index", async () => {
    const { indexes } = await api.json<{ indexes: { state: string }[] }>("GET", path);
    return indexes.some(({ state }) => state === "ready");
  });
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
