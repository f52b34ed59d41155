/**
 * One chaos run: a cluster of real processes, clients, and a nemesis that strikes by chance. In the end
 * everything is mended, and all that clients were told is held against what is there.
 *
 * @module
 */
import { SeededRandom } from "../../storage/env/mod.ts";
import {
  addToCounter,
  addToSet,
  type ChaosNotes,
  type ChaosStage,
  moveBetweenAccounts,
  noNotes,
  sleep,
  type Step,
  sumAccounts,
  useRegister,
} from "./chaos_clients.ts";
import { etcdRegisterWorkload, unusedEtcdParts } from "./chaos_etcd.ts";
import { featureWorkloads } from "./chaos_feature_clients.ts";
import { featureRules } from "./chaos_feature_rules.ts";
import { Features } from "./chaos_features.ts";
import { judgeChaos, whenProtected } from "./chaos_judge.ts";
import { appendToLists, makeRing, readOwnWrite, useRing, watchLists } from "./chaos_lists.ts";
import { takeMoments } from "./chaos_moments.ts";
import { drawFaults, memtableSizeBytes, type Nemesis, strike } from "./chaos_nemesis.ts";
import { type ChaosReport, type Span, windowsOf } from "./chaos_report.ts";
import { until } from "./cluster_life.ts";
import { type ClusterOptions, ClusterProcesses } from "./cluster_processes.ts";
import type { NodeProcess } from "./node_process.ts";

/** Options of a run. */
export interface ChaosOptions extends
  Pick<
    ClusterOptions,
    "directory" | "nodeCount" | "shardCount" | "threadCount" | "machines" | "sourceDirectory"
  > {
  readonly seed: number;
  readonly clientCount: number;
  /** Pause of a client between two steps. */
  readonly pauseMs?: number;
  readonly durationMs: number;
  readonly hasArchive?: boolean;
  /** Adds the features of `chaos_features.ts`. It needs an archive, and nodes on loopback. */
  readonly hasAllFeatures?: boolean;
  /** Fronts of each node; none by default. */
  readonly frontCount?: number;
  /** Moments that are restored in the end, if there is an archive; none by default. */
  readonly momentCount?: number;
  /** Nodes that hold each of several shards; 3 by default. */
  readonly replicaCount?: number;
  /** Leaves out the faults whose names do not match. */
  readonly only?: RegExp;
  /** Called ten times a second. */
  onProgress?(step: string, requestCount: number): void;
}

/** The work of clients, each kind as often as it stands here. */
const workloads: readonly ((stage: ChaosStage, step: Step) => Promise<void>)[] = [
  ...[useRegister, useRegister, useRegister],
  ...[addToSet, addToSet, addToCounter, moveBetweenAccounts, sumAccounts],
  ...[appendToLists, appendToLists, useRing, readOwnWrite],
];

const probeMs = 100;

/** Runs it. All that goes wrong once the cluster serves is a verdict of the report. */
export async function runChaos(options: ChaosOptions): Promise<ChaosReport> {
  const { seed, directory, nodeCount, shardCount = 1, hasArchive = false, replicaCount = 3 } =
    options;
  const { frontCount = 0 } = options;
  const momentCount = hasArchive ? options.momentCount ?? 0 : 0;
  const features = options.hasAllFeatures ? new Features(directory) : undefined;
  const others = features?.nodes ?? [];
  // Another checkout may not know `--etcd-listen`.
  const hasEtcd = options.sourceDirectory === undefined;
  const mix = [
    ...workloads,
    ...(["gRPC", "gRPC", "JSON", "JSON"] as const)
      .map((transport) => hasEtcd ? etcdRegisterWorkload(transport) : useRegister),
    ...features ? featureWorkloads(features) : [],
  ];
  const cluster = await ClusterProcesses.start({
    ...options,
    hasShim: true,
    hasEtcd,
    token: features?.rootToken,
    arguments: [
      ...features?.arguments ?? [],
      ...["--memtable-size", String(memtableSizeBytes), "--replicas", String(replicaCount)],
      ...["--http-workers-always", "--http-workers", String(frontCount)],
      ...(hasArchive ? ["--archive", `file://${directory}/archive`] : []),
    ],
  });
  const random = new SeededRandom(seed);
  const isPlaced = shardCount > 1 && nodeCount > replicaCount;
  const nemesis: Nemesis = {
    cluster,
    hasArchive,
    isPlaced,
    others,
    progress: [],
    nextReshard: features && "split",
    hasFronts: frontCount > 0,
    random: random.fork("nemesis"),
  };
  const notes = noNotes();
  const stage: ChaosStage = { nodes: () => cluster.active, notes, random, isOver: false };
  const watching = new AbortController();
  let watch: Promise<void> | undefined;
  let step = "start";
  const requestCount = () =>
    [...notes.statuses.values(), ...notes.etcdCalls.values()].reduce(
      (sum, count) => sum + count,
      0,
    );
  const timer = setInterval(() => options.onProgress?.(step, requestCount()), 100);
  try {
    let from = "";
    await until("the first write", async () => (from = await makeRing(stage) ?? "") !== "");
    // Odd seeds leave the layout to the cluster. Another checkout may not know the setting.
    if (seed % 2 === 0 && options.sourceDirectory === undefined) {
      await until("the layout to be set", () => spreadLeaders(cluster.active[0]));
    }
    // A fault may put off the first backup until the run is over, and no moment could be restored.
    if (momentCount > 0 || features) await whenProtected(cluster.active[0]);
    stage.token = await features?.enable(cluster.active[0]);
    watch = watchLists(stage, { from, signal: watching.signal });
    const startMs = performance.now();
    const nowMs = () => Math.round(performance.now() - startMs);
    const servedMs: number[] = [];
    const clients = Array.from(
      { length: options.clientCount },
      (_, client) => runClient(stage, { client, mix, pauseMs: options.pauseMs }),
    );
    clients.push(probe(stage, () => servedMs.push(nowMs())));
    const faults: Span[] = [];
    try {
      // However slow the machine is, the faults find every kind of work under way.
      await until(
        "the clients to begin",
        () =>
          Promise.resolve(
            hasBegun(notes) && features?.isInUse !== false &&
              (!hasEtcd || unusedEtcdParts(notes).length === 0),
          ),
        { waitMsMax: 120_000 },
      );
      if (momentCount > 0) {
        clients.push(takeMoments(stage, { count: momentCount, durationMs: options.durationMs }));
      }
      for (step of drawFaults(nemesis, options.only)) {
        const span = { fault: step, startMs: nowMs() };
        await strike(nemesis, step).finally(() => faults.push({ ...span, endMs: nowMs() }));
        if (nowMs() - faults[0].startMs >= options.durationMs) break;
      }
    } catch (error) {
      notes.wrongs.push(["service", `${step}: ${String(error)}`]);
    }
    step = "judge";
    stage.isOver = true;
    const durationMs = nowMs();
    await Promise.all(clients);
    const verdicts = await judgeChaos({
      ...{ cluster, notes, hasArchive, hasEtcd, momentCount, directory },
      random: random.fork("moments"),
      progress: nemesis.progress,
      encryptionKeyFile: features?.keyFile,
    }, features && featureRules(features));
    const hasFailed = verdicts.some(({ failure }) => failure !== null);
    return {
      ...{ seed, nodeCount, shardCount, durationMs, faults, verdicts },
      progress: nemesis.progress.map(({ text }) => text),
      statuses: Object.fromEntries(notes.statuses),
      etcdCalls: Object.fromEntries(notes.etcdCalls),
      windows: windowsOf(servedMs, { faults, durationMs }),
      logs: hasFailed
        ? Object.fromEntries(
          [...cluster.nodes, ...others].map((
            { setting, lines },
          ) => [setting.name, lines.slice(-60)]),
        )
        : {},
    };
  } finally {
    clearInterval(timer);
    watching.abort();
    await watch;
    await Promise.all(others.map((node) => node.kill()));
    await cluster.remove();
  }
}

async function spreadLeaders(node: NodeProcess): Promise<boolean> {
  const response = await node.ask("/v1/admin/cluster/settings", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ leaderLayout: "spread" }),
  });
  await response.bytes();
  return response.ok;
}

function hasBegun({ looks, added, counted, watched }: ChaosNotes): boolean {
  return Math.min(...Object.values(looks), added.size, counted, watched.length) >= 5;
}

/** Asks one thing at a time, until the stage is over. */
async function runClient(
  stage: ChaosStage,
  { client, mix, pauseMs }: {
    readonly client: number;
    readonly mix: typeof workloads;
    readonly pauseMs?: number;
  },
): Promise<void> {
  for (let count = 0; !stage.isOver; count++) {
    await mix[stage.random.below(mix.length)](stage, { client, count })
      .catch((error) => stage.notes.wrongs.push(["answers", String(error)]));
    if (pauseMs) await sleep(pauseMs);
  }
}

/** Writes through each node by itself: all clients may wait for one that hangs, while others serve. */
async function probe(stage: ChaosStage, onServed: () => void): Promise<void> {
  const asked = new Map<NodeProcess, Promise<void>>();
  const write = async (node: NodeProcess) => {
    if (await node.takesWrite()) onServed();
    asked.delete(node);
  };
  while (!stage.isOver) {
    for (const node of stage.nodes()) if (!asked.has(node)) asked.set(node, write(node));
    await sleep(probeMs);
  }
  await Promise.all(asked.values());
}
