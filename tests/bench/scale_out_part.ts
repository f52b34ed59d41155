/**
 * Puts on one cluster of nine nodes, against three independent clusters of three nodes, which scale perfectly.
 *
 * Both are nine saturated processes on the same cores, so the effects of sharing a machine cancel. The ratio is the
 * cost of forwarding requests and of ordering commits across shards.
 *
 * @module
 */
import { ClusterProcesses } from "../cluster/cluster_processes.ts";
import type { NodeProcess } from "../cluster/node_process.ts";
import { Api } from "../datasets/api.ts";
import { until } from "./ankylo_node.ts";
import { programPath } from "./peers.ts";
import { cpuSeconds } from "./process_meter.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { median } from "./statistics.ts";
import { runWrk } from "./wrk_load.ts";

interface Layout {
  readonly system: string;
  readonly clusterCount: number;
  readonly shardCount: number;
}

interface ShardList {
  readonly shards: readonly {
    readonly leader: string | null;
    readonly replicas: readonly unknown[];
  }[];
}

const nodeCount = 9;
const independent: Layout = { system: "independent clusters", clusterCount: 3, shardCount: 1 };
const single: Layout = { system: "ankylo", clusterCount: 1, shardCount: nodeCount };
const connectionsPerNode = 256;
/** In all clusters together. */
const keyCount = 300_000;
const valueSizeBytes = 256;
/** Nine nodes that compile their code on shared cores need much longer than other parts. */
const warmUpFactor = 40;
const loadFactor = 3;
const rateMetric = "nine nodes: puts";

/** Runs the part. */
export async function runScaleOutPart(settings: RunSettings, samples: Samples): Promise<void> {
  if (programPath("wrk") === undefined) return settings.onStep("skipped: wrk is not installed");
  using _policy = batchScheduling(settings);
  for (const layout of [independent, single]) {
    await using stack = new AsyncDisposableStack();
    const nodes: NodeProcess[] = [];
    for (let count = 0; count < layout.clusterCount; count++) {
      const cluster = await ClusterProcesses.start({
        directory: Deno.makeTempDirSync({ dir: settings.directory }),
        nodeCount: nodeCount / layout.clusterCount,
        shardCount: layout.shardCount,
        arguments: ["--election-timeout", "3s", "--heartbeat", "250ms"],
        isDirect: true,
      });
      stack.defer(() => cluster.remove());
      await whenPlaced(apiOf(cluster.nodes[0]));
      nodes.push(...cluster.nodes);
    }
    await measure(nodes, { layout, settings, samples });
  }
  const [ours, theirs] = [single, independent]
    .map(({ system }) => median(samples.values(rateMetric, system)));
  samples.sections.push(
    `## Scale-out\n\nOne cluster of nine nodes takes ${(ours / theirs).toFixed(2)}x the puts of ` +
      "three independent clusters.",
  );
}

/** Starts processes with `SCHED_BATCH` until disposed: a message to a peer must not take the core from its sender. */
function batchScheduling(settings: RunSettings): Disposable {
  const set = (policy: string): boolean =>
    programPath("chrt") !== undefined &&
    new Deno.Command("chrt", { args: [policy, "--all-tasks", "--pid", "0", `${Deno.pid}`] })
      .outputSync().success;
  if (!set("--batch")) settings.onStep("chrt failed: nodes will preempt each other");
  return { [Symbol.dispose]: () => void set("--other") };
}

async function whenPlaced(api: Api): Promise<void> {
  // Shards are placed once the cluster has a key.
  await api.json("PUT", "/v1/kv/first", { body: 1 });
  await until("three replicas per shard, and leaders on different nodes", async () => {
    const { shards } = await api.json<ShardList>("GET", "/v1/shards");
    return shards.every(({ leader, replicas }) => leader !== null && replicas.length === 3) &&
      new Set(shards.map(({ leader }) => leader)).size === shards.length;
  }, 1_000);
}

async function measure(
  nodes: readonly NodeProcess[],
  { layout, settings, samples }: { layout: Layout; settings: RunSettings; samples: Samples },
): Promise<void> {
  const { system } = layout;
  const nodeSeconds = (): number => sum(nodes.map(({ pid }) => cpuSeconds(pid)));
  settings.onStep(`${system}: warm-up`);
  await load(nodes, { layout, settings, durationMs: warmUpFactor * settings.warmUpMs });
  for (let repetition = 0; repetition < settings.repetitionCount; repetition++) {
    const framesBefore = await sentFrameCount(nodes);
    const secondsBefore = nodeSeconds();
    const durationMs = loadFactor * settings.loadMs;
    const { count, rate } = await load(nodes, { layout, settings, durationMs });
    const micros = (nodeSeconds() - secondsBefore) * 1e6 / count;
    const frames = (await sentFrameCount(nodes) - framesBefore) / count;
    samples.add({ metric: rateMetric, system, value: rate, unit: "1/s" });
    samples.add({ metric: "nine nodes: CPU per put", system, value: micros, unit: "µs" });
    samples.add({ metric: "nine nodes: peer frames per put", system, value: frames, unit: "" });
  }
}

/** Sends random keys to every node, as a load balancer would. Returns the successful puts. */
async function load(
  nodes: readonly NodeProcess[],
  { layout, settings, durationMs }: { layout: Layout; settings: RunSettings; durationMs: number },
): Promise<{ count: number; rate: number }> {
  const results = await Promise.all(nodes.map(({ setting: { apiPort: port } }) =>
    runWrk({
      port,
      script: `math.randomseed(os.time() * ${port})
noise = text(65536 + ${valueSizeBytes})
function request()
  local at = math.random(65536)
  local path = "/v1/kv/k/" .. math.random(${keyCount / layout.clusterCount})
  return wrk.format("PUT", path, { ["content-type"] = "text/plain" }, noise:sub(at, at + ${valueSizeBytes} - 1))
end`,
      directory: Deno.makeTempDirSync({ dir: settings.directory }),
      clientCount: connectionsPerNode,
      seconds: Math.ceil(durationMs / 1_000),
    })
  ));
  const lostCount = sum(results.map(({ failedCount, shedCount }) => failedCount + shedCount));
  if (lostCount > 0) settings.onStep(`${lostCount} puts failed or were shed, and are not counted`);
  return {
    count: sum(results.map(({ goodCount }) => goodCount)),
    rate: sum(results.map(({ goodput }) => goodput)),
  };
}

async function sentFrameCount(nodes: readonly NodeProcess[]): Promise<number> {
  const texts = await Promise.all(nodes.map(async (node) => (await node.ask("/metrics")).text()));
  const lines = texts.join("\n").matchAll(/^ankylo_peer_sent_frames_total.* (\d+)$/gm);
  return sum([...lines].map(([, count]) => Number(count)));
}

function apiOf({ setting }: NodeProcess): Api {
  return new Api({ url: `http://127.0.0.1:${setting.apiPort}`, timeout: "30s" });
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
