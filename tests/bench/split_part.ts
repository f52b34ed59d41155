/**
 * Three nodes split their one shard and merge the two again, while clients put: how long that takes, and what the
 * clients feel.
 *
 * @module
 */
import { Api } from "../datasets/api.ts";
import { fillByBatches } from "./ankylo_node.ts";
import { loadedOf } from "./cluster_part.ts";
import { type ClusterPeer, startCluster } from "./cluster_peers.ts";
import type { LoadResult } from "./load_generator.ts";
import { runLoadProcess } from "./load_process.ts";
import { valueSizeBytes } from "./protocols.ts";
import { type RunSettings, type Samples, undisturbed } from "./samples.ts";

const storedSizeBytes = 1_000;
const firstStored = 10_000_000;
const connectionCount = 16;

/** Splits and merges once. */
export async function runSplitPart(settings: RunSettings, samples: Samples): Promise<void> {
  const cluster = await startCluster("ankylo", `${settings.directory}/split`);
  try {
    const load = await filledForPuts(cluster, settings);
    const api = new Api({ url: `http://127.0.0.1:${(await cluster.ports())[0]}` });
    const shards = () => api.json<{ shards: { id: number; job?: object }[] }>("GET", "/v1/shards");
    for (const verb of ["split", "merge"]) {
      await load();
      addPuts(samples, { verb, system: undisturbed }, [await load(), await load()]);
      const [shard, other] = (await shards()).shards.map(({ id }) => id);
      await api.json("POST", `/v1/admin/cluster/${verb}`, { body: { shard, with: other } });
      const during: LoadResult[] = [];
      do during.push(await load()); while ((await shards()).shards.some(({ job }) => job));
      addPuts(samples, { verb, system: "ankylo" }, during);
      const seconds = await secondsOf(api, verb);
      const metric = `${verb} of ${settings.spaceSizeBytes / 1e6} MB`;
      samples.add({ metric, system: "ankylo", value: seconds, unit: "s" });
      settings.onStep(`${metric}: ${seconds} s`);
    }
  } finally {
    await cluster.remove();
  }
}

/** Fills a cluster with much data. @returns Who puts for five seconds. */
export async function filledForPuts(
  cluster: ClusterPeer,
  settings: RunSettings,
): Promise<() => Promise<LoadResult>> {
  const loaded = await loadedOf(cluster, true);
  const api = new Api({ url: `http://127.0.0.1:${loaded.ports[0]}` });
  const keyCount = settings.spaceSizeBytes / storedSizeBytes;
  settings.onStep(`filling with ${keyCount} keys`);
  await fillByBatches(api, { firstKey: firstStored, keyCount, valueSizeBytes: storedSizeBytes });
  return async () => {
    const result = await runLoadProcess(loaded, {
      ...{ operation: { kind: "put", valueSizeBytes }, connectionCount, isFill: false },
      ...{ firstKey: 0, keyCount: settings.loadedKeyCount, warmUpMs: 0, durationMs: 5_000 },
    });
    if (result.errorCount > 0) throw new Error(`Cannot put: ${JSON.stringify(result)}`);
    return result;
  };
}

/** Adds what clients have felt during a job. */
export function addPuts(
  samples: Samples,
  { verb, system }: { readonly verb: string; readonly system: string },
  loads: readonly LoadResult[],
): void {
  const mean = (of: (load: LoadResult) => number) =>
    loads.reduce((sum, load) => sum + of(load), 0) / loads.length;
  const put = (what: string, value: number, unit: string) =>
    samples.add({ metric: `puts during a ${verb}: ${what}`, system, value, unit });
  put("rate", mean(({ perSecond }) => perSecond), "1/s");
  put("p99", mean(({ p99Ms }) => p99Ms), "ms");
  put("longest", Math.max(...loads.map(({ maxMs }) => maxMs)), "ms");
}

/** Returns the time from the first event of a job to its last. @throws unless that tells it is done. */
async function secondsOf(api: Api, verb: string): Promise<number> {
  const { events } = await api.json<{ events: { kind: string; time: string; reason: string }[] }>(
    "GET",
    "/v1/events?limit=1000",
  );
  const own = events.filter(({ kind }) => kind === verb);
  const [first, last] = [own[0], own[own.length - 1]];
  if (!last.reason.includes("is done")) throw new Error(`Cannot measure: ${last.reason}`);
  return (Date.parse(last.time) - Date.parse(first.time)) / 1_000;
}
