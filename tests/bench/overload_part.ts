/**
 * Goodput against the number of clients, for several shapes of load on three nodes, beside etcd.
 *
 * Each point has a new cluster and the same warm-up: a store that has taken more writes compacts more,
 * and would make later points look worse. Needs wrk. A case is a shape and a system, such as
 * `256 KiB values: etcd`. The plot shows the chosen cases.
 *
 * @module
 */
import { ClusterProcesses } from "../cluster/cluster_processes.ts";
import { chosenCases } from "./cases.ts";
import { AnkyloCluster, startCluster } from "./cluster_peers.ts";
import { linePlots } from "./line_plot.ts";
import { type Shape, shapes } from "./overload_shapes.ts";
import { isInstalled, programPath } from "./peers.ts";
import { residentMebibytes } from "./process_meter.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { untilLeadersSettle } from "./settled_leaders.ts";
import { figure, median, medianRatio } from "./statistics.ts";
import { runWrk, type WrkResult } from "./wrk_load.ts";

const clientCounts = [16, 200, 1_000, 2_000];
const systems = ["ankylo", "etcd"] as const;

/** One measurement. Elections and memory are of Ankylo only. */
interface Point extends WrkResult {
  readonly electionCount?: number;
  readonly peakMebibytes?: number;
}

/** Runs the part, and writes the plot to `docs/overload.svg`. */
export async function runOverloadPart(settings: RunSettings, samples: Samples): Promise<void> {
  if (programPath("wrk") === undefined) return settings.onStep("skipped: wrk is not installed");
  const all = shapes.flatMap((shape) =>
    systems.filter((system) => system === "ankylo" || shape.etcdScript && isInstalled(system))
      .map((system) => ({ shape, system }))
  );
  const cases = chosenCases(settings, all, ({ shape, system }) => `${shape.name}: ${system}`);
  const chosen = [...new Set(cases.map(({ shape }) => shape))];
  const rows: string[] = [];
  for (const shape of chosen) {
    const points: Point[] = [];
    for (let repetition = 0; repetition < settings.repetitionCount; repetition++) {
      for (const count of clientCounts) {
        for (const { system } of cases.filter((one) => one.shape === shape)) {
          const point = await (system === "etcd" ? measureEtcd : measure)(shape, count, settings);
          const metric = metricOf(shape, count);
          settings.onStep(`${metric}, ${system}: ${JSON.stringify(point)}`);
          samples.add({ metric, system, value: point.goodput, unit: "1/s" });
          if (system === "ankylo") points.push(point);
        }
      }
    }
    if (points.length > 0) rows.push(rowOf(shape, points, samples));
  }
  samples.sections.push([
    "## Overload\n",
    `Goodput with ${clientCounts.slice(1).join(", ")} clients against ${clientCounts[0]}.\n`,
    "| load | goodput | 429 | other failures | elections | peak RSS, MiB |",
    "| --- | --- | ---: | ---: | ---: | ---: |",
    ...rows,
    "\n![Goodput against clients](../../docs/overload.svg)",
  ].join("\n"));
  const panels = chosen.map((shape) => ({
    title: shape.name,
    series: samples.systems(metricOf(shape, clientCounts[0])).map((system) => ({
      name: system === "etcd" ? "etcd (JSON gateway)" : "Ankylo",
      values: clientCounts.map((count) => median(samples.values(metricOf(shape, count), system))),
    })),
  }));
  Deno.writeTextFileSync(
    new URL("../../docs/overload.svg", import.meta.url),
    linePlots("Successful requests per second, by number of clients", clientCounts, panels),
  );
}

function metricOf({ name }: Shape, clientCount: number): string {
  return `${name}, ${clientCount} clients: goodput`;
}

function rowOf(shape: Shape, points: readonly Point[], samples: Samples): string {
  const [few, ...many] = clientCounts.map((count) =>
    samples.values(metricOf(shape, count), "ankylo")
  );
  const sum = (name: keyof Point): number => points.reduce((sum, one) => sum + (one[name] ?? 0), 0);
  const cells = [
    shape.name,
    many.map((values) => `${figure(medianRatio(values, few))}x`).join(", "),
    sum("shedCount"),
    sum("failedCount"),
    sum("electionCount"),
    Math.max(...points.map(({ peakMebibytes = 0 }) => peakMebibytes)),
  ];
  return `| ${cells.join(" | ")} |`;
}

/** Measures one point of Ankylo. */
async function measure(
  shape: Shape,
  clientCount: number,
  settings: RunSettings,
): Promise<Point> {
  const processes = await ClusterProcesses.start({
    directory: Deno.makeTempDirSync({ dir: settings.directory }),
    nodeCount: 3,
    isDirect: true,
    shardCount: shape.shardCount,
    arguments: shape.flags,
  });
  try {
    const [leader, follower] = await new AnkyloCluster(processes).ports();
    const port = shape.via === "router"
      ? (await processes.join(processes.nodes[0], ["--role", "router"])).setting.apiPort
      : shape.via === "follower"
      ? follower
      : leader;
    const run = await warmUp({ port, script: shape.script, fill: shape.fill?.script }, settings);
    await untilLeadersSettle(processes);
    const electionsBefore = await countElections(leader);
    const result = await run(clientCount);
    const peaks = processes.running.map(({ pid }) => residentMebibytes(pid, "VmHWM"));
    const electionCount = await countElections(leader) - electionsBefore;
    return { ...result, electionCount, peakMebibytes: Math.round(Math.max(...peaks)) };
  } finally {
    await processes.remove();
  }
}

async function measureEtcd(
  shape: Shape,
  clientCount: number,
  settings: RunSettings,
): Promise<Point> {
  const cluster = await startCluster("etcd", `${settings.directory}/etcd`);
  try {
    const port = (await cluster.ports())[shape.via === "follower" ? 1 : 0];
    const load = { port, script: shape.etcdScript ?? "", fill: shape.fill?.etcdScript };
    return await (await warmUp(load, settings))(clientCount);
  } finally {
    await cluster.remove();
  }
}

/** Fills and warms up a cluster. Returns the function that measures it. */
async function warmUp(
  { port, script, fill }: {
    readonly port: number;
    readonly script: string;
    readonly fill?: string;
  },
  { directory, warmUpMs, loadMs }: RunSettings,
): Promise<(clientCount: number) => Promise<WrkResult>> {
  const load = { port, script, directory, clientCount: clientCounts[0] };
  if (fill !== undefined) await runWrk({ ...load, script: fill, clientCount: 1, seconds: 1 });
  await runWrk({ ...load, seconds: 2 + warmUpMs / 1_000 });
  // Long enough for requests to reach their deadline of 5 s twice.
  const seconds = Math.max(10, 3 * loadMs / 1_000);
  return (clientCount) => runWrk({ ...load, clientCount, seconds });
}

/** Counts the elections so far. Transfers, by which a new cluster places its leaders, do not count. */
async function countElections(port: number): Promise<number> {
  const response = await fetch(`http://127.0.0.1:${port}/v1/events`);
  const { events }: { events: { kind: string }[] } = await response.json();
  return events.filter(({ kind }) => kind === "election").length;
}
