/**
 * What an operator should know before a failover: which clusters the promotion fences, and what becomes of the backups.
 *
 * @module
 */
import { withTimeLimit } from "../../../storage/env/mod.ts";
import { probeAccess } from "../../../storage/mod.ts";
import { requireArchive } from "../archiving/mount_check.ts";
import type { FencingPlan } from "./fencing_plan.ts";
import type { StandbyNode } from "./standby_node.ts";

/** Sentences for the operator. */
export interface Notices {
  /** What the promotion does outside this cluster. */
  readonly effects: readonly string[];
  readonly warnings: readonly string[];
}

export const noNotices: Notices = { effects: [], warnings: [] };

/** The probes must not hold up a failover. */
const probeMsMax = 5_000;

/** Probes the permissions that a promotion needs, and describes its effects on the archives. */
export async function describeArchives(
  node: StandbyNode,
): Promise<Notices & { readonly canFence: boolean }> {
  const { config: { readiness, archives, open, clock }, replay } = node;
  if (replay === undefined) return { ...noNotices, canFence: false };
  const deadlineMs = clock.monotonicMs() + probeMsMax;
  const located = Promise.all([
    archives.targetsAfterPromotion(replay.from),
    open?.(replay.from).catch(() => undefined),
  ]);
  const previous = replay.lastMove?.from;
  const [probed, [next = [], followed] = [], reachesPrevious] = await Promise.all([
    readiness.check({ deadlineMs }),
    withTimeLimit(located, { clock, limitMs: probeMsMax }),
    previous === undefined ||
    withTimeLimit(canFenceIn(node, previous), { clock, limitMs: probeMsMax }),
  ]);
  const targets = next.map(({ target }) => target);
  const [effects, warnings]: string[][] = [[], [...probed.warnings]];
  // The URL of one archive may change only in its parameters, such as the region or the credentials.
  if (!reachesPrevious && placeOf(previous ?? "") !== placeOf(replay.from)) {
    warnings.push(`a primary that still archives only to ${previous} is not fenced`);
  }
  if (probed.canArchive) effects.push(`the promoted cluster archives to ${targets.join(" and ")}`);
  if (followed?.target !== undefined && !targets.includes(followed.target)) {
    warnings.push(
      `the followed archive ${followed.target} ends at the promotion: restores and other standbys ` +
        `find later writes only in ${targets.join(" and ")}`,
    );
  }
  return { effects, warnings, canFence: probed.canFence };
}

/** Describes a plan. @param followed The timeline of the old primary. */
export function describeFencing({ fenced, unfenced }: FencingPlan, followed: string): Notices {
  const others = fenced.filter((timeline) => timeline !== followed);
  const effects: string[] = [];
  if (fenced.includes(followed)) {
    effects.push(
      "the promotion fences the old primary: if that is down or cut off now, it refuses writes " +
        "once it reads this archive again, but if it is running, both accept writes (a --rehearsal " +
        "does not affect it)",
    );
  }
  if (others.length > 0) {
    effects.push(
      `it fences the clusters of the related timelines ${others.join(", ")}, if they are down now`,
    );
  }
  const limit = "; it does not know of a copy that has left no trace in this archive, such as a " +
    "restore with read-only access";
  if (effects.length > 0) effects[effects.length - 1] += limit;
  return { effects, warnings: unfenced.map(({ detail }) => detail) };
}

/** Tells whether an archive has the followed timeline, and accepts promotion records. */
function canFenceIn(node: StandbyNode, url: string): Promise<boolean> {
  const store = node.storeOf(url);
  return requireArchive(store, url, node.replay?.past).then(() => probeAccess(store, "fence"))
    .then(() => true, () => false);
}

function placeOf(url: string): string {
  const [target, query] = url.split("?");
  return `${target} ${new URLSearchParams(query).get("endpoint")}`;
}
