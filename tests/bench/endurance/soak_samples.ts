/**
 * Samples the resources of a soak's nodes and the latency of its calls.
 *
 * @module
 */
import { readdirSync } from "node:fs";
import process from "node:process";
import type { Panel } from "../line_plot.ts";
import { cpuSeconds } from "../process_meter.ts";
import { percentile } from "../statistics.ts";
import { folderSizeBytes, type InstalledNode } from "./installation.ts";

/** The panels whose series must level off. */
export const boundedTitles = [
  "Memory, MiB",
  "Descriptors",
  "Disk, MiB",
  "CPU per call, ms",
] as const;

/** Time series by title and name. */
export class SoakSamples {
  readonly #series = new Map<string, Map<string, number[]>>();
  readonly #cpuSeconds = new Map<number, number>();
  readonly #latencies: number[] = [];

  get panels(): Panel[] {
    return [...this.#series].map(([title, named]) => ({
      title,
      series: [...named].map(([name, values]) => ({ name, values })),
    }));
  }

  addCall(ms: number): void {
    this.#latencies.push(ms);
  }

  /** Adds a sample to each series. Latency and CPU time cover the calls since the previous sample. */
  take(nodes: ReadonlyMap<string, InstalledNode>, archiveFolder: string): void {
    const [memory, descriptors, disk, cpu] = boundedTitles;
    const latencies = Float64Array.from(this.#latencies.splice(0)).sort();
    for (const [name, { pid, cgroup, dataDirectory }] of nodes) {
      this.#add(memory, name, cgroup.anonymousBytes / 2 ** 20);
      this.#add(descriptors, name, readdirSync(`/proc/${pid}/fd`).length);
      this.#add(disk, name, folderSizeBytes(dataDirectory) / 2 ** 20);
      const seconds = cpuSeconds(pid);
      this.#add(cpu, name, 1_000 * (seconds - (this.#cpuSeconds.get(pid) ?? 0)) / latencies.length);
      this.#cpuSeconds.set(pid, seconds);
    }
    this.#add("Archive, MiB", "archive", folderSizeBytes(archiveFolder) / 2 ** 20);
    this.#add("Latency, ms", "p50", percentile(latencies, 0.5));
    this.#add("Latency, ms", "p99", percentile(latencies, 0.99));
    this.#add("CPU for a fixed task, ms", "host", fixedTaskCpuMs());
  }

  #add(title: string, name: string, value: number): void {
    const named = this.#series.get(title) ?? new Map<string, number[]>();
    this.#series.set(title, named.set(name, [...named.get(name) ?? [], value]));
  }
}

/** Measures the speed of the host. On a virtual machine it varies, and every node's CPU time with it. */
function fixedTaskCpuMs(): number {
  const start = process.cpuUsage();
  const documents = Array.from({ length: 20_000 }, (_, id) => ({ id, name: `document ${id}` }));
  JSON.parse(JSON.stringify(documents));
  const { user, system } = process.cpuUsage(start);
  return (user + system) / 1_000;
}
