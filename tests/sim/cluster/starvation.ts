/**
 * Starves the processes of a simulated cluster of CPU time: each alternates between a stall and a short run.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";
import type { Scheduler } from "../time/scheduler.ts";
import type { SimMember } from "./sim_member.ts";

/** How processes are starved. */
export interface Starvation {
  readonly scheduler: Scheduler;
  readonly random: Random;
  /** Each stall lasts between half of this and all of it. */
  readonly stallMsMax: number;
  /** The time for which a process runs between two stalls. */
  readonly runMs: number;
  /** Called at the end of each run. */
  onRun?(member: SimMember): void;
}

/** Starves the members, each on its own schedule, until the result is disposed. */
export function starve(members: readonly SimMember[], starvation: Starvation): Disposable {
  const { scheduler, random, stallMsMax, runMs, onRun } = starvation;
  let isOver = false;
  function stall(member: SimMember): void {
    if (isOver) return;
    onRun?.(member);
    member.pause();
    scheduler.after(stallMsMax * (1 + random.fraction()) / 2, () => {
      if (isOver) return;
      member.resume();
      scheduler.after(runMs, () => stall(member));
    });
  }
  members.forEach(stall);
  return {
    [Symbol.dispose](): void {
      isOver = true;
      for (const member of members) member.resume();
    },
  };
}
