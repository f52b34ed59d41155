/**
 * The headline comparison with etcd and Redis. Every figure has the same conditions: one key, 256-byte values,
 * every write synced, TLS and authentication, and runs of 10 s (2 s with `--quick`) in which the systems alternate.
 *
 * @module
 */
import { type BarPanel, barPlots } from "./bar_plot.ts";
import { createCredentials } from "./credentials.ts";
import { generators, type NativeLoad } from "./native_load.ts";
import { isInstalled, programPath } from "./peers.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { startSecureCluster, startSecureServer } from "./secure_servers.ts";
import { figure, median, medianRatio } from "./statistics.ts";

type System = keyof typeof generators;

const labels: Readonly<Record<System, string>> = { ankylo: "Ankylo", etcd: "etcd", redis: "Redis" };
const operations = ["puts", "gets"] as const;
const clientCounts = [1, 64];
const warmUpSeconds = 4;

/** Runs the part, and writes the plot to `docs/throughput.svg`. */
export async function runComparePart(settings: RunSettings, samples: Samples): Promise<void> {
  if (programPath("wrk") === undefined) return settings.onStep("skipped: wrk is not installed");
  const metrics = [...await measure(1, settings, samples), ...await measure(3, settings, samples)];
  const rows = metrics.map((metric) => {
    const ratios = ["etcd", "redis"].map((system) => {
      const theirs = samples.values(metric, system);
      return theirs.length === 0
        ? ""
        : `${figure(medianRatio(samples.values(metric, "ankylo"), theirs))}x`;
    });
    return `| ${[metric, ...ratios].join(" | ")} |`;
  });
  samples.sections.push(
    ["## Comparison\n", "| load | against etcd | against Redis |", "| --- | ---: | ---: |", ...rows]
      .join("\n"),
  );
  const panels = metrics.map((title): BarPanel => ({
    title,
    bars: samples.systems(title).map((system) => ({
      name: labels[system as System],
      value: median(samples.values(title, system)),
    })),
  }));
  Deno.writeTextFileSync(
    new URL("../../docs/throughput.svg", import.meta.url),
    barPlots("Requests per second", panels),
  );
}

/** Measures all loads on one node or on three, and returns the names of the metrics. */
async function measure(
  nodeCount: 1 | 3,
  settings: RunSettings,
  samples: Samples,
): Promise<Set<string>> {
  const { directory } = settings;
  const seconds = settings.isQuick ? 2 : 10;
  await using servers = new AsyncDisposableStack();
  const credentials = servers.use(await createCredentials(directory));
  const ca = Deno.readTextFileSync(credentials.ca);
  const targets = new Map<System, Pick<NativeLoad, "port" | "secret" | "ca" | "directory">>();
  const start = async (system: System): Promise<Pick<NativeLoad, "port" | "secret">> => {
    const options = { directory: `${directory}/compare_${system}_${nodeCount}`, credentials };
    if (system === "redis") {
      const { port } = servers.adopt(
        await startSecureServer(system, options),
        (peer) => peer.kill(),
      );
      return { port, secret: credentials.password };
    }
    const { cluster, token } = servers.use(
      await startSecureCluster(system, { ...options, nodeCount }),
    );
    return { port: (await cluster.ports())[0], secret: await token() };
  };
  // Redis has no replication that waits for a majority's sync.
  const systems: System[] = nodeCount === 1 ? ["ankylo", "etcd", "redis"] : ["ankylo", "etcd"];
  for (const system of systems) {
    const { program, run } = generators[system];
    if (!isInstalled(system) || programPath(program) === undefined) continue;
    const target = { ...await start(system), ca, directory };
    targets.set(system, target);
    for (const operation of operations) {
      await run({ ...target, operation, clientCount: 64, seconds: warmUpSeconds });
    }
  }
  const metrics = new Set<string>();
  const loads = clientCounts.flatMap((clientCount) =>
    operations.map((operation) => ({ clientCount, operation }))
  );
  for (let repetition = 0; repetition < settings.repetitionCount; repetition++) {
    for (const load of loads) {
      const metric = `${counted(nodeCount, "node")}, ${
        counted(load.clientCount, "client")
      }: ${load.operation}`;
      metrics.add(metric);
      for (const [system, target] of targets) {
        const value = await generators[system].run({ ...load, ...target, seconds });
        samples.add({ metric, system, value, unit: "1/s" });
        settings.onStep(`${metric}, ${system}: ${figure(value)}`);
      }
    }
  }
  return metrics;
}

function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}
