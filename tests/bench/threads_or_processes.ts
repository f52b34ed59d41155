/**
 * Four members with one shard each, as the data threads of one process and as four processes, in turns: the start,
 * the memory, and the CPU time of a put. The first member takes all requests, without fronts. It takes Linux.
 *
 * ```
 * deno run -A tests/bench/threads_or_processes.ts
 * ```
 *
 * @module
 */
import { until } from "../cluster/cluster_life.ts";
import { NodeProcess } from "../cluster/node_process.ts";
import { freePorts } from "../support/free_ports.ts";
import { cpuSeconds } from "./process_meter.ts";

const putCount = Number(Deno.args[0] ?? 40_000);
const body = "x".repeat(100);

/** Returns the memory of a process, with its part of the pages that it shares. */
function ownMebibytes(pid: number): number {
  const [, kibibytes] = /Pss:\s+(\d+)/.exec(Deno.readTextFileSync(`/proc/${pid}/smaps_rollup`)) ??
    [];
  return Number(kibibytes) / 1_024;
}

function nodesOf(kind: string, directory: string): NodeProcess[] {
  const ports = freePorts(8);
  const parts = ["--memory-budget=24MiB", "--block-cache=16MiB"];
  const join = [...parts, `--join=127.0.0.1:${ports[4]}`];
  return (kind === "threads" ? [["--data-threads=4"]] : [parts, join, join, join]).map((more, at) =>
    new NodeProcess({
      ...{ name: `n${at}`, dataDirectory: `${directory}/n${at}` },
      ...{ apiPort: ports[at], peerPort: ports[4 + at] },
      arguments: ["--shards=4", "--replicas=1", "--fronts=0", "--election-timeout=3s", ...more],
    })
  );
}

async function load(node: NodeProcess): Promise<void> {
  let count = 0;
  await Promise.all(Array.from({ length: 64 }, async () => {
    while (count < putCount) {
      const response = await node.ask(`/v1/kv/k${count++}`, { method: "PUT", body });
      const text = await response.text();
      if (!response.ok) throw new Error(`Cannot put: ${text}`);
    }
  }));
}

async function measure(nodes: readonly NodeProcess[]): Promise<object> {
  const sum = (of: (pid: number) => number) => nodes.reduce((all, { pid }) => all + of(pid), 0);
  const beginMs = performance.now();
  for (const node of nodes) node.start();
  await Promise.all(nodes.map((node) => node.whenReady()));
  const start = { startMs: performance.now() - beginMs, startCpuMs: sum(cpuSeconds) * 1_000 };
  const idleMebibytes = sum(ownMebibytes);
  await until("a write", () => nodes[0].takesWrite());
  await until("the shards to spread", async () => {
    const shards: { leader: string | null; replicas: unknown[] }[] =
      (await (await nodes[0].ask("/v1/shards")).json()).shards;
    return shards.every(({ leader, replicas }) => leader !== null && replicas.length === 1) &&
      new Set(shards.map(({ leader }) => leader)).size === 4;
  }, { waitMsMax: 120_000, pollMs: 300 });
  await load(nodes[0]);
  const before = sum(cpuSeconds);
  await load(nodes[0]);
  const putMicros = (sum(cpuSeconds) - before) * 1e6 / putCount;
  return { ...start, idleMebibytes, loadedMebibytes: sum(ownMebibytes), putMicros };
}

for (const kind of import.meta.main ? ["threads", "processes", "processes", "threads"] : []) {
  const directory = Deno.makeTempDirSync({ prefix: "ankylo_threads_" });
  const nodes = nodesOf(kind, directory);
  try {
    const figures = Object.entries(await measure(nodes)).map(([name, value]) =>
      `${name}=${Math.round(value)}`
    );
    Deno.stdout.writeSync(new TextEncoder().encode(`${kind} ${figures.join(" ")}\n`));
  } finally {
    await Promise.all(nodes.map((node) => node.kill()));
    Deno.removeSync(directory, { recursive: true });
  }
}
