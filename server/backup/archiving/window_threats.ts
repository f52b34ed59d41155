/**
 * Finds the reasons why a part of the recovery window cannot be restored, or soon will not be, although archiving works.
 *
 * @module
 */
import {
  covers,
  type LifecycleRule,
  type ListedBackup,
  type ObjectDamage,
  type Span,
  type TimelineInventory,
} from "../../../storage/mod.ts";
import type { UncoveredDamage } from "../../../sharding/backup/mod.ts";
import { timeOf } from "../archive_event.ts";
import type { BackupSchedule } from "./schedule.ts";

/** What the archiver knows. */
export interface WindowFacts {
  readonly schedule: BackupSchedule;
  readonly nowMs: number;
  readonly timeline?: TimelineInventory;
  readonly hasKeptBackups?: boolean;
  readonly lifecycleRule?: LifecycleRule;
  readonly damage?: UncoveredDamage | null;
  readonly damaged?: readonly ObjectDamage[];
  /** The times that should be restorable but are not, as far as a stale listing cannot explain that. */
  readonly lostLog?: readonly Span[];
}

const dayMs = 86_400_000;
/** The number of scheduled full backups whose intervals are compared. They differ, as months do. */
const sampledIntervalCount = 8;

/** Returns a sentence for each threat. */
export function windowThreats(facts: WindowFacts): string[] {
  return [lifecycleThreat(facts), ...windowLosses(facts)].filter((threat) => threat !== undefined);
}

/** Returns the threats that are corrupt, missing or unreadable objects. */
export function windowLosses(facts: WindowFacts): string[] {
  return [damageThreat(facts) ?? unreadableThreat(facts), lostLogThreat(facts)]
    .filter((threat) => threat !== undefined);
}

/** Returns the timeline's full backup from which the start of the window is restored, if it is that old. */
export function windowBase(facts: WindowFacts): ListedBackup | undefined {
  return facts.timeline?.backups.findLast(({ kind, isVerified, segment }) =>
    kind === "full" && isVerified && segment.to <= windowStart(facts)
  );
}

/**
 * Returns the gaps between restorable spans whose log was uploaded, but is missing from the listing.
 *
 * @param uploadedFrom The version since which all of the log was uploaded.
 */
export function findLostLog(
  { restorableSpans, backups, logEnd, history }: TimelineInventory,
  uploadedFrom: number,
): Span[] {
  return restorableSpans.slice(1).flatMap(({ from: to }, index) => {
    const before = restorableSpans[index];
    // Expiry deletes the log between the oldest full backup and the incremental backups that build on it.
    const mayHaveExpired = before.from === before.to &&
      !backups.some(({ kind, isVerified, segment }) =>
        kind === "full" && isVerified && segment.to === to
      );
    // A standby may have followed another archive, which the old primary had written further.
    const isAtBranch = history.some(({ through }) => before.to < through && through <= to);
    return before.to >= uploadedFrom && to <= logEnd && !mayHaveExpired && !isAtBranch
      ? { from: before.to, to }
      : [];
  });
}

function lostLogThreat(facts: WindowFacts): string | undefined {
  const gap = facts.lostLog?.findLast(({ to }) => to > windowStart(facts));
  return gap && `the times from ${timeOf(gap.from)} to ${timeOf(gap.to)} cannot be restored, ` +
      "because backups or log segments are missing from the archive, or corrupt: put them back, " +
      "or give up those times with `ankylo backup expire --keep DURATION`";
}

function damageThreat({ damaged = [] }: WindowFacts): string | undefined {
  if (damaged.length === 0) return undefined;
  const what = damaged.length === 1 ? "an object is" : `at least ${damaged.length} objects are`;
  return `a part of the recovery window is unreadable, because ${what} corrupt or missing: ` +
    damaged[0].reason;
}

/** Returns the version at which the policy's window begins. */
export function windowStart({ nowMs, schedule }: WindowFacts): number {
  return (nowMs - (schedule.keepMs ?? Infinity)) * 1_000;
}

function lifecycleThreat(facts: WindowFacts): string | undefined {
  const { lifecycleRule: rule, hasKeptBackups } = facts;
  if (rule === undefined) return undefined;
  const neededMs = hasKeptBackups ? Infinity : neededLifetimeMs(facts);
  if (rule.lifetimeMs >= neededMs) return undefined;
  const days = Math.max(0, Math.round(rule.lifetimeMs / dayMs));
  const duration = neededMs === Infinity ? "indefinitely" : `for ${Math.ceil(neededMs / dayMs)}d`;
  return `the bucket's lifecycle rule "${rule.id}" deletes objects after about ${days}d, but ` +
    `${
      hasKeptBackups ? "a kept backup" : "the backup policy"
    } needs them ${duration}: remove the rule`;
}

/** A full backup is needed until the window begins after the next one. */
function neededLifetimeMs(
  { schedule: { keepMs, keepFullCount, full }, nowMs, timeline }: WindowFacts,
): number {
  const timesMs: number[] = [];
  for (
    let atMs = full?.(nowMs);
    atMs !== undefined && timesMs.length <= sampledIntervalCount;
    atMs = full?.(atMs)
  ) {
    timesMs.push(atMs);
  }
  if (timesMs.length === 0) {
    // Without a schedule, a script may take the full backups.
    const taken = timeline?.backups.filter(({ kind }) => kind === "full") ?? [];
    timesMs.push(...taken.map(({ segment }) => segment.to / 1_000), nowMs);
  }
  const intervalMs = Math.max(0, ...timesMs.slice(1).map((atMs, index) => atMs - timesMs[index]));
  return Math.max((keepMs ?? Infinity) + intervalMs, keepFullCount * intervalMs);
}

function unreadableThreat(facts: WindowFacts): string | undefined {
  if (facts.timeline === undefined) return undefined;
  const { inaccessible, backups, restorableSpans } = facts.timeline;
  const base = windowBase(facts)?.segment.to ?? 0;
  const lost = backups.findLast(({ isVerified, flaw, segment: { to } }) =>
    isVerified && flaw !== undefined && to >= base && !covers(restorableSpans, to)
  );
  // Damage that expiry has deleted since the verification no longer counts.
  const { version = -1, reason: damage } = facts.damage ?? {};
  const isDamaged = version >= Math.max(base, restorableSpans.at(0)?.from ?? 0);
  const reason = inaccessible.findLast(({ segment }) => segment.to >= base)?.reason ??
    (lost && `backup ${lost.name}: ${lost.flaw}`) ??
    (isDamaged ? `${damage}; after the repair, run \`ankylo backup verify\`` : undefined);
  return reason && `a part of the recovery window is unreadable: ${reason}`;
}
