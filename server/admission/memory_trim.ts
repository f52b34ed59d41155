/**
 * Returns freed memory to the operating system as the process approaches its limit.
 *
 * The allocator keeps what startup and every later peak have freed, separately for each thread. That counts against
 * the limit, and would make the memory guard throttle a node that has memory to spare.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import { type Heap, ownHeap } from "./garbage_bound.ts";
import { memoryPlan } from "./memory_plan.ts";
import { acceptingBytesMax } from "./request_memory.ts";

const trimRatio = 0.75;
const growthRatio = 1 / 16;
const restMsMin = 1_000;
/** Without growth, the pause doubles up to this. */
const restMsMax = 60_000;

/** Returns a function that collects garbage and trims the allocator if that is due. */
export function memoryTrim(
  clock: Pick<Clock, "monotonicMs">,
  limitBytes: number,
  { heap = ownHeap, trim }: { readonly heap?: Heap; trim(): void },
): () => void {
  const { isSmall } = memoryPlan(limitBytes);
  // Otherwise freed memory could keep a large body out for good.
  const trimBytes = Math.min(trimRatio * limitBytes, acceptingBytesMax(limitBytes));
  let lowestBytes = 0;
  let trimmedAtMs = -Infinity;
  let checkAtMs = -Infinity;
  let restMs = restMsMin;
  return () => {
    const nowMs = clock.monotonicMs();
    if (nowMs < checkAtMs) return;
    checkAtMs = nowMs + (isSmall ? restMsMin / 10 : restMsMin);
    const { rss } = heap.usage();
    lowestBytes = Math.min(lowestBytes, rss);
    if (rss < trimBytes) return;
    const hasGrown = rss >= lowestBytes + growthRatio * limitBytes;
    if (nowMs - trimmedAtMs < (hasGrown ? restMsMin : restMs)) return;
    restMs = hasGrown ? restMsMin : Math.min(2 * restMs, restMsMax);
    lowestBytes = rss;
    trimmedAtMs = nowMs;
    // During growth, `garbage_bound.ts` collects.
    if (restMs > 2 * restMsMin) heap.startCollection(isSmall);
    trim();
  };
}
