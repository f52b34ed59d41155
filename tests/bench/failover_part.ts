/**
 * Measures a cluster that loses a node: the gap in writes after `kill -9` of the leader, the time
 * that a returning follower needs to catch up, and the leader's memory while one follower is
 * paused.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { Api } from "../datasets/api.ts";
import { comes, fillByBatches } from "./ankylo_node.ts";
import { chosenCases } from "./cases.ts";
import { AnkyloCluster, startCluster } from "./cluster_peers.ts";
import { loadedOf } from "./cluster_load.ts";
import { createCredentials } from "./credentials.ts";
import { runLoadProcess } from "./load_process.ts";
import { isInstalled } from "./peers.ts";
import { residentMebibytes } from "./process_meter.ts";
import { type ClusterName, keyText, valueSizeBytes, valueText } from "./protocols.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { type SecureCluster, startSecureCluster } from "./secure_servers.ts";

const pauseMs = 1_500;
const usedMs = 1_000;
const pollMs = 5;
const attemptMsMax = 500;
const failoverMsMax = 30_000;
const catchUpMsMax = 600_000;

/** Runs all of it. Only the elections use TLS and authentication. */
export async function runFailoverPart(settings: RunSettings, samples: Samples): Promise<void> {
  const chosen = chosenCases(settings, ["kill", "catch-up", "paused follower"]);
  const run = { settings, samples };
  if (chosen.includes("kill")) await killLeaders(run);
  if (chosen.every((name) => name === "kill")) return;
  const cluster = await startCluster("ankylo", `${settings.directory}/failover`);
  try {
    ok(cluster instanceof AnkyloCluster);
    if (chosen.includes("catch-up")) await catchUp(cluster, run);
    if (chosen.includes("paused follower")) await standStill(cluster, run);
  } finally {
    await cluster.remove();
  }
}

interface Run {
  readonly settings: RunSettings;
  readonly samples: Samples;
}

async function killLeaders({ settings, samples }: Run): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const credentials = stack.use(await createCredentials(settings.directory));
  const names: readonly ClusterName[] = ["ankylo", "etcd"];
  const clusters: SecureCluster[] = [];
  for (const name of names.filter(isInstalled)) {
    const directory = `${settings.directory}/failover-${name}`;
    clusters.push(
      stack.use(await startSecureCluster(name, { directory, credentials, nodeCount: 3 })),
    );
  }
  for (let kill = 1; kill <= settings.failoverCount; kill++) {
    for (const secure of clusters) {
      const system = secure.cluster.name;
      const value = await failover(secure, credentials.client);
      samples.add({ metric: "failover after kill -9 of the leader", system, value, unit: "ms" });
      settings.onStep(`${kill}: failover: ${system} ${Math.round(value)} ms`);
    }
  }
}

/** Kills the leader and writes through the others. Returns the milliseconds until a write is acknowledged. */
async function failover(
  { cluster, token }: SecureCluster,
  client: Deno.HttpClient,
): Promise<number> {
  const [leader, ...survivors] = await cluster.ports();
  const writer = { name: cluster.name, token: await token(), client };
  // A cluster that nobody uses has nothing to lose, and may fail over sooner.
  const usedUntilMs = performance.now() + usedMs;
  while (performance.now() < usedUntilMs) await writes(leader, writer);
  const restart = await cluster.killLeader();
  const startMs = performance.now();
  let attempt = 0;
  while (!await writes(survivors[attempt++ % survivors.length], writer)) {
    if (performance.now() - startMs > failoverMsMax) {
      throw new Error(`Cannot write to ${cluster.name} after its leader was killed`);
    }
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
  const elapsedMs = performance.now() - startMs;
  await restart();
  await new Promise((resolve) => setTimeout(resolve, pauseMs));
  return elapsedMs;
}

/** Tries one write, given up after a while: a node without a leader keeps it waiting. */
async function writes(
  port: number,
  { name, token, client }: { name: ClusterName; token: string; client: Deno.HttpClient },
): Promise<boolean> {
  const base = `https://127.0.0.1:${port}`;
  const common = { client, signal: AbortSignal.timeout(attemptMsMax) };
  try {
    const response = name === "ankylo"
      ? await fetch(`${base}/v1/kv/${keyText(0)}`, {
        ...common,
        method: "PUT",
        headers: { authorization: `Bearer ${token}` },
        body: "x",
      })
      : await fetch(`${base}/v3/kv/put`, {
        ...common,
        method: "POST",
        headers: { authorization: token },
        body: `{"key":"${btoa(keyText(0))}","value":"${btoa("x")}"}`,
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
