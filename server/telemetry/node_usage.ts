/**
 * Reads the CPU counters by which a cluster decides whether to spread its leaders.
 *
 * @module
 */
import { cpus } from "node:os";
import { ignoring, sumBy } from "../../storage/env/mod.ts";
import type { NodeUsage } from "../node/mod.ts";
import type { ThreadMeter } from "./thread_meter.ts";

/** Returns the counters of the meter's thread, its process and its machine. */
export function readNodeUsage(meter: ThreadMeter): NodeUsage {
  const { thread, process, wait } = meter.cpuTimes();
  return {
    threadSeconds: thread,
    processSeconds: process,
    waitSeconds: wait,
    coreCount: navigator.hardwareConcurrency,
    idleSeconds: machineIdleSeconds(),
    requestCount: meter.requestCount,
  };
}

function machineIdleSeconds(): number | undefined {
  if (Deno.permissions.querySync({ name: "sys", kind: "cpus" }).state !== "granted") return;
  // The runtime reads a file for it, which fails without a free descriptor.
  const idleMs = sumBy(ignoring(Error, cpus) ?? [], ({ times }) => times.idle);
  // Some sandboxes report zeros.
  return idleMs > 0 ? idleMs / 1_000 : undefined;
}
