/**
 * A cluster whose nodes run in cgroups with a memory limit, and the checks of a load on it.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { print } from "../gate/processes.ts";
import { certificates } from "../support/certificates.ts";
import { MemoryCgroup } from "../support/memory_cgroup.ts";
import { ClusterProcesses } from "./cluster_processes.ts";
import { type MemoryLoad, runLoad } from "./memory_loads.ts";
import type { NodeProcess } from "./node_process.ts";

/** Options of a {@linkcode LimitedCluster}. */
export interface LimitedOptions {
  readonly limitMebibytes: number;
  /** Turns on TLS, an archive and the etcd port. */
  readonly hasAllFeatures: boolean;
  readonly nodeCount?: number;
  readonly shardCount?: number;
  /** By default, nodes that join later have no limit. */
  readonly isLimited?: (index: number) => boolean;
  /** A further prefix for the command of each limited node. */
  readonly wrappers?: readonly string[][];
  readonly arguments?: readonly string[];
}

const served: readonly string[] = ["200", "204", "404", "gRPC 0"];
/** A busy machine adds timeouts to the refusals. */
const refused: readonly string[] = ["408", "429", "503", "504", "gRPC 4", "gRPC 8", "gRPC 14"];
/** For reads beyond the memory limit, and for reads from other shards beyond the size of a log entry. */
const tooLarge: readonly string[] = ["400", "413"];

/** Runs loads, and collects their failures so that one run reports all of them. */
export class LimitedCluster {
  readonly processes: ClusterProcesses;
  /** What a client must trust. */
  readonly caCerts: string[];
  readonly #cgroups: readonly MemoryCgroup[];
  readonly #failures = new Set<string>();

  private constructor(processes: ClusterProcesses, cgroups: MemoryCgroup[], caCerts: string[]) {
    this.processes = processes;
    this.#cgroups = cgroups;
    this.caCerts = caCerts;
  }

  /** Starts the nodes. Disposing `stack` removes them. */
  static async start(
    stack: AsyncDisposableStack,
    options: LimitedOptions,
  ): Promise<LimitedCluster> {
    const { limitMebibytes, hasAllFeatures, nodeCount = 3 } = options;
    const { shardCount = hasAllFeatures ? 4 : 1, isLimited = (index) => index < nodeCount } =
      options;
    await transpileServer();
    const directory = Deno.makeTempDirSync({ prefix: "ankylo_memory_" });
    const flags = [...options.arguments ?? []];
    const tls = hasAllFeatures ? await certificates("memory", "IP:127.0.0.1") : undefined;
    for (const [name, text] of Object.entries(tls ?? {})) {
      Deno.writeTextFileSync(`${directory}/${name}`, text);
      flags.push(`--peer-tls-${name}`, `${directory}/${name}`);
      if (name !== "ca") flags.push(`--tls-${name}`, `${directory}/${name}`);
    }
    if (hasAllFeatures) flags.push("--archive", `file://${directory}/archive`);
    const caCerts = tls ? [tls.ca] : [];
    const cgroups: MemoryCgroup[] = [];
    // Removed after the cluster, also those of nodes that join later.
    const removal = stack.use(new DisposableStack());
    const processes = await ClusterProcesses.start({
      directory,
      nodeCount,
      shardCount,
      isDirect: true,
      hasEtcd: hasAllFeatures,
      arguments: flags,
      tlsClient: tls && stack.use(Deno.createHttpClient({ caCerts })),
      wrapperOf(index): string[] {
        if (!isLimited(index)) return [];
        const cgroup = removal.use(new MemoryCgroup(limitMebibytes * 2 ** 20));
        cgroups.push(cgroup);
        return [...cgroup.wrapper, ...options.wrappers?.[index] ?? []];
      },
    });
    stack.defer(() => processes.remove());
    return new LimitedCluster(processes, cgroups, caCerts);
  }

  /** Runs a load, and prints its outcomes with each node's peak memory. Returns the number served. */
  async run(
    name: string,
    load: MemoryLoad,
    through: readonly NodeProcess[] = this.processes.running,
  ): Promise<number> {
    const startMs = performance.now();
    let peaks: number[] = [];
    const sample = (): void => {
      peaks = this.#cgroups.map(({ anonymousBytes }, at) =>
        Math.max(peaks[at] ?? 0, anonymousBytes)
      );
      // A node keeps only its last lines.
      for (const line of this.processes.nodes.flatMap(({ lines }) => lines)) {
        if (line.includes("connections_dropped")) this.#failures.add(line);
      }
    };
    const timer = setInterval(sample, 100);
    const outcomes = await runLoad(through, load, this.caCerts).finally(() => clearInterval(timer));
    sample();
    const countOf = (names: readonly string[]): number =>
      names.reduce((sum, name) => sum + (outcomes[name] ?? 0), 0);
    const servedCount = countOf(load.mayConflict ? [...served, "409"] : served);
    const refusedCount = countOf(load.mayBeTooLarge ? [...refused, ...tooLarge] : refused);
    const report = `${name}: ${servedCount} served, ${refusedCount} refused, ` +
      `peak ${peaks.map((bytes) => Math.round(bytes / 2 ** 20)).join("/")} MiB, ` +
      `${((performance.now() - startMs) / 1_000).toFixed(1)} s ${JSON.stringify(outcomes)}`;
    print(report);
    const hasErrors = servedCount + refusedCount < countOf(Object.keys(outcomes));
    if (hasErrors || countOf(["200", "gRPC 0"]) === 0) this.#failures.add(report);
    if (this.processes.nodes.some(({ crashCodes }) => crashCodes.length > 0)) this.verify();
    return servedCount;
  }

  /** Asserts that no node has ended or dropped a connection, and that each load was served at least in part. */
  verify(): void {
    const crashes = this.processes.nodes.flatMap(({ crashCodes, setting, lines }) =>
      crashCodes.map((code) => `${setting.name} exited with ${code} after ${lines.at(-1)}`)
    );
    deepEqual([...crashes, ...this.#failures], []);
  }
}

/** Fills Deno's cache, as every installation does. A node that transpiles its own source keeps 40 MiB more. */
async function transpileServer(): Promise<void> {
  const args = ["run", "--no-prompt", "--allow-env", "server/cli/preload.ts"];
  const { success, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  ok(success, new TextDecoder().decode(stderr));
}
