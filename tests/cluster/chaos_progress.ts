/**
 * Faults during which a cluster must keep committing: overload, and slow disks on every node.
 *
 * The checks tell a collapse from a slow machine, and are no benchmark. Goodput is compared with that of the same
 * cluster moments earlier, and an overload fails only if every attempt does.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { RunningProcess } from "../running_process.ts";
import { sleep, transientPrefix } from "./chaos_clients.ts";
import { until } from "./cluster_life.ts";
import type { ClusterProcesses } from "./cluster_processes.ts";
import type { FloodPlan, FloodResult } from "./flood.ts";
import type { NodeProcess } from "./node_process.ts";

/** The result of one check, with the figures behind it. */
export interface Progress {
  readonly isMade: boolean;
  readonly text: string;
}

const phases = [{ clientCount: 16, durationMs: 3_000 }, { clientCount: 1_000, durationMs: 8_000 }];
const attemptCountMax = 3;
const goodputRatioMin = 0.3;
/** Of all requests, the part that may end with neither a commit nor 429. */
const failedShareMax = 0.5;
const failoverMsMax = 60_000;

/** Floods a node with far more transactions than the cluster can commit. */
export async function overload(node: NodeProcess): Promise<Progress> {
  const prefix = `${transientPrefix}flood/`;
  const plan: FloodPlan = { url: node.url, token: node.setting.token, prefix, phases };
  const texts: string[] = [];
  let isMade = false;
  while (!isMade && texts.length < attemptCountMax) {
    await until("a write before the overload", () => node.takesWrite());
    const process = new RunningProcess([
      "run",
      "--quiet",
      "--allow-net",
      "tests/cluster/flood.ts",
      JSON.stringify(plan),
    ]);
    equal(await process.ended, 0, process.lines.join("\n"));
    const [few, many]: FloodResult[] = process.lines.map((line) => JSON.parse(line));
    const attempt = judgeOverload(few, many);
    isMade = attempt.isMade;
    texts.push(attempt.text);
  }
  return { isMade, text: `overload: ${texts.join("; then ")}` };
}

/** Compares the phase with many clients to that with few. */
export function judgeOverload(few: FloodResult, many: FloodResult): Progress {
  const { 200: committed = 0, 429: shed = 0 } = many.statuses;
  const total = Object.values(many.statuses).reduce((sum, count) => sum + count, 0);
  return {
    isMade: committed > 0 && many.commitsPerSecond >= few.commitsPerSecond * goodputRatioMin &&
      total - committed - shed <= total * failedShareMax,
    text:
      `${many.commitsPerSecond.toFixed(1)} commits/s against ${few.commitsPerSecond.toFixed(1)} ` +
      `with few clients, statuses ${JSON.stringify(many.statuses)}`,
  };
}

/** Slows every sync and kills the leader. The others must elect one and commit while their disks stay slow. */
export async function failOverOnSlowDisks(
  cluster: ClusterProcesses,
  syncMs: number,
): Promise<Progress> {
  await until("a write before the disks slow down", () => cluster.active[0].takesWrite());
  const leader = await cluster.leader();
  for (const node of cluster.active) node.setFaults({ syncMs });
  // The nodes poll for their faults.
  await sleep(300);
  await leader.kill();
  const startMs = performance.now();
  const done = new AbortController();
  const timer = setTimeout(() => done.abort(), failoverMsMax);
  const { signal } = done;
  let isMade = false;
  await Promise.all(cluster.running.map(async (node) => {
    while (!signal.aborted) {
      const init = { method: "PUT", body: "", headers: { "ankylo-timeout": "20s" }, signal };
      const isWritten = await node.ask("/v1/kv/probe", init)
        .then((response) => response.bytes().then(() => response.ok)).catch(() => false);
      isMade ||= isWritten;
      if (isMade) done.abort();
      else await sleep(100);
    }
  }));
  clearTimeout(timer);
  const seconds = ((performance.now() - startMs) / 1_000).toFixed(1);
  const text = `syncs of ${syncMs} ms: ${
    isMade ? "a" : "no"
  } write ${seconds} s after the leader was killed`;
  return { isMade, text };
}
