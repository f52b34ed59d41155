/**
 * Puts on 3, 6 and 9 real nodes, over plain HTTP and through the TypeScript client.
 *
 * All processes share one machine, so the measured rate cannot grow with the nodes. The CPU time
 * per put on the busiest node shows what a core for each node would allow.
 *
 * @module
 */
import { connect } from "../../client/mod.ts";
import { ClusterProcesses } from "../cluster/cluster_processes.ts";
import { Api } from "../datasets/api.ts";
import { until } from "./ankylo_node.ts";
import { linePlots } from "./line_plot.ts";
import { programPath } from "./peers.ts";
import { cpuSeconds } from "./process_meter.ts";
import { valueText } from "./protocols.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { median } from "./statistics.ts";
import { runWrk } from "./wrk_load.ts";

/** Runs for a time, and returns the number of successful puts. */
type Load = (seconds: number) => Promise<number>;

interface ShardList {
  readonly shards: readonly {
    readonly leader: string | null;
    readonly replicas: readonly unknown[];
  }[];
}

const nodeCounts = [3, 6, 9];
const connectionsPerNode = 24;
const callersPerNode = 128;
/** Nine nodes that still compile their code on shared cores can miss the default deadline of 5 s. */
const timeout = "30s";
const keyCount = 100_000;
const value = valueText(256);
const figures = [
  { title: "Measured puts/s, shared cores", unit: "1/s" },
  { title: "CPU µs per put, busiest node", unit: "µs" },
  { title: "Implied puts/s, one core per node", unit: "1/s" },
];

/** Runs the part, and writes the plot to `docs/scale_out.svg`. */
export async function runScaleOutPart(settings: RunSettings, samples: Samples): Promise<void> {
  if (programPath("wrk") === undefined) return settings.onStep("skipped: wrk is not installed");
  for (const nodeCount of nodeCounts) {
    const directory = `${settings.directory}/scale-out`;
    Deno.mkdirSync(directory);
    const cluster = await ClusterProcesses.start({
      directory,
      nodeCount,
      shardCount: nodeCount,
      isDirect: true,
    });
    try {
      await measure(cluster, { settings, samples });
    } finally {
      await cluster.remove();
    }
  }
  const panels = figures.map(({ title }) => ({
    title,
    series: samples.systems(metricOf(nodeCounts[0], title)).map((name) => ({
      name,
      values: nodeCounts.map((count) => median(samples.values(metricOf(count, title), name))),
    })),
  }));
  Deno.writeTextFileSync(
    new URL("../../docs/scale_out.svg", import.meta.url),
    linePlots(
      "Puts by number of nodes, with one shard per node and three replicas",
      nodeCounts,
      panels,
    ),
  );
  samples.sections.push("## Scale-out\n\n![Puts by number of nodes](../../docs/scale_out.svg)");
}

async function measure(
  { nodes }: ClusterProcesses,
  { settings, samples }: { readonly settings: RunSettings; readonly samples: Samples },
): Promise<void> {
  const ports = nodes.map(({ setting }) => setting.apiPort);
  const urls = ports.map((port) => `http://127.0.0.1:${port}`);
  await using stack = new AsyncDisposableStack();
  const clients = urls.map((url) => stack.use(connect(url, { timeout, routing: false })));
  const routed = stack.use(connect(urls, { timeout }));
  // Shards are placed once the cluster has a key.
  await routed.set("first", value);
  await until("three replicas per shard and one leader per node", async () => {
    const { shards } = await new Api({ url: urls[0] }).json<ShardList>("GET", "/v1/shards");
    return shards.every(({ leader, replicas }) => leader !== null && replicas.length === 3) &&
      new Set(shards.map(({ leader }) => leader)).size === nodes.length;
  }, 1_000);
  const loads: Record<string, Load> = {
    HTTP: httpLoad(ports, settings.directory, (count) => {
      const note =
        `${nodes.length} nodes, HTTP: ${count} puts failed on one node and are not counted.`;
      settings.onStep(note);
      samples.sections.push(note);
    }),
    client: clientLoad(clients.map(() => routed)),
    "client, routing off": clientLoad(clients),
  };
  for (const [system, load] of Object.entries(loads)) {
    settings.onStep(`${nodes.length} nodes, ${system}: warm-up`);
    // Every node compiles its own code on the shared cores. The first load warms up replication too.
    await load(nodes.length * (system === "HTTP" ? 5 : 1.5) * settings.warmUpMs / 1_000);
  }
  // The loads alternate, so that none is measured on colder nodes than another.
  for (let repetition = 0; repetition < settings.repetitionCount; repetition++) {
    for (const [system, load] of Object.entries(loads)) {
      const before = nodes.map(({ pid }) => cpuSeconds(pid));
      const startMs = performance.now();
      const count = await load(settings.loadMs / 1_000);
      const busiest = Math.max(...nodes.map(({ pid }, at) => cpuSeconds(pid) - before[at]));
      const values = [
        count * 1_000 / (performance.now() - startMs),
        busiest * 1e6 / count,
        count / busiest,
      ];
      figures.forEach(({ title, unit }, at) =>
        samples.add({ metric: metricOf(nodes.length, title), system, value: values[at], unit })
      );
    }
  }
}

/** Sends random keys to every node, as a load balancer would. */
function httpLoad(
  ports: readonly number[],
  parent: string,
  onFailed: (count: number) => void,
): Load {
  return async (seconds) => {
    const counts = await Promise.all(ports.map(async (port) => {
      const script = `math.randomseed(os.time() * ${port})
headers = { ["ankylo-timeout"] = "${timeout}" }
function request() return wrk.format("PUT", "/v1/kv/k/" .. math.random(${keyCount}), headers, "${value}") end`;
      const directory = Deno.makeTempDirSync({ dir: parent });
      const { goodCount, failedCount } = await runWrk({
        port,
        script,
        directory,
        clientCount: connectionsPerNode,
        seconds: Math.ceil(seconds),
      });
      if (failedCount > 0) onFailed(failedCount);
      return goodCount;
    }));
    return counts.reduce((sum, count) => sum + count);
  };
}

/** @param clients One for each node. */
function clientLoad(clients: readonly ReturnType<typeof connect>[]): Load {
  return async (seconds) => {
    const endMs = performance.now() + seconds * 1_000;
    let count = 0;
    await Promise.all(Array.from({ length: clients.length * callersPerNode }, async (_, caller) => {
      for (const db = clients[caller % clients.length]; performance.now() < endMs; count++) {
        await db.set(`k/${Math.floor(Math.random() * keyCount)}`, value);
      }
    }));
    return count;
  };
}

function metricOf(nodeCount: number, title: string): string {
  return `${nodeCount} nodes: ${title}`;
}
