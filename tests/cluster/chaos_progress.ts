/**
 * Faults during which a cluster must keep committing: overload, slow disks on every node, and lasting partial faults.
 *
 * The checks tell a collapse from a slow machine, and are no benchmark. Goodput is compared with that of the same
 * cluster moments earlier, and an overload fails only if every attempt does.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { RunningProcess } from "../support/running_process.ts";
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
/** Longer than a cut takes to close its connections. Progress before that would prove little. */
const noticedMs = 3_500;
/** Enough to touch each of a few shards. */
const spreadKeyCount = 24;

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

/** Checks, while a fault lasts, that each running node serves writes, a transaction and a list across the shards. */
export async function serveDuring(cluster: ClusterProcesses, fault: string): Promise<Progress> {
  await sleep(noticedMs);
  const startMs = performance.now();
  const prefix = `${transientPrefix}lasting/`;
  const keys = Array.from({ length: spreadKeyCount }, (_, index) => `${prefix}${index}`);
  const body = JSON.stringify({ mutations: keys.map((key) => ({ op: "delete", key })) });
  const failures = await Promise.all(cluster.running.map(async (node) => {
    const serve = async (path: string, init: RequestInit = {}): Promise<string[]> => {
      const headers = { "ankylo-timeout": "5s", "content-type": "application/json" };
      for (;;) {
        const signal = AbortSignal.timeout(10_000);
        const status = await node.ask(path, { ...init, headers, signal })
          .then((response) => response.bytes().then(() => response.status)).catch(() => 0);
        if (status >= 200 && status < 300) return [];
        if (performance.now() - startMs > failoverMsMax) {
          return [`${init.method ?? "GET"} ${path} through ${node.setting.name}: ${status}`];
        }
        await sleep(100);
      }
    };
    const writes = keys.map((key) => serve(`/v1/kv/${key}`, { method: "PUT", body: "0" }));
    return [
      ...(await Promise.all(writes)).flat(),
      ...await serve("/v1/txn", { method: "POST", body }),
      ...await serve(`/v1/kv?prefix=${prefix}`),
    ];
  })).then((lists) => lists.flat());
  const seconds = ((performance.now() - startMs) / 1_000).toFixed(1);
  const outcome = failures.length === 0
    ? "every node served"
    : `${failures.length} requests, such as ${failures[0]}, still failed`;
  return { isMade: failures.length === 0, text: `${fault}: ${outcome} after ${seconds} s` };
}
