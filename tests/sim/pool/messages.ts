/**
 * The lines that a `SeedProcess` and its child exchange on standard input and output.
 *
 * @module
 */
import process from "node:process";
import { createInterface } from "node:readline";
import type { SeedReport } from "../simulators.ts";

/** Asks for one run. */
export interface SeedRequest {
  readonly name: string;
  readonly seed: number;
}

/** The response to a seed that passed. A child whose seed fails exits instead. */
export interface SeedResponse {
  readonly report: SeedReport;
  /** CPU time since the previous response, or since the start of the process. */
  readonly cpuSeconds: number;
  readonly heapBytes: number;
}

/** Distinguishes a response from other output. */
const prefix = "seed passed: ";

/** Answers requests until standard input ends. */
export async function serveSeeds(
  run: (request: SeedRequest) => Promise<SeedReport>,
): Promise<void> {
  let reportedSeconds = 0;
  for await (const line of createInterface({ input: process.stdin })) {
    const report = await run(JSON.parse(line));
    const { user, system } = process.cpuUsage();
    const cpuSeconds = (user + system) / 1e6 - reportedSeconds;
    reportedSeconds += cpuSeconds;
    const { heapUsed, external } = Deno.memoryUsage();
    const response: SeedResponse = { report, cpuSeconds, heapBytes: heapUsed + external };
    const text = JSON.stringify(
      response,
      (_, value) => value instanceof Map ? { mapEntries: [...value] } : value,
    );
    process.stdout.write(`\n${prefix}${text}\n`);
  }
}

/** Returns the response in a line of a child's output, if it is one. */
export function parseResponse(line: string): SeedResponse | undefined {
  if (!line.startsWith(prefix)) return undefined;
  return JSON.parse(
    line.slice(prefix.length),
    (_, value) => value?.mapEntries ? new Map(value.mapEntries) : value,
  );
}
