/**
 * Placed shards.
 *
 * 1. Five nodes with ten shards of three replicas, beside five that all hold all: what a request costs.
 * 2. Three full nodes get two more. One shard is moved, and then all are rebalanced, while clients put: how long that
 *    takes, and what the clients feel.
 *
 * @module
 */
import { administer, until } from "../cluster/cluster_life.ts";
import { ClusterProcesses } from "../cluster/cluster_processes.ts";
import { Api } from "../datasets/api.ts";
import { loadedOf, measure } from "./cluster_part.ts";
import { AnkyloCluster } from "./cluster_peers.ts";
import type { LoadResult } from "./load_generator.ts";
import { fill } from "./load_process.ts";
import { type Operation, valueSizeBytes } from "./protocols.ts";
import { allOnAll, type RunSettings, type Samples, undisturbed } from "./samples.ts";
import { addPuts, filledForPuts } from "./split_part.ts";

interface Shard {
  readonly id: number;
  readonly sizeBytes: number;
  readonly replicas: readonly { readonly node: string; readonly move?: string }[];
}

const shardCount = 10;
const loads: readonly { name: string; operation: Operation; connectionCount: number }[] = [
  { name: "puts", operation: { kind: "put", valueSizeBytes }, connectionCount: 256 },
  { name: "gets", operation: { kind: "get" }, connectionCount: 64 },
  { name: "scans of 100", operation: { kind: "scan", limit: 100 }, connectionCount: 16 },
  { name: "scans of 1,000", operation: { kind: "scan", limit: 1_000 }, connectionCount: 16 },
];

/** Runs both. */
export async function runMovePart(settings: RunSettings, samples: Samples): Promise<void> {
  await measureRequests(settings, samples);
  await measureMoves(settings, samples);
}

async function measureRequests(settings: RunSettings, samples: Samples): Promise<void> {
  await using opened = new AsyncDisposableStack();
  const clusters = new Map<string, AnkyloCluster>();
  for (const [system, replicaCount] of [["ankylo", 3], [allOnAll, 5]] as const) {
    const cluster = await start(settings, { nodeCount: 5, replicaCount });
    opened.defer(() => cluster.remove());
    clusters.set(system, cluster);
    await fill(await loadedOf(cluster, true), settings.loadedKeyCount);
    await untilSettled(cluster, ({ replicas }) => replicas.length === replicaCount);
  }
  for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
    for (const { name, operation, connectionCount } of loads) {
      const scenario = {
        name: `5 nodes, 3 replicas, ${name}`,
        operationOf: () => operation,
        connectionCount,
        isSpread: true,
      };
      for (const [system, cluster] of clusters) {
        await measure(cluster, scenario, { settings, samples, repetition, system });
      }
    }
  }
}

async function measureMoves(settings: RunSettings, samples: Samples): Promise<void> {
  await using opened = new AsyncDisposableStack();
  const cluster = await start(settings, { nodeCount: 3, replicaCount: 3 });
  opened.defer(() => cluster.remove());
  const { processes } = cluster;
  const [first] = processes.nodes;
  const load = await filledForPuts(cluster, settings);
  await administer(first, "rebalance", { replicas: 3 });
  await load();
  const usual = [await load(), await load()];
  const [{ id: shard, sizeBytes }] = await shardsOf(cluster);
  const steps = [
    { verb: "move", body: { shard, from: "n3", to: "n4" }, megabytes: sizeBytes / 1e6 },
    { verb: "rebalance", body: {}, megabytes: settings.spaceSizeBytes / 1e6 },
  ];
  for (const { verb, body, megabytes } of steps) {
    const { setting: { name } } = await processes.join(first);
    const dry = { body: { ...body, dryRun: true } };
    await until(
      `${name} to be connected to the leader`,
      () =>
        new Api(first).json<{ moves: { to: string[] }[] }>("POST", `/v1/admin/cluster/${verb}`, dry)
          .then(({ moves }) => moves.some(({ to }) => to.includes(name)), () => false),
    );
    const startMs = performance.now();
    await administer(first, verb, body);
    let seconds: number | undefined;
    const moving = until(
      `${name} to be named`,
      async () =>
        (await shardsOf(cluster)).some(({ replicas }) =>
          replicas.some(({ node }) => node === name)
        ),
    )
      .then(() => untilSettled(cluster, () => true))
      .finally(() => seconds = (performance.now() - startMs) / 1_000);
    const during: LoadResult[] = [];
    do during.push(await load()); while (seconds === undefined);
    await moving;
    addPuts(samples, { verb, system: undisturbed }, usual);
    addPuts(samples, { verb, system: "ankylo" }, during);
    const metric = `${verb} of ${Math.round(megabytes)} MB`;
    samples.add({ metric, system: "ankylo", value: seconds, unit: "s" });
    settings.onStep(`${metric}: ${seconds.toFixed(1)} s`);
  }
}

async function start(
  settings: RunSettings,
  { nodeCount, replicaCount }: { readonly nodeCount: number; readonly replicaCount: number },
): Promise<AnkyloCluster> {
  const directory = `${settings.directory}/move-${nodeCount}-${replicaCount}`;
  Deno.mkdirSync(directory, { recursive: true });
  const more = { isDirect: true, arguments: ["--replicas", String(replicaCount)] };
  return new AnkyloCluster(
    await ClusterProcesses.start({ directory, nodeCount, shardCount, ...more }),
  );
}

function untilSettled(cluster: AnkyloCluster, isWanted: (shard: Shard) => boolean): Promise<void> {
  const isSettled = (shard: Shard) => isWanted(shard) && shard.replicas.every(({ move }) => !move);
  return until("the moves to end", async () => (await shardsOf(cluster)).every(isSettled), {
    waitMsMax: 600_000,
    pollMs: 250,
  });
}

async function shardsOf({ processes }: AnkyloCluster): Promise<Shard[]> {
  return (await new Api(processes.nodes[0]).json<{ shards: Shard[] }>("GET", "/v1/shards")).shards;
}
