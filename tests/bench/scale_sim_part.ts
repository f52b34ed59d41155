/**
 * Peer messages of 10 and 40 simulated nodes, with the same shards and load per node.
 * `ANKYLO_BENCH_NODES=100` adds 100 nodes and 1,024 shards, which takes several minutes.
 *
 * The simulator charges no time for computation. It shows which traffic grows with the cluster and
 * where it converges, not which rate real machines reach. Real nodes batch more when they are busy.
 *
 * @module
 */
import { LargeCluster, type MessageCounts } from "../sim/cluster/large_cluster.ts";
import { chosenCases } from "./cases.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { figure, median } from "./statistics.ts";

const shardsPerNode = 10.24;
const putsPerNodeSecond = 1_000;
const loadSeconds = 0.25;
/** Long enough for idle groups to stop their heartbeats. */
const quiesceMs = 12_000;

/** Runs the part. Its counts are deterministic, so it ignores `--repetitions`. */
export async function runScaleSimPart(settings: RunSettings, samples: Samples): Promise<void> {
  const notes: string[] = [];
  const largest = Number(Deno.env.get("ANKYLO_BENCH_NODES") ?? 40);
  if (!Number.isInteger(largest) || largest < 10 || largest > 100) {
    throw new Error("Cannot use ANKYLO_BENCH_NODES: expected an integer from 10 to 100");
  }
  const nodeCounts = [...new Set([10, Math.min(40, largest), largest])];
  for (const nodeCount of chosenCases(settings, nodeCounts, (count) => `${count} nodes`)) {
    const shardCount = Math.round(nodeCount * shardsPerNode);
    const system = `simulated: ${nodeCount} nodes, ${shardCount} shards`;
    const add = (metric: string, value: number, unit = "1/s") =>
      samples.add({ metric, system, value, unit });
    settings.onStep(system);
    using cluster = new LargeCluster(shardCount, settings.onStep);
    await cluster.start(nodeCount);
    await cluster.scheduler.run(quiesceMs);
    const idle = await cluster.count(() => cluster.scheduler.run(2_000));
    const nodeSeconds = nodeCount * idle.seconds;
    add("idle: messages sent per node", idle.messageCount / nodeSeconds);
    add("idle: bytes sent per node", idle.sizeBytes / nodeSeconds / 1_000, "kB/s");
    notes.push(`- ${nodeCount} nodes, idle: ${sharesOf(idle.byKind)}.`);

    const perSecond = nodeCount * putsPerNodeSecond;
    const count = perSecond * loadSeconds;
    // Wakes the groups.
    await cluster.put({ count: 5 * shardCount, perSecond, isRouted: true });
    for (const isRouted of [true, false]) {
      const name = isRouted ? "puts at the leader" : "puts at any node";
      settings.onStep(name);
      const counts = await cluster.count(() => cluster.put({ count, perSecond, isRouted }));
      const loads = loadsOf(counts);
      const [busiest] = loads;
      add(`${name}: messages per put`, counts.messageCount / count, "");
      add(`${name}: frames per put`, counts.frameCount / count, "");
      add(`${name}: messages in and out, median node`, median(loads.map(({ rate }) => rate)));
      add(`${name}: messages in and out, busiest node`, busiest.rate);
      const isOracle = cluster.nodes[busiest.nodeId - 1].cluster.isMetaLeader;
      notes.push(
        `- ${nodeCount} nodes, ${figure(perSecond)} ${name} per second: ${
          sharesOf(counts.byKind)
        }. ` +
          `The busiest node ${isOracle ? "runs" : "does not run"} the timestamp oracle: ${
            sharesOf(busiest.byKind)
          }.`,
      );
    }
  }
  samples.sections.push(["## Messages by kind (simulated)", "", ...notes].join("\n"));
}

/** Returns the message rate of each node, highest first. */
function loadsOf(
  { byNode, seconds }: MessageCounts,
): { nodeId: number; rate: number; byKind: ReadonlyMap<string, number> }[] {
  return [...byNode].map(([nodeId, byKind]) => ({ nodeId, byKind, rate: sumOf(byKind) / seconds }))
    .sort((left, right) => right.rate - left.rate);
}

function sharesOf(byKind: ReadonlyMap<string, number>): string {
  return [...byKind].sort((left, right) => right[1] - left[1]).slice(0, 6)
    .map(([kind, count]) => `\`${kind}\` ${Math.round(100 * count / sumOf(byKind))}%`).join(", ");
}

function sumOf(byKind: ReadonlyMap<string, number>): number {
  return byKind.values().reduce((sum, count) => sum + count, 0);
}
