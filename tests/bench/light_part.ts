/**
 * Measures the CPU time of three nodes with four shards and an archive: per request under a load too
 * light for batching, and while idle.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { ClusterProcesses } from "../cluster/cluster_processes.ts";
import { Api } from "../datasets/api.ts";
import { cpuSeconds, residentMebibytes } from "./process_meter.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { untilLeadersSettle } from "./settled_leaders.ts";

const clientCount = 8;
/** A round has five requests, so all clients together send 200 per second. */
const roundMs = 200;
const document = { text: "x".repeat(1_000) };
/** Groups fall asleep, and the archive catches up. */
const settleMs = 10_000;

/** Reports sums over the three nodes. With `--before`, the two versions alternate. */
export async function runLightPart(settings: RunSettings, samples: Samples): Promise<void> {
  const systems = settings.sourceDirectory === undefined ? ["ankylo"] : ["ankylo", "before"];
  for (let repetition = 0; repetition < settings.repetitionCount; repetition++) {
    for (const system of systems) {
      const directory = Deno.makeTempDirSync({ dir: settings.directory });
      const cluster = await ClusterProcesses.start({
        directory,
        nodeCount: 3,
        shardCount: 4,
        isDirect: true,
        arguments: ["--archive", `file://${directory}/archive`],
        sourceDirectory: system === "before" ? settings.sourceDirectory : undefined,
      });
      try {
        for (const [metric, value, unit] of await measure(cluster, settings)) {
          samples.add({ metric, system, value, unit });
          settings.onStep(`${system}, ${metric}: ${value.toFixed(2)} ${unit}`);
        }
      } finally {
        await cluster.remove();
      }
    }
  }
}

async function measure(
  cluster: ClusterProcesses,
  { isQuick }: RunSettings,
): Promise<[metric: string, value: number, unit: string][]> {
  const measuredMs = isQuick ? 10_000 : 20_000;
  const apis = cluster.nodes.map(({ url }) => new Api({ url, timeout: "1m" }));
  const pids = cluster.nodes.map(({ pid }) => pid);
  const cpuMs = (): number => pids.reduce((sum, pid) => sum + 1_000 * cpuSeconds(pid), 0);
  await untilLeadersSettle(cluster);
  // Unpaced, because at the measured rate V8 would be compiling for minutes.
  await runClients(apis, { roundCount: isQuick ? 200 : 1_000, periodMs: 0 });
  const [startMs, loadCpuMs] = [performance.now(), cpuMs()];
  const count = await runClients(apis, { roundCount: measuredMs / roundMs, periodMs: roundMs });
  const requestCpuMs = (cpuMs() - loadCpuMs) / count;
  const rate = 1_000 * count / (performance.now() - startMs);
  await sleep(settleMs);
  const idleCpuMs = cpuMs();
  await sleep(measuredMs);
  return [
    ["light load: requests", rate, "1/s"],
    ["light load: CPU per request", requestCpuMs, "ms"],
    ["idle cluster: CPU", 100 * (cpuMs() - idleCpuMs) / measuredMs, "% of a core"],
    ["idle cluster: memory", pids.reduce((sum, pid) => sum + residentMebibytes(pid), 0), "MiB"],
  ];
}

/** Runs the clients, staggered over the period. @returns The number of requests. */
async function runClients(
  apis: readonly Api[],
  { roundCount, periodMs }: { roundCount: number; periodMs: number },
): Promise<number> {
  const startMs = performance.now();
  let requestCount = 0;
  const anyNode = (): Api => {
    requestCount++;
    return apis[randomBelow(apis.length)];
  };
  await Promise.all(Array.from({ length: clientCount }, async (_, client) => {
    for (let round = 0; round < roundCount; round++) {
      const waitMs = startMs + (round + client / clientCount) * periodMs - performance.now();
      if (waitMs > 0) await sleep(waitMs);
      await runRound(anyNode);
    }
  }));
  return requestCount;
}

/** Puts, lists, commits a counter with a job, and takes and acknowledges a job. */
async function runRound(anyNode: () => Api): Promise<void> {
  await anyNode().put(`doc/${randomBelow(5_000)}`, document, "?ttl=1h");
  await anyNode().json("GET", `/v1/kv?prefix=doc/${randomBelow(100)}&limit=10`);
  const mutations = [
    { op: "add", key: "total", field: "n", value: 1 },
    { op: "enqueue", queue: "jobs", value: 1 },
  ];
  await anyNode().json("POST", "/v1/txn", { body: { mutations } });
  const taken = await anyNode().send("POST", "/v1/queue/jobs/take");
  if (taken.status === 204) return;
  ok(taken.status === 200, taken.body);
  const ack = await anyNode().send("DELETE", `/v1/queue/jobs/${JSON.parse(taken.body).id}`);
  ok(ack.status < 300, ack.body);
}

function randomBelow(count: number): number {
  return Math.floor(Math.random() * count);
}
