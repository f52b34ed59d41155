/**
 * Measures a cluster that loses a node: the gap in writes after `kill -9` of the leader, the time
 * that a returning follower needs to catch up, and the leader's memory while one follower is
 * paused.
 *
 * @module
 */
import { Api } from "../datasets/api.ts";
import { comes, fillByBatches } from "./ankylo_node.ts";
import { chosenCases } from "./cases.ts";
import { AnkyloCluster, type ClusterPeer, startCluster } from "./cluster_peers.ts";
import { loadedOf } from "./cluster_load.ts";
import { runLoadProcess } from "./load_process.ts";
import { isInstalled } from "./peers.ts";
import { residentMebibytes } from "./process_meter.ts";
import { type ClusterName, keyText, valueSizeBytes, valueText } from "./protocols.ts";
import type { RunSettings, Samples } from "./samples.ts";

const pauseMs = 1_500;
const usedMs = 1_000;
const pollMs = 5;
const attemptMsMax = 500;
const failoverMsMax = 30_000;
const catchUpMsMax = 600_000;

/** Runs all of it. */
export async function runFailoverPart(settings: RunSettings, samples: Samples): Promise<void> {
  const chosen = chosenCases(settings, ["kill", "catch-up", "paused follower"]);
  const killCount = chosen.includes("kill") ? settings.failoverCount : 0;
  const names: readonly ClusterName[] = ["ankylo", "etcd"];
  const clusters: ClusterPeer[] = [];
  try {
    for (const name of names.filter(isInstalled)) {
      clusters.push(await startCluster(name, `${settings.directory}/failover-${name}`));
    }
    for (let kill = 1; kill <= killCount; kill++) {
      for (const cluster of clusters) await failover(cluster, kill, { settings, samples });
    }
    for (const cluster of clusters) {
      if (!(cluster instanceof AnkyloCluster)) continue;
      if (chosen.includes("catch-up")) await catchUp(cluster, { settings, samples });
      if (chosen.includes("paused follower")) await standStill(cluster, { settings, samples });
    }
  } finally {
    for (const cluster of clusters) await cluster.remove();
  }
}

interface Run {
  readonly settings: RunSettings;
  readonly samples: Samples;
}

/** Kills the leader and writes through the others until one write is acknowledged. */
export async function failover(
  cluster: ClusterPeer,
  kill: number,
  run: Run & { readonly metric?: string; readonly system?: string },
): Promise<void> {
  const { settings, samples, system = cluster.name } = run;
  const { metric = "failover after kill -9 of the leader" } = run;
  const [leader, ...survivors] = await cluster.ports();
  // A cluster that nobody uses has nothing to lose, and may fail over sooner.
  const usedUntilMs = performance.now() + usedMs;
  while (performance.now() < usedUntilMs) await writes(cluster.name, leader);
  const restart = await cluster.killLeader();
  const startMs = performance.now();
  let attempt = 0;
  while (!await writes(cluster.name, survivors[attempt++ % survivors.length])) {
    if (performance.now() - startMs > failoverMsMax) {
      throw new Error(`Cannot write to ${cluster.name} after its leader was killed`);
    }
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
  const elapsedMs = performance.now() - startMs;
  samples.add({ metric, system, value: elapsedMs, unit: "ms" });
  settings.onStep(`${kill}: failover: ${system} ${Math.round(elapsedMs)} ms`);
  await restart();
  await new Promise((resolve) => setTimeout(resolve, pauseMs));
}

/** Tries one write, given up after a while: a node without a leader keeps it waiting. */
async function writes(name: ClusterName, port: number): Promise<boolean> {
  const base = `http://127.0.0.1:${port}`;
  try {
    const response = name === "ankylo"
      ? await fetch(`${base}/v1/kv/failover`, {
        method: "PUT",
        body: "x",
        signal: AbortSignal.timeout(attemptMsMax),
      })
      : await fetch(`${base}/v3/kv/put`, {
        method: "POST",
        body: `{"key":"${btoa("failover")}","value":"${btoa("x")}"}`,
        signal: AbortSignal.timeout(attemptMsMax),
      });
    await response.arrayBuffer();
    return response.ok;
  } catch {
    return false;
  }
}

/** Has a follower miss many writes, and waits until it has them. */
async function catchUp(cluster: AnkyloCluster, run: Run): Promise<void> {
  const { settings, samples } = run;
  const { processes } = cluster;
  const leader = await processes.leader();
  const follower = processes.nodes.find((node) => node !== leader);
  if (follower === undefined) throw new Error("Cannot find a follower");
  await follower.kill();
  settings.onStep(`writing ${settings.missedKeyCount} keys that a follower misses`);
  await fillByBatches(new Api({ url: leader.url }), {
    firstKey: 0,
    keyCount: settings.missedKeyCount,
    valueSizeBytes,
  });
  const startMs = performance.now();
  follower.start();
  await follower.whenReady();
  const isThere = () => hasKey(follower.url, settings.missedKeyCount - 1);
  if (!await comes(isThere, catchUpMsMax)) throw new Error("The follower does not catch up");
  const elapsedMs = performance.now() - startMs;
  samples.add({
    metric: `catch-up after ${settings.missedKeyCount} missed writes`,
    system: "ankylo",
    value: elapsedMs / 1_000,
    unit: "s",
  });
  settings.onStep(`catch-up: ${(elapsedMs / 1_000).toFixed(1)} s`);
}

async function hasKey(url: string, keyNumber: number): Promise<boolean> {
  const path = `/v1/kv/${keyText(keyNumber)}?consistency=eventual`;
  const response = await fetch(url + path);
  const text = await response.text();
  return response.ok && text === valueText(valueSizeBytes);
}

/** Loads the leader while one follower is stopped, and looks at the leader's memory. */
async function standStill(cluster: AnkyloCluster, run: Run): Promise<void> {
  const { settings, samples } = run;
  const { processes } = cluster;
  const leader = await processes.leader();
  const follower = processes.nodes.find((node) => node !== leader);
  const load = async (metric: string) => {
    await runLoadProcess(await loadedOf(cluster, false), {
      operation: { kind: "put", valueSizeBytes },
      connectionCount: 64,
      firstKey: 0,
      keyCount: settings.loadedKeyCount,
      isFill: false,
      warmUpMs: 0,
      durationMs: 5 * settings.loadMs,
    });
    const value = residentMebibytes(leader.pid);
    samples.add({ metric, system: "ankylo", value, unit: "MiB" });
    settings.onStep(`${metric}: ${Math.round(value)} MiB`);
  };
  await load("memory of a loaded leader, all followers there");
  follower?.pause();
  try {
    await load("memory of a loaded leader, one follower stopped");
  } finally {
    follower?.resume();
  }
}
