/**
 * One node with more and more fronts and data threads, beside etcd: throughput, and CPU time a request by thread.
 *
 * The load comes from this machine, and takes up to a third of its cores. Only the pair of the goals is repeated, in
 * turns: no fronts, and as many as suit one data thread. A node has a shard for each data thread.
 *
 * @module
 */
import type { ThreadView } from "../../server/telemetry/advice.ts";
import type { DurationStatistics } from "../../storage/env/mod.ts";
import { Api } from "../datasets/api.ts";
import { until } from "./ankylo_node.ts";
import { fill, runLoadProcess } from "./load_process.ts";
import { isInstalled, type Peer, startPeer } from "./peers.ts";
import { cpuSeconds } from "./process_meter.ts";
import { valueSizeBytes } from "./protocols.ts";
import { noFronts, type RunSettings, type Samples } from "./samples.ts";
import { figure, median } from "./statistics.ts";

/** Fronts and data threads; none of both for etcd. */
type Split = readonly [frontCount: number, dataThreadCount: number];

const loads = { puts: { kind: "put", valueSizeBytes }, gets: { kind: "get" } } as const;
type Load = keyof typeof loads;

/** The figures of one load, with their names and units. CPU times are for one request. */
const columns = {
  rate: ["rate", "1/s"],
  p99: ["p99", "ms"],
  all: ["CPU of the process", "µs"],
  fronts: ["CPU of the fronts", "µs"],
  data: ["CPU of the data threads", "µs"],
  oracle: ["CPU of the oracle", "µs"],
  sync: ["a sync", "ms"],
} as const;
type Row = Partial<Record<keyof typeof columns, number>>;

interface Status {
  readonly threads: readonly ThreadView[];
  readonly statistics: { readonly disk: { readonly syncDuration: DurationStatistics } };
}

const coreCount = navigator.hardwareConcurrency;
const generatorCount = Math.max(1, Math.floor(coreCount / 3));
const connectionCount = Math.max(Math.ceil(256 / generatorCount), 192);
const keyCount = 10_000;
const etcd: Split = [0, 0];
const plain: Split = [0, 1];
const fronted: Split = [Math.max(1, Math.min(4, coreCount - generatorCount - 1)), 1];

/** Loads each split in turn. */
export async function runCoresPart(settings: RunSettings, samples: Samples): Promise<void> {
  const freeCount = coreCount - generatorCount;
  const frontSteps = [0, 1, 2, 3, 4, ...[6, 8].filter((count) => count < freeCount)];
  const dataSteps = [2, 3, 4, ...[6, 8, 12, 16].filter((count) => 3 * count <= freeCount)];
  const splits: Split[] = [
    ...frontSteps.map((count) =>
      [plain, fronted].find(([own]) => own === count) ?? [count, 1] as const
    ),
    ...dataSteps.map((count) =>
      [Math.max(1, Math.min(4 * count, freeCount - count, 64)), count] as const
    ),
    ...isInstalled("etcd") ? [etcd] : [],
  ];
  const run = async (group: readonly Split[], repetitionCount: number) => {
    await using opened = new AsyncDisposableStack();
    const peers: Peer[] = [];
    for (const split of group) peers.push(await start(split, settings, opened));
    for (let repetition = 0; repetition < repetitionCount; repetition++) {
      for (const load of ["puts", "gets"] as const) {
        for (const [at, split] of group.entries()) {
          const row = await measure(peers[at], load, settings);
          keep(samples, { split, load, row });
          settings.onStep(`${nameOf(split)}, ${load}: ${figure(row.rate ?? NaN)}/s`);
        }
      }
    }
  };
  await run([plain, fronted], settings.repetitionCount);
  for (const split of splits) if (split !== plain && split !== fronted) await run([split], 1);
  samples.sections.push(...tables(samples, splits));
}

function nameOf([frontCount, dataThreadCount]: Split): string {
  return dataThreadCount === 0 ? "etcd" : `fronts ${frontCount}, data threads ${dataThreadCount}`;
}

function statusOf({ port }: Peer): Promise<Status> {
  return new Api({ url: `http://127.0.0.1:${port}` }).json("GET", "/v1/status");
}

/** Starts a server and fills it. Resolves once each data thread leads a shard. */
async function start(split: Split, settings: RunSettings, opened: AsyncDisposableStack) {
  const [fronts, threads] = split;
  const directory = `${settings.directory}/cores-${split.join("-")}`;
  const flags = { fronts, "data-threads": threads, shards: threads, "requests-max": 100_000 };
  const peer = await startPeer(split === etcd ? "etcd" : "ankylo", directory, {
    arguments: Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
  });
  opened.defer(() => peer.kill().then(() => Deno.remove(directory, { recursive: true })));
  await fill(peer, keyCount);
  if (threads <= 1) return peer;
  const api = new Api({ url: `http://127.0.0.1:${peer.port}` });
  type Shards = { shards: { leader: string | null; replicas: unknown[] }[] };
  await until("the shards to spread", async () => {
    const { shards } = await api.json<Shards>("GET", "/v1/shards");
    return shards.every(({ leader, replicas }) => leader !== null && replicas.length === 1) &&
      new Set(shards.map(({ leader }) => leader)).size === threads;
  });
  return peer;
}

async function measure(peer: Peer, load: Load, settings: RunSettings): Promise<Row> {
  // More threads need longer until all their code is compiled.
  const scale = coreCount <= 2 ? 1 : 2;
  const [warmUpMs, durationMs] = [scale * settings.warmUpMs / 2, scale * settings.loadMs / 3];
  // Puts write other keys than those that are read.
  const keys = { firstKey: load === "puts" ? keyCount : 0, keyCount, isFill: false };
  const options = { operation: loads[load], connectionCount, warmUpMs, durationMs, ...keys };
  const look = async () => {
    const early = cpuSeconds(peer.pid);
    const status = peer.name === "etcd" ? undefined : await statusOf(peer);
    return { status, cpu: (early + cpuSeconds(peer.pid)) / 2 };
  };
  const startCpu = cpuSeconds(peer.pid);
  const [before, ...results] = await Promise.all([
    new Promise((resolve) => setTimeout(resolve, warmUpMs)).then(look),
    ...Array.from({ length: generatorCount }, () => runLoadProcess(peer, options)),
  ]);
  const after = await look();
  const rate = sum(results.map(({ perSecond }) => perSecond));
  if (rate === 0 || results.some(({ errorCount }) => errorCount > 0)) {
    throw new Error(`Cannot load ${peer.name}: ${JSON.stringify(results)}\n${peer.output()}`);
  }
  const seen = { rate, p99: Math.max(...results.map(({ p99Ms }) => p99Ms)) };
  if (before.status === undefined || after.status === undefined) {
    // The requests of the warm-up are not counted: scale by the time.
    return { ...seen, all: (after.cpu - startCpu) * 1e9 / (rate * (warmUpMs + durationMs)) };
  }
  const row = costsOf([before.status, after.status], after.cpu - before.cpu);
  return { ...seen, ...row, ...load === "gets" && { oracle: undefined, sync: undefined } };
}

/** Returns the costs between two looks at a node, by its own count of requests. */
function costsOf([before, after]: readonly [Status, Status], processSeconds: number): Row {
  const grown = after.threads.map(({ name, kind, cpuSeconds, requestCount }) => {
    const old = before.threads.find((thread) => thread.name === name);
    if (old === undefined) throw new Error(`Cannot measure ${name}: it has not answered`);
    return {
      kind,
      micros: (cpuSeconds - old.cpuSeconds) * 1e6,
      count: requestCount - old.requestCount,
    };
  });
  const [data, fronts] = ["data", "front"].map((one) => grown.filter(({ kind }) => kind === one));
  const total = (threads: typeof grown, name: "micros" | "count") =>
    sum(threads.map((thread) => thread[name]));
  const count = total(fronts.length > 0 ? fronts : data, "count");
  // The main thread leads the meta group. All that it needs beyond the others counts as the oracle's.
  const [main, ...others] = data;
  const beyond = main.micros - main.count * total(others, "micros") / total(others, "count");
  const [first, last] = [before, after].map(({ statistics }) => statistics.disk.syncDuration);
  return {
    all: processSeconds * 1e6 / count,
    fronts: fronts.length > 0 ? total(fronts, "micros") / count : undefined,
    data: total(data, "micros") / count,
    oracle: others.length > 0 ? Math.max(0, beyond) / count : undefined,
    sync: (last.sumMs - first.sumMs) / (sum(last.bucketCounts) - sum(first.bucketCounts)),
  };
}

function keep(samples: Samples, { split, load, row }: { split: Split; load: Load; row: Row }) {
  const system = split === etcd ? "etcd" : "ankylo";
  for (const [key, [name, unit]] of Object.entries(columns)) {
    const value = row[key as keyof Row];
    if (value === undefined) continue;
    samples.add({ metric: `cores, ${nameOf(split)}, ${load}: ${name}`, system, value, unit });
    if (key !== "rate" && key !== "data") continue;
    // The goals have one name on every machine.
    const metric = `cores, ${load} with fronts: ${name}`;
    if (split === fronted) samples.add({ metric, system, value, unit });
    if (split === plain) samples.add({ metric, system: noFronts, value, unit });
  }
}

function tables(samples: Samples, splits: readonly Split[]): string[] {
  const of = (split: Split, load: Load, key: keyof Row) =>
    median(
      samples.values(
        `cores, ${nameOf(split)}, ${load}: ${columns[key][0]}`,
        split === etcd ? "etcd" : "ankylo",
      ),
    );
  const line = (cells: readonly unknown[]) => `| ${cells.join(" | ")} |`;
  const table = (head: readonly string[], rows: readonly (readonly unknown[])[]) =>
    [head, head.map(() => "---"), ...rows].map(line).join("\n");
  const keys = Object.keys(columns) as (keyof Row)[];
  const measured = (["puts", "gets"] as const).map((load) =>
    table(
      [load, ...Object.values(columns).map((column) => column.join(", "))],
      splits.map((split) => [nameOf(split), ...keys.map((key) => figure(of(split, load, key)))]),
    )
  );
  return [
    "## Cores",
    `${
      generatorCount * connectionCount
    } connections; processes that make the load: ${generatorCount}. ` +
    "CPU times are for one request. That of the oracle is a part of that of the data threads.",
    ...measured,
  ];
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
