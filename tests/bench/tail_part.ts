/**
 * Tail latency beside etcd (gRPC) in an open loop: 2,000 puts of 2 kB to new keys and 1,000 gets per
 * second, sent to the leader with TLS and authentication. Each run has new servers, and the systems alternate.
 *
 * The cases are `1 node`, `3 nodes` and `half rate`. The last has one node, and is for machines that the full rate
 * saturates. `--quick` has no effect, because a shorter run could end without a compaction.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { chosenCases } from "./cases.ts";
import { createCredentials } from "./credentials.ts";
import { isInstalled } from "./peers.ts";
import { percentilePlots } from "./percentile_plot.ts";
import { etcdGrpc, type RunSettings, type Samples } from "./samples.ts";
import { startSecureCluster } from "./secure_servers.ts";
import { figure, median } from "./statistics.ts";
import {
  type Curve,
  curveAt,
  percents,
  reasonUndecided,
  type TailRun,
  type TailRuns,
} from "./tail_figures.ts";
import type { TailLoad } from "./tail_generator.ts";

const layouts = [
  { name: "1 node", nodeCount: 1, perSecond: 3_000, durationMs: 40_000, plot: "tail_one_node.svg" },
  {
    name: "3 nodes",
    nodeCount: 3,
    perSecond: 3_000,
    durationMs: 40_000,
    plot: "tail_three_nodes.svg",
  },
  {
    name: "half rate",
    nodeCount: 1,
    perSecond: 1_500,
    durationMs: 60_000,
    plot: "tail_half_rate.svg",
  },
] as const;
const systems = ["ankylo", "etcd"] as const;
const labels = { ankylo: "Ankylo", etcd: "etcd (gRPC)" } as const;
const kinds = ["puts", "gets"] as const;
const reportedPercents = [50, 99, 99.9, 100];
const preparation = { preloadCount: 80_000, warmUpMs: 10_000 };

type Layout = typeof layouts[number];

/** Runs the part. A case that allows a verdict writes its plot to `.tmp/results/`. */
export async function runTailPart(
  settings: RunSettings,
  samples: Samples,
): Promise<void> {
  for (const layout of chosenCases(settings, layouts, ({ name }) => name)) {
    const { name, plot } = layout;
    const runs: Record<keyof TailRuns, TailRun[]> = { ankylo: [], etcd: [] };
    for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
      for (const system of systems.filter(isInstalled)) {
        const run = await measure(system, { ...layout, parent: settings.directory });
        runs[system].push(run);
        settings.onStep(`${repetition}: ${name}, ${system}: ${summaryOf(run)}`);
      }
    }
    addTailSamples(samples, name, runs);
    if (reasonUndecided(runs) !== undefined) continue;
    const results = new URL("../../.tmp/results/", import.meta.url);
    Deno.mkdirSync(results, { recursive: true });
    Deno.writeTextFileSync(new URL(plot, results), tailPlot(layout, runs));
  }
}

/** Adds the figures of one case, and withholds the verdict on its latencies if necessary. */
export function addTailSamples(samples: Samples, name: string, runs: TailRuns): void {
  const reason = reasonUndecided(runs);
  for (const key of systems.filter((key) => runs[key].length > 0)) {
    const system = key === "etcd" ? etcdGrpc : key;
    const add = (what: string, value: number, unit = ""): string => {
      const metric = `open loop, ${name}, ${what}`;
      samples.add({ metric, system, value, unit });
      return metric;
    };
    for (const run of runs[key]) {
      const curves = { puts: run.puts, gets: run.gets, "generator's delay": run.sendDelays };
      for (const [what, curve] of Object.entries(curves)) {
        for (const percent of reportedPercents) {
          const label = percent === 100 ? "maximum" : `p${percent}`;
          const metric = add(`${what}: ${label}`, curveAt(curve, percent), "ms");
          if (reason !== undefined) samples.undecided.set(metric, reason);
        }
      }
      if (key === "etcd") continue;
      add("flushes of the leader", run.flushCounts[0]);
      add("compactions of the leader", run.compactionCounts[0]);
    }
    // A median would hide the failures of one run.
    add("failures in all runs", runs[key].reduce((sum, run) => sum + run.failedCount, 0));
  }
}

/** Returns the plot of one case, with the median of the runs at each percentile. */
export function tailPlot(
  { nodeCount, perSecond }: Pick<Layout, "nodeCount" | "perSecond">,
  runs: TailRuns,
): string {
  const nodes = nodeCount === 1 ? "1 node" : `${nodeCount} nodes`;
  const [puts, gets] = [2, 1].map((thirds) => figure(perSecond * thirds / 3));
  const plotted = percents.filter((percent) => percent < 100);
  return percentilePlots(
    `Latency by percentile on ${nodes}, at ${puts} puts and ${gets} gets per second`,
    plotted,
    kinds.map((kind) => ({
      title: kind === "puts" ? "Puts" : "Gets",
      series: systems.map((system) => ({
        name: labels[system],
        values: plotted.map((percent) =>
          median(runs[system].map((run) => curveAt(run[kind], percent)))
        ),
      })),
    })),
  );
}

async function measure(
  system: TailLoad["system"],
  { nodeCount, perSecond, durationMs, parent }: Layout & { parent: string },
): Promise<TailRun> {
  await using stack = new AsyncDisposableStack();
  const root = Deno.makeTempDirSync({ dir: parent });
  stack.defer(() => Deno.remove(root, { recursive: true }));
  const directory = `${root}/data`;
  const credentials = stack.use(await createCredentials(root));
  const { cluster, token } = stack.use(
    await startSecureCluster(system, { directory, credentials, nodeCount }),
  );
  const load: TailLoad = {
    ...preparation,
    durationMs,
    system,
    perSecond,
    ports: await cluster.ports(),
    ca: Deno.readTextFileSync(credentials.ca),
    token: await token(),
  };
  const program = fileURLToPath(new URL("./tail_generator.ts", import.meta.url));
  const { success, stdout } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", "--no-check", program, JSON.stringify(load)],
    stderr: "inherit",
  }).output();
  if (!success) throw new Error(`Cannot load ${system}: the generator failed\n${cluster.output()}`);
  return JSON.parse(new TextDecoder().decode(stdout));
}

function summaryOf(run: TailRun): string {
  const times = (curve: Curve): string =>
    reportedPercents.map((percent) => figure(curveAt(curve, percent))).join(" / ");
  const background = run.flushCounts.length === 0
    ? ""
    : `; by node, flushes ${run.flushCounts} and compactions ${run.compactionCounts}`;
  return `puts ${times(run.puts)}, gets ${times(run.gets)}, of which the generator's delay ` +
    `${times(run.sendDelays)} (p50 / p99 / p99.9 / maximum, ms); ` +
    `${run.failedCount} failed${background}`;
}
