/**
 * The load generator as a process of its own.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import type { LoadOptions, LoadResult } from "./load_generator.ts";
import type { Peer } from "./peers.ts";
import { cpuSeconds } from "./process_meter.ts";
import { valueSizeBytes } from "./protocols.ts";
import type { Samples } from "./samples.ts";

/** The peer under load. */
export interface Loaded extends Pick<Peer, "name" | "output"> {
  /** One for each server that takes a share of the connections. */
  readonly ports: readonly number[];
}

/** Loads a server, or several alike. @throws where the generator fails. */
export async function runLoadProcess(
  peer: Loaded | Peer,
  options: Omit<LoadOptions, "peer" | "ports">,
): Promise<LoadResult> {
  const program = fileURLToPath(new URL("./load_generator.ts", import.meta.url));
  const ports = "ports" in peer ? peer.ports : [peer.port];
  const given: LoadOptions = { ...options, peer: peer.name, ports };
  const command = new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", "--no-check", program, JSON.stringify(given)],
    stderr: "inherit",
  });
  const { success, stdout } = await command.output();
  if (!success) {
    throw new Error(`Cannot load ${peer.name}: the generator failed\n${peer.output()}`);
  }
  return JSON.parse(new TextDecoder().decode(stdout));
}

/** Result of a load, and what it cost the server. */
export interface MeteredLoad extends LoadResult {
  /** Of the server, with the warm-up. */
  readonly cpuSeconds: number;
  /** Requests for each CPU-second of the server. */
  readonly perCpuSecond: number;
}

/** Loads a server, and reads how much CPU it uses. @throws where a request fails. */
export async function runMeteredLoad(
  peer: Peer,
  options: Omit<LoadOptions, "peer" | "ports">,
): Promise<MeteredLoad> {
  const cpuBefore = cpuSeconds(peer.pid);
  const result = await runLoadProcess(peer, options);
  // It has a process for each connection, whose time counts once it has ended.
  if (peer.name === "postgres") await new Promise((resolve) => setTimeout(resolve, 500));
  const cpu = cpuSeconds(peer.pid) - cpuBefore;
  if (result.errorCount > 0 || result.requestCount === 0) {
    throw new Error(`Cannot load ${peer.name}: ${JSON.stringify(result)}`);
  }
  // The server's seconds include the warm-up, whose requests are not counted: scale by the time.
  const share = options.durationMs / (options.durationMs + options.warmUpMs);
  return { ...result, cpuSeconds: cpu, perCpuSecond: result.requestCount / (cpu * share) };
}

/** Keeps the figures of a load. @returns A line that tells them. */
export function addLoad(
  samples: Samples,
  result: MeteredLoad,
  { load, system }: { readonly load: string; readonly system: string },
): string {
  const add = (metric: string, value: number, unit: string) =>
    samples.add({ metric: `${load}: ${metric}`, system, value, unit });
  add("rate", result.perSecond, "1/s");
  add("per CPU-second of the server", result.perCpuSecond, "1/s");
  add("p99", result.p99Ms, "ms");
  return `${load}: ${system} ${Math.round(result.perSecond)}/s, p99 ${
    result.p99Ms.toFixed(2)
  } ms, ` +
    `${(1e6 / result.perCpuSecond).toFixed(1)} µs of CPU each`;
}

/** Puts every key once, in order. */
export async function fill(peer: Loaded | Peer, keyCount: number): Promise<void> {
  const result = await runLoadProcess(peer, {
    operation: { kind: "put", valueSizeBytes },
    connectionCount: 128,
    firstKey: 0,
    keyCount,
    isFill: true,
    warmUpMs: 0,
    durationMs: 0,
  });
  if (result.errorCount > 0) {
    throw new Error(`Cannot fill ${peer.name}: ${result.errorCount} puts failed`);
  }
}
