/**
 * The cost of versions from the oracle. Three nodes put with three shards, and with one that was merged of two and so
 * asks the oracle. Beside them is a first shard, which draws its own versions. The two with one shard also lose their leader.
 *
 * @module
 */
import { until } from "../cluster/cluster_life.ts";
import { Api } from "../datasets/api.ts";
import { measure } from "./cluster_part.ts";
import { type ClusterPeer, startCluster } from "./cluster_peers.ts";
import { failover } from "./failover_part.ts";
import { valueSizeBytes } from "./protocols.ts";
import { oneShard, type RunSettings, type Samples } from "./samples.ts";

const silenceMs = 3_000;

/** Loads the three clusters in turn. */
export async function runOraclePart(settings: RunSettings, samples: Samples): Promise<void> {
  await using opened = new AsyncDisposableStack();
  const start = async (shardCount: number) => {
    const directory = `${settings.directory}/oracle-${shardCount}`;
    const cluster = await startCluster("ankylo", directory, { shardCount });
    opened.defer(() => cluster.remove());
    if (shardCount > 1) await spreadLeaders(cluster);
    return cluster;
  };
  const [first, merged, three] = [await start(1), await start(2), await start(3)];
  await merge(merged);
  for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
    for (const [name, cluster] of [["oracle", merged], ["3 shards", three]] as const) {
      for (const connectionCount of [1, 64]) {
        const scenario = {
          name: `${name}, puts`,
          operationOf: () => ({ kind: "put", valueSizeBytes } as const),
          connectionCount,
          isSpread: true,
        };
        await measure(cluster, scenario, { settings, samples, repetition, system: "ankylo" });
        await measure(first, scenario, { settings, samples, repetition, system: oneShard });
      }
    }
  }
  const run = { settings, samples, metric: "oracle, failover after kill -9 of the leader" };
  for (let kill = 1; kill <= settings.failoverCount; kill++) {
    await putAfterSilence(merged, "ankylo", samples);
    await putAfterSilence(first, oneShard, samples);
    await failover(merged, kill, { ...run, system: "ankylo" });
    await failover(first, kill, { ...run, system: oneShard });
  }
}

/** Measures one put, once the oracle has stopped renewing its window. */
async function putAfterSilence(
  cluster: ClusterPeer,
  system: string,
  samples: Samples,
): Promise<void> {
  const url = `http://127.0.0.1:${(await cluster.ports())[0]}/v1/kv/silence`;
  await new Promise((resolve) => setTimeout(resolve, silenceMs));
  const startMs = performance.now();
  const response = await fetch(url, { method: "PUT", body: "x" });
  const text = await response.text();
  if (!response.ok) throw new Error(`Cannot put: ${text}`);
  const value = performance.now() - startMs;
  samples.add({ metric: "oracle, a put after 3 s of silence", system, value, unit: "ms" });
}

/** Leaders that stay on the oracle's node would make no remote call to it. */
async function spreadLeaders(cluster: ClusterPeer): Promise<void> {
  const api = new Api({ url: `http://127.0.0.1:${(await cluster.ports())[0]}` });
  const body = { leaderLayout: "spread" };
  await api.json("POST", "/v1/admin/cluster/settings", { body });
}

async function merge(cluster: ClusterPeer): Promise<void> {
  const api = new Api({ url: `http://127.0.0.1:${(await cluster.ports())[0]}` });
  await api.json("POST", "/v1/admin/cluster/merge", { body: { shard: 1, with: 2 } });
  const count = async () => (await api.json<{ count: number }>("GET", "/v1/shards")).count;
  await until("the merge to end", async () => await count() === 1);
}
