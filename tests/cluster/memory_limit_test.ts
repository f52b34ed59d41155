/**
 * Nodes in cgroups whose memory limit the kernel enforces.
 *
 * @module
 */
import { match, ok } from "node:assert/strict";
import { hasOpenssl } from "../support/certificates.ts";
import { MemoryCgroup } from "../support/memory_cgroup.ts";
import { isSweep } from "../support/share.ts";
import { until } from "./cluster_life.ts";
import { LimitedCluster, type LimitedOptions } from "./limited_cluster.ts";
import {
  acknowledgementsOf,
  backlogsOf,
  etcdLoads,
  floodsOf,
  largestBodiesOf,
  type MemoryLoad,
  memoryLoads,
  missingPuts,
  watchesOf,
} from "./memory_loads.ts";
import type { NodeProcess } from "./node_process.ts";

const ignore = !isSweep || !hasOpenssl || !MemoryCgroup.isAvailable();
/** Selects loads by name, to examine a failure. */
const selected = new RegExp(Deno.env.get("ANKYLO_TEST_LOADS") ?? "");

for (const hasAllFeatures of [true, false]) {
  for (const limitMebibytes of hasAllFeatures ? [256, 512, 1_024, 2_048] : [256, 512]) {
    const setup = hasAllFeatures ? "TLS, an archive and an etcd port" : "plain HTTP";
    Deno.test({
      name:
        `nodes of ${limitMebibytes} MiB with ${setup} survive large values, and answer every request`,
      ignore,
      sanitizeOps: false,
      sanitizeResources: false,
      async fn() {
        await using stack = new AsyncDisposableStack();
        const cluster = await start(stack, { limitMebibytes, hasAllFeatures });
        const leader = await cluster.processes.leader();
        const [late, follower] = cluster.processes.nodes.filter((node) => node !== leader);
        await until("a write", () => follower.takesWrite());
        const watches = await Promise.all(
          [leader, follower].map((node) => node.ask("/v1/watch?key=last")),
        );
        await late.kill();
        await cluster.run("puts", memoryLoads.puts);
        // Reads of absent keys would need no memory.
        const fill = await missingPuts(leader);
        if (fill.count > 0) await cluster.run("fill", fill);
        late.start();
        await late.whenReady();
        const loads = Object.entries<MemoryLoad | typeof acknowledgementsOf>({
          ...memoryLoads,
          ...hasAllFeatures && { ...etcdLoads, ...floodsOf(limitMebibytes) },
          ...backlogsOf(limitMebibytes),
          backlogAcks: acknowledgementsOf,
          ...watchesOf(limitMebibytes),
          largestBodies: largestBodiesOf(limitMebibytes),
        }).filter(([name]) => selected.test(name));
        ok(loads.length > 0, `No load matches ${selected}`);
        for (const [name, given] of loads) {
          const load = typeof given === "function" ? await given(leader) : given;
          await cluster.run(
            name,
            load,
            load.isForLeader ? [await cluster.processes.leader()] : undefined,
          );
        }
        await until(
          "the last write",
          () => succeeds(late, "/v1/kv/last", { method: "PUT", body: "1" }),
        );
        await until(
          "the follower to catch up",
          () => succeeds(late, "/v1/kv/last?consistency=eventual"),
        );
        // A dropped connection fails the read.
        for (const watch of watches) {
          match(await readUntil(watch, '"last"'), /"last"/);
        }
        cluster.verify();
      },
    });
  }
}

Deno.test({
  name: "five nodes of 256 MiB survive what they and nodes without a limit forward",
  ignore,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn() {
    await using stack = new AsyncDisposableStack();
    const cluster = await start(stack, {
      limitMebibytes: 256,
      hasAllFeatures: false,
      nodeCount: 5,
    });
    const small = cluster.processes.running;
    // A router forwards over HTTP, and a learner over the peer protocol.
    const router = await cluster.processes.join(small[0], ["--role", "router"]);
    const learner = await cluster.processes.join(small[0], ["--role", "learner"]);
    for (const node of [router, learner]) await until("a write", () => node.takesWrite());
    await cluster.run("puts", memoryLoads.puts, [learner]);
    await cluster.run("keyedReads", memoryLoads.keyedReads, [...small, router]);
    await cluster.run("batchedSets", memoryLoads.batchedSets, [
      ...small,
      router,
      learner,
      learner,
      learner,
    ]);
    cluster.verify();
  },
});

Deno.test({
  name: "a follower of 256 MiB survives what leaders without a limit replicate",
  ignore,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn() {
    await using stack = new AsyncDisposableStack();
    const isLimited = (index: number) => index === 3;
    const cluster = await start(stack, { limitMebibytes: 256, hasAllFeatures: true, isLimited });
    const large = cluster.processes.running;
    const small = await cluster.processes.join(large[0], ["--role", "learner"]);
    await until("a write", () => small.takesWrite());
    await cluster.run("puts", memoryLoads.puts, large);
    await small.kill();
    await cluster.run("puts", memoryLoads.puts, large);
    small.start();
    await small.whenReady();
    await cluster.run("batchedSets", memoryLoads.batchedSets, large);
    await until("the follower to catch up", () => succeeds(small, "/v1/kv?keys_only"));
    cluster.verify();
  },
});

function start(stack: AsyncDisposableStack, options: LimitedOptions): Promise<LimitedCluster> {
  return LimitedCluster.start(stack, { ...options, arguments: ["--election-timeout", "2s"] });
}

async function succeeds(node: NodeProcess, path: string, init?: RequestInit): Promise<boolean> {
  const response = await node.ask(path, init);
  await response.bytes();
  return response.ok;
}

async function readUntil(watch: Response, wanted: string): Promise<string> {
  let text = "";
  const signal = AbortSignal.timeout(120_000);
  for await (const more of watch.body?.pipeThrough(new TextDecoderStream(), { signal }) ?? []) {
    if ((text += more).includes(wanted)) break;
  }
  return text;
}
