/**
 * Loaded before a node by `deno run --preload`: requests on four connections start its HTTP workers whatever the CPU
 * time, and every step of a handover is short.
 *
 * @module
 */
import { demandLimits } from "../../../server/threads/worker_demand.ts";

Object.assign(demandLimits, {
  ...{ beatMs: 100, busyMs: 200, calmMs: 600, drainMsMin: 1_000, quietMs: 400 },
  ...{ busyRatio: 0, calmRatio: 0, requestsPerSecondMin: 0 },
});
