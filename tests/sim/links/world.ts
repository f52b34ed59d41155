/**
 * The time, chance and notes of a run of linked clusters, and waits in it.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";
import type { Scheduler } from "../time/scheduler.ts";
import type { Plan } from "./plan.ts";

/** The part of the stage that clusters and the way between them know. */
export interface World {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly plan: Plan;
  /** Aborted after the run. */
  readonly over: AbortSignal;
  /** Takes what must not be. The first ends the run. */
  readonly wrongs: string[];
  /** Is told what is done. */
  note(who: string, what: string, fields?: unknown): void;
  /** Counts for the report. */
  count(what: string, by?: number): void;
}

/** Waits for a time between two bounds. */
export function pause({ scheduler, random }: World, leastMs: number, mostMs = leastMs) {
  const durationMs = leastMs + (mostMs - leastMs) * random.fraction();
  return new Promise<void>((resolve) => scheduler.after(durationMs, resolve));
}

/** Asks until nothing is wrong any more. @throws with the last reason once the time is up. */
export async function eventually(
  world: World,
  withinMs: number,
  whyNot: () => Promise<string | undefined>,
): Promise<void> {
  const endMs = world.scheduler.nowMs + withinMs;
  for (let waitMs = 100;; waitMs = Math.min(1.5 * waitMs, 1_000)) {
    const leftMs = endMs - world.scheduler.nowMs;
    const why = await whyNot();
    if (why === undefined) return;
    if (leftMs <= 0) throw new Error(`After ${withinMs} ms: ${why}`);
    await pause(world, Math.max(0, Math.min(waitMs, endMs - world.scheduler.nowMs)));
  }
}
