/**
 * Periodic tasks that keep a data thread within the memory limit: they collect garbage, return free memory to the
 * system, and resize the caches when the limit changes.
 *
 * @module
 */
import {
  type Clock,
  garbageChecks,
  hasRoomForThread,
  PeriodicTask,
  trimAllocator,
} from "../../storage/env/mod.ts";
import {
  garbageBound,
  garbageLimits,
  memoryTrim,
  withReserved,
} from "../requests/admission/garbage_bound.ts";
import type { ServerConfig } from "../config/config.ts";
import { memoryPlan } from "../config/memory_plan.ts";
import { memoryLimitOf, memorySettings } from "../config/memory_settings.ts";
import type { Node } from "../node/lifecycle.ts";
import type { RequestServer } from "../requests/pipeline/request_server.ts";
import { nodeOptions } from "./node_options.ts";

/** Bounds this thread's garbage while a node opens and replays its log, before `startMemoryChecks` can. */
export async function withGarbageBound<Result>(
  { config, clock }: { readonly config: ServerConfig; readonly clock: Clock },
  opening: () => Promise<Result>,
): Promise<Result> {
  const memory = { plan: memoryPlan(memoryLimitOf(config)) };
  const run = garbageBound(clock, { ...garbageLimits.data, memory });
  const task = new PeriodicTask({ clock, periodMs: memory.plan.garbageCheckMs, run });
  task.start();
  try {
    return await opening();
  } finally {
    task.stop();
  }
}

/** Bounds this thread's garbage and follows the memory limit, until the returned function is called. */
export function startMemoryChecks(
  config: ServerConfig,
  { requests, node }: { requests: RequestServer; node: Node },
): () => void {
  const { admission: { memory }, context: { clock, logger, commons } } = requests;
  const limits = commons === undefined ? garbageLimits.alone : garbageLimits.data;
  const heap = withReserved(requests.memory.work);
  const boundGarbage = garbageBound(clock, { ...limits, memory }, heap);
  const trim = memoryTrim(clock, memory, {
    heap,
    trim: () => trimAllocator(config.word("dataDir")),
  });
  const adoptLimit = (): void => {
    const limitBytes = memoryLimitOf(config);
    // Without a free file descriptor the cgroup's limit cannot be read, and would appear to be lifted.
    if (limitBytes === memory.plan.limitBytes || !hasRoomForThread(config.word("dataDir"))) return;
    logger.log("info", "memory_limit_changed", { limitBytes });
    memory.plan = memoryPlan(limitBytes);
    commons?.memoryLimit.fill(limitBytes);
    const sizes = memorySettings((name) =>
      config.source(name) === "default" ? undefined : config.number(name)
    );
    node.resizeMemory(nodeOptions(config, sizes));
  };
  const tasks = [
    new PeriodicTask({ clock, periodMs: memory.plan.garbageCheckMs, run: boundGarbage }),
    new PeriodicTask({ clock, periodMs: 5 * memory.plan.garbageCheckMs, run: trim }),
    new PeriodicTask({ clock, periodMs: 2_000, run: adoptLimit }),
  ];
  garbageChecks.add(boundGarbage);
  for (const task of tasks) task.start();
  return () => {
    for (const task of tasks) task.stop();
    garbageChecks.delete(boundGarbage);
  };
}
