/**
 * Measures leases on three nodes: whether 10,000 of them survive `kill -9` of the leader, the nodes' memory
 * meanwhile, and the CPU time of a renewal beside etcd's.
 *
 * @module
 */
import { setTimeout as delay } from "node:timers/promises";
import { connect, type Lease } from "../../client/mod.ts";
import { chosenCases } from "./cases.ts";
import { AnkyloCluster, type ClusterPeer, startCluster } from "./cluster_peers.ts";
import { grantLeases, inParallel, runRenewals } from "./lease_load.ts";
import { isInstalled } from "./peers.ts";
import { residentMebibytes } from "./process_meter.ts";
import type { RunSettings, Samples } from "./samples.ts";

const leaseCount = 10_000;
const ttlMs = 10_000;
/** The rate at which clients renew that many. */
const steadyPerSecond = 3 * leaseCount / ttlMs * 1_000;
const paces: Readonly<Record<string, number>> = { steady: steadyPerSecond, saturated: Infinity };

/** Runs all of it. */
export async function runLeasesPart(settings: RunSettings, samples: Samples): Promise<void> {
  const chosen = chosenCases(settings, ["kill", ...Object.keys(paces)]);
  const clusters: ClusterPeer[] = [];
  const start = async (name: "ankylo" | "etcd") => {
    clusters.push(await startCluster(name, `${settings.directory}/leases-${name}`));
    return clusters[clusters.length - 1];
  };
  try {
    if (chosen.includes("kill")) {
      await surviveKill(await start("ankylo") as AnkyloCluster, settings, samples);
      await clusters.pop()?.remove();
    }
    if (!chosen.some((name) => name in paces)) return;
    for (const name of (["ankylo", "etcd"] as const).filter(isInstalled)) await start(name);
    await compareRenewals(clusters, { ...settings, chosen }, samples);
  } finally {
    for (const cluster of clusters) await cluster.remove();
  }
}

/** Holds the leases with the TypeScript client, each with a key, and kills the leader. */
async function surviveKill(
  cluster: AnkyloCluster,
  { onStep }: RunSettings,
  samples: Samples,
): Promise<void> {
  const { nodes } = cluster.processes;
  await using db = connect(nodes.map(({ url }) => url), { timeout: "1m" });
  const leases: Lease[] = [];
  onStep(`granting ${leaseCount} leases`);
  await inParallel(leaseCount, async (index) => {
    const lease = leases[index] = await db.lease(`${ttlMs}ms`);
    await db.set(`service/${index}`, "10.0.0.7:8080", { lease });
  });
  await delay(ttlMs);
  const peakOf = () =>
    Math.max(...cluster.processes.running.map(({ pid }) => residentMebibytes(pid, "VmHWM")));
  const peakBefore = peakOf();
  onStep("killing the leader");
  const restart = await cluster.killLeader();
  // A new leader grants a whole TTL, so a lease that is no longer renewed needs that long to show.
  await delay(2 * ttlMs);
  await restart();
  await delay(ttlMs / 2);
  const figures = [
    ["keys lost", leaseCount - await db.count({ prefix: "service/" }), ""],
    ["signals aborted", leases.filter(({ signal }) => signal.aborted).length, ""],
    ["peak memory of a node", Math.max(peakBefore, peakOf()), "MiB"],
  ] as const;
  for (const [name, value, unit] of figures) {
    samples.add({ metric: `leases through a leader kill: ${name}`, system: "ankylo", value, unit });
    onStep(`${name}: ${Math.round(value)} ${unit}`);
  }
}

/** Renews at the leader over 64 connections, and divides the CPU time of all nodes by the renewals. */
async function compareRenewals(
  clusters: readonly ClusterPeer[],
  { repetitionCount, loadMs, warmUpMs, onStep, chosen }: RunSettings & {
    chosen: readonly string[];
  },
  samples: Samples,
): Promise<void> {
  const loads = [];
  for (const cluster of clusters) {
    const [port] = await cluster.ports();
    const load = {
      name: cluster.name,
      port,
      ids: await grantLeases(cluster.name, port, leaseCount),
    };
    await runRenewals({ ...load, durationMs: warmUpMs, perSecond: Infinity });
    loads.push({ cluster, load });
  }
  for (let repetition = 1; repetition <= repetitionCount; repetition++) {
    for (
      const [pace, perSecond] of Object.entries(paces).filter(([pace]) => chosen.includes(pace))
    ) {
      for (const { cluster, load } of loads) {
        const before = cluster.cpuSeconds();
        const count = await runRenewals({ ...load, durationMs: loadMs, perSecond });
        const value = (cluster.cpuSeconds() - before) / count * 1e6;
        samples.add({
          metric: `CPU per renewal, ${pace}`,
          system: cluster.name,
          value,
          unit: "µs",
        });
        const rate = Math.round(count / loadMs * 1_000);
        onStep(`${repetition}: ${pace}: ${cluster.name} ${rate}/s, ${value.toFixed(1)} µs each`);
      }
    }
  }
}
