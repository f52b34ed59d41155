/**
 * What an operator should know before a failover: whether the primary still runs, that the promotion fences it, and
 * what becomes of the backups. None of this ever refuses a promotion.
 *
 * @module
 */
import { type Clock, withTimeLimit } from "../../../storage/env/mod.ts";
import type { ObjectStore } from "../../../storage/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { exactTime, stillWritingWarning } from "./promotion_check.ts";
import type { StandbyNode } from "./standby_node.ts";
import { laterEnd, type TimelinePosition } from "./timeline_end.ts";

/** Sentences for the operator. */
export interface Notices {
  /** What the promotion does outside this cluster. */
  readonly effects: readonly string[];
  readonly warnings: readonly string[];
  /** Doubts that the archive cannot settle. They arise in most failovers, so they are not warnings. */
  readonly notes: readonly string[];
}

export const noNotices: Notices = { effects: [], warnings: [], notes: [] };

/** The probes must not hold up a failover. */
const probeMsMax = 5_000;
/** A timeline whose end is this recent is watched for growth. A busy primary archives once a second. */
const recentMicros = 10_000_000;
const watchMs = 2_000;
const watchPollMs = 250;
/** An idle primary archives once a minute, and its upload takes some time. */
const idleSilenceMicrosMax = 75_000_000;

/** Probes the permissions that a promotion needs, and describes its effects. */
export async function describeEffects({ config, replay }: StandbyNode): Promise<Notices> {
  const { readiness, archives, open, clock } = config;
  if (replay === undefined || replay.until !== undefined) return noNotices;
  const deadlineMs = clock.monotonicMs() + probeMsMax;
  const located = Promise.all([
    archives.targetsAfterPromotion(replay.from),
    open?.(replay.from).catch(() => undefined),
  ]);
  const [probed, [next = [], followed] = []] = await Promise.all([
    readiness.check({ deadlineMs }),
    withTimeLimit(located, { clock, limitMs: probeMsMax }),
  ]);
  const targets = next.map(({ target }) => target);
  const [effects, warnings]: string[][] = [[], [...probed.warnings]];
  if (probed.canFence) {
    effects.push(
      "the promotion fences the old primary: if that is down or cut off now, it refuses writes " +
        "when it returns (a --rehearsal does not affect it)",
    );
  }
  if (replay.lastMove !== undefined) {
    effects.push(`a primary that still archives only to ${replay.lastMove.from} is not fenced`);
  }
  if (probed.canArchive) effects.push(`the promoted cluster archives to ${targets.join(" and ")}`);
  if (followed?.target !== undefined && !targets.includes(followed.target)) {
    warnings.push(
      `the followed archive ${followed.target} ends at the promotion: restores and other standbys ` +
        `find later writes only in ${targets.join(" and ")}`,
    );
  }
  return { effects, warnings, notes: [] };
}

/** Looks for signs that the primary is still running. @param end The known end of its timeline. */
export async function watchPrimary(
  store: ObjectStore,
  end: TimelinePosition,
  clock: Clock,
): Promise<Notices> {
  const ageMicros = clock.wallMicros() - end.position;
  const watchEndMs = clock.monotonicMs() + (ageMicros < recentMicros ? watchMs : 0);
  for (;; await clock.sleep(watchPollMs)) {
    const hasGrown = await laterEnd(withCallTimeout(store, clock), end) !== undefined;
    if (hasGrown) return { ...noNotices, warnings: [stillWritingWarning] };
    if (clock.monotonicMs() >= watchEndMs) break;
  }
  if (ageMicros >= idleSilenceMicrosMax) return noNotices;
  const note = "the primary may be idle rather than stopped: an idle one archives once a minute, " +
    `and it last did at ${exactTime(end.position)}`;
  return { ...noNotices, notes: [note] };
}
