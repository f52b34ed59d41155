/**
 * All cases against a process whose memory limit the kernel enforces.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { MemoryCgroup } from "../support/memory_cgroup.ts";
import { isSweep } from "../support/share.ts";
import { runLimited, workerCounts } from "./limited_run.ts";

for (const workerCount of workerCounts) {
  Deno.test({
    name: `no request kills or stalls a node of 512 MiB with ${workerCount} HTTP workers`,
    ignore: !isSweep || !MemoryCgroup.isAvailable(),
    sanitizeOps: false,
    sanitizeResources: false,
    fn: async () => deepEqual(await runLimited(/./, { workerCount }), []),
  });
}
