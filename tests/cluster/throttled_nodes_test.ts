/**
 * Large requests on a cluster in which the kernel limits the CPU time of every node.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { parseAllDocuments } from "npm:yaml@2.9.1";
import { print } from "../gate/processes.ts";
import { hasOpenssl } from "../support/certificates.ts";
import { CpuCgroup } from "../support/cpu_cgroup.ts";
import { MemoryCgroup } from "../support/memory_cgroup.ts";
import { isSweep } from "../support/share.ts";
import { until } from "./cluster_life.ts";
import { LimitedCluster } from "./limited_cluster.ts";
import { memoryLoads, mixedLoad } from "./memory_loads.ts";
import type { NodeProcess } from "./node_process.ts";

interface Probe {
  readonly httpGet: { readonly path: string };
  readonly periodSeconds: number;
  readonly timeoutSeconds: number;
  readonly failureThreshold: number;
}

for (const limitMebibytes of [512, 2_048]) {
  Deno.test(
    `nodes of ${limitMebibytes} MiB with a fifth of a core keep their leader and pass their liveness probes`,
    {
      ignore: !isSweep || !hasOpenssl || !MemoryCgroup.isAvailable() || !CpuCgroup.isAvailable(),
      sanitizeOps: false,
      sanitizeResources: false,
    },
    async () => {
      await using stack = new AsyncDisposableStack();
      const cgroups = Array.from({ length: 3 }, () => stack.use(new CpuCgroup(0.2)));
      // With several shards, a saturated node would transfer some of them on purpose.
      const cluster = await LimitedCluster.start(stack, {
        limitMebibytes,
        hasAllFeatures: true,
        shardCount: 1,
        wrappers: cgroups.map(({ wrapper }) => [...wrapper, "sh", "deploy/with_cgroup_limits.sh"]),
      });
      const { nodes } = cluster.processes;
      await until("a write", () => nodes[0].takesWrite());
      await cluster.run("puts", { ...memoryLoads.puts, clientCount: 2 });
      const terms = await termsOf(nodes);
      const lineCounts = nodes.map(({ lines }) => lines.length);

      const probe = livenessProbe();
      const durationMs = 1_000 * probe.periodSeconds * probe.failureThreshold;
      const load = cluster.run("mixed", { ...mixedLoad, durationMs }).then(() => {});
      const [, ...probes] = await Promise.all([
        load,
        ...nodes.map((node) => probeDuring(load, node, { probe, caCerts: cluster.caCerts })),
      ]);
      print(
        `liveness probes, in ms: ${probes.map((results) => results.join(" ")).join(" / ")}`,
      );
      print(
        `throttled periods: ${cgroups.map(({ throttledCount }) => throttledCount).join("/")}`,
      );

      const log = nodes.flatMap(({ lines }, at) => lines.slice(lineCounts[at])).join("\n");
      const termsAfter = await termsOf(nodes);
      deepEqual(termsAfter, terms, `An election took place: ${terms} became ${termsAfter}\n${log}`);
      for (const results of probes) {
        ok(!results.join("").includes("failed".repeat(probe.failureThreshold)), log);
      }
      ok(
        cgroups.some(({ throttledCount }) => throttledCount > 0),
        "The load did not reach the limit",
      );
      cluster.verify();
    },
  );
}

/** Returns the chart's liveness probe, with the defaults of Kubernetes. */
function livenessProbe(): Probe {
  const manifest = Deno.readTextFileSync(
    new URL("../../deploy/kubernetes/ankylo.yaml", import.meta.url),
  );
  const { spec } = parseAllDocuments(manifest).map((document) => document.toJS())
    .find((resource) => resource?.kind === "StatefulSet");
  const defaults = { periodSeconds: 10, timeoutSeconds: 1, failureThreshold: 3 };
  return { ...defaults, ...spec.template.spec.containers[0].livenessProbe };
}

/** Probes a node as the kubelet does, on a new connection each time. Returns the milliseconds of each probe. */
async function probeDuring(
  load: Promise<void>,
  node: NodeProcess,
  { probe, caCerts }: { readonly probe: Probe; readonly caCerts: string[] },
): Promise<(number | "failed")[]> {
  using client = Deno.createHttpClient({ caCerts, poolMaxIdlePerHost: 0 });
  const once = async (): Promise<number | "failed"> => {
    const startMs = performance.now();
    const signal = AbortSignal.timeout(1_000 * probe.timeoutSeconds);
    const response = await fetch(node.url + probe.httpGet.path, { client, signal });
    await response.bytes();
    return response.ok ? Math.round(performance.now() - startMs) : "failed";
  };
  const results: Promise<number | "failed">[] = [];
  while (await Promise.race([load, sleep(1_000 * probe.periodSeconds, true, { ref: false })])) {
    results.push(once().catch(() => "failed"));
  }
  return await Promise.all(results);
}

/** Returns the distinct terms that the nodes report for their Raft groups. */
async function termsOf(nodes: readonly NodeProcess[]): Promise<string[]> {
  const texts = await Promise.all(nodes.map(async (node) => (await node.ask("/metrics")).text()));
  const terms = texts.join("\n").match(/^ankylo_raft_term\b.*/gm);
  ok(terms, texts[0]);
  return [...new Set(terms)].sort();
}
