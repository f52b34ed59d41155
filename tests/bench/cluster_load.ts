/**
 * Runs one load against a cluster, and records its rate, latency and CPU cost.
 *
 * @module
 */
import type { ClusterPeer } from "./cluster_peers.ts";
import { type Loaded, runLoadProcess } from "./load_process.ts";
import type { Operation, PeerName } from "./protocols.ts";
import type { RunSettings, Samples } from "./samples.ts";

/** A load on a cluster. */
export interface Scenario {
  readonly name: string;
  /** Undefined where the system has no such thing. */
  readonly operationOf: (name: PeerName) => Operation | undefined;
  readonly connectionCount: number;
  /** Set if the connections are spread over all nodes. */
  readonly isSpread?: boolean;
}

/** The run of which a load is a part. */
export interface Run {
  readonly settings: RunSettings;
  readonly samples: Samples;
  readonly repetition: number;
  /** Name in the tables, if it is not that of the cluster. */
  readonly system?: string;
}

/** Returns whom the generator is to load: the leader, or all. */
export async function loadedOf(cluster: ClusterPeer, isSpread: boolean): Promise<Loaded> {
  const ports = await cluster.ports();
  const { name } = cluster;
  return { name, ports: isSpread ? ports : [ports[0]], output: () => cluster.output() };
}

/** Loads a cluster, and adds the figures. */
export async function measure(cluster: ClusterPeer, scenario: Scenario, run: Run): Promise<void> {
  const operation = scenario.operationOf(cluster.name);
  if (operation === undefined) return;
  const { settings, samples, repetition, system = cluster.name } = run;
  const loaded = await loadedOf(cluster, scenario.isSpread === true);
  const cpuBefore = cluster.cpuSeconds();
  const result = await runLoadProcess(loaded, {
    operation,
    connectionCount: scenario.connectionCount,
    firstKey: operation.kind === "put" || operation.kind === "transaction"
      ? settings.loadedKeyCount
      : 0,
    keyCount: settings.loadedKeyCount - 1_000,
    isFill: false,
    warmUpMs: settings.warmUpMs,
    durationMs: settings.loadMs,
  });
  const cpu = cluster.cpuSeconds() - cpuBefore;
  if (result.errorCount > 0 || result.requestCount === 0) {
    throw new Error(`Cannot load ${cluster.name}: ${JSON.stringify(result)}\n${cluster.output()}`);
  }
  const share = settings.loadMs / (settings.loadMs + settings.warmUpMs);
  const label = `${scenario.name}, ${scenario.connectionCount} connections`;
  const add = (metric: string, value: number, unit: string) =>
    samples.add({ metric: `${label}: ${metric}`, system, value, unit });
  add("rate", result.perSecond, "1/s");
  add("per CPU-second of the server", result.requestCount / (cpu * share), "1/s");
  add("p50", result.p50Ms, "ms");
  add("p99", result.p99Ms, "ms");
  settings.onStep(
    `${repetition}: ${label}: ${system} ${Math.round(result.perSecond)}/s, ` +
      `p50 ${result.p50Ms.toFixed(2)} ms, p99 ${result.p99Ms.toFixed(2)} ms, servers ${
        cpu.toFixed(1)
      } s of CPU, ` +
      `load ${result.ownCpuSeconds.toFixed(1)} s`,
  );
}
