/**
 * Measures three nodes with 1,024 shards that all hold data: CPU and memory while idle, and the time from
 * `kill -9` of a node until every shard has a leader again.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { shardCountMax } from "../../sharding/cluster/state/shards_state.ts";
import { ClusterProcesses } from "../cluster/cluster_processes.ts";
import { Api } from "../datasets/api.ts";
import { fillByBatches, until } from "./ankylo_node.ts";
import { chosenCases } from "./cases.ts";
import { cpuSeconds, residentMebibytes } from "./process_meter.ts";
import { valueSizeBytes } from "./protocols.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { untilLeadersSettle } from "./settled_leaders.ts";

const keyCount = 16 * shardCountMax;
/** Nearly every key is a log entry of its own, so a large batch could miss its deadline. */
const batchKeyCount = 512;
/** Groups fall asleep, and the planner draws its samples. */
const settleMs = 10_000;
const measuredMs = 10_000;

/** Reports the figures of the busiest node. */
export async function runIdleShardsPart(settings: RunSettings, samples: Samples): Promise<void> {
  const chosen = chosenCases(settings, ["idle", "watch", "failover", "one node down"]);
  const add = (what: string, value: number, unit: string): void => {
    samples.add({ metric: `${shardCountMax} shards: ${what}`, system: "ankylo", value, unit });
    settings.onStep(`${what}: ${value.toFixed(1)} ${unit}`);
  };
  const directory = `${settings.directory}/idle-shards`;
  Deno.mkdirSync(directory, { recursive: true });
  const startMs = performance.now();
  const cluster = await ClusterProcesses.start({
    directory,
    nodeCount: 3,
    isDirect: true,
    shardCount: shardCountMax,
  });
  const measure = async (state: string): Promise<void> => {
    const pids = cluster.running.map(({ pid }) => pid);
    const before = pids.map(cpuSeconds);
    await sleep(measuredMs);
    const seconds = Math.max(...pids.map((pid, place) => cpuSeconds(pid) - before[place]));
    add(`CPU, ${state}`, 100 * seconds / (measuredMs / 1_000), "%");
    add(`memory, ${state}`, Math.max(...pids.map((pid) => residentMebibytes(pid))), "MiB");
  };
  try {
    await whenAllLed(cluster.nodes[0].url);
    add("first start", (performance.now() - startMs) / 1_000, "s");
    const leader = await cluster.leader();
    const [{ url }] = cluster.nodes.filter((node) => node !== leader);
    for (let firstKey = 0; firstKey < keyCount; firstKey += batchKeyCount) {
      await fillByBatches(new Api({ url }), { firstKey, keyCount: batchKeyCount, valueSizeBytes });
    }
    add("nodes that lead shards", await untilLeadersSettle(cluster), "");
    await sleep(settleMs);
    if (chosen.includes("idle")) await measure("idle");
    if (chosen.includes("watch")) {
      const watch = await fetch(`${url}/v1/watch?prefix=k`);
      if (!watch.ok) throw new Error(`Cannot watch: ${await watch.text()}`);
      await Promise.all([
        measure("with a watch and a metrics scrape"),
        fetch(`${url}/metrics`).then((response) => response.arrayBuffer()),
      ]);
      await watch.body?.cancel();
    }
    const killedMs = performance.now();
    await leader.kill();
    await whenAllLed(url);
    add("all led after kill -9", (performance.now() - killedMs) / 1_000, "s");
    if (!chosen.includes("one node down")) return;
    await sleep(settleMs / 2);
    await measure("with one node down");
  } finally {
    await cluster.remove();
  }
}

/** A linearizable list needs the leader of every shard. */
function whenAllLed(url: string): Promise<void> {
  return until("a leader in every shard", async () => {
    const response = await fetch(`${url}/v1/kv?limit=1`);
    await response.arrayBuffer();
    return response.ok;
  });
}
