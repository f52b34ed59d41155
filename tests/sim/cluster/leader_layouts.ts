/**
 * Has simulated clusters run with their leaders together, spread, or changing between the two.
 *
 * @module
 */
import type { ClusterSettings } from "../../../sharding/cluster/state/member.ts";
import type { Random } from "../../../storage/env/mod.ts";
import type { Scheduler } from "../time/scheduler.ts";
import type { SimMember } from "./sim_member.ts";

/** A value of the cluster setting. */
export type LeaderLayout = NonNullable<ClusterSettings["leaderLayout"]>;

interface Cluster {
  readonly scheduler: Scheduler;
  readonly members: readonly SimMember[];
}

const attemptMs = 1_000;
const retryMs = 50;

/** The layouts that a run sets, in order. Without a setting, the leaders gather. */
const plans: readonly (readonly LeaderLayout[])[] = [
  [],
  [],
  ["spread"],
  ["spread"],
  ["spread", "together"],
  ["together", "spread"],
];

/** Draws the layouts of a run. */
export function drawLeaderLayouts(random: Random): readonly LeaderLayout[] {
  return plans[random.below(plans.length)];
}

/** Sets the layouts at even intervals, the first one at once. Gives up on each when its interval ends. */
export async function runLayoutOperator(
  cluster: Cluster,
  { layouts, durationMs }: {
    readonly layouts: readonly LeaderLayout[];
    readonly durationMs: number;
  },
): Promise<void> {
  const { scheduler } = cluster;
  const startMs = scheduler.nowMs;
  for (const [index, layout] of layouts.entries()) {
    await sleep(scheduler, startMs + index * durationMs / layouts.length - scheduler.nowMs);
    await setLeaderLayout(cluster, { layout, withinMs: durationMs / layouts.length });
  }
}

/** Tries all members in turn until one answers. @returns Whether the layout was set. */
export async function setLeaderLayout(
  { scheduler, members }: Cluster,
  { layout, withinMs }: { readonly layout: LeaderLayout; readonly withinMs: number },
): Promise<boolean> {
  const endMs = scheduler.nowMs + withinMs;
  for (let count = 0; scheduler.nowMs < endMs; count++) {
    const member = members[count % members.length];
    const command = { kind: "set", settings: { leaderLayout: layout } } as const;
    const setting = member.node?.cluster.run(command, member.deadline(attemptMs)).catch(() => {});
    // A member that is killed never answers.
    const outcome = await Promise.race([setting, sleep(scheduler, attemptMs)]);
    if (outcome) return outcome.isDone;
    await sleep(scheduler, retryMs);
  }
  return false;
}

function sleep(scheduler: Scheduler, delayMs: number): Promise<void> {
  return new Promise((resolve) => scheduler.after(Math.max(0, delayMs), resolve));
}
