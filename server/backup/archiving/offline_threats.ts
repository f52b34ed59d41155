/**
 * Finds the threats to the recovery window that an archive reveals without its cluster, for `archive check --from`.
 *
 * @module
 */
import {
  ifReadable,
  lastDiscardIn,
  listArchive,
  longTermNameOf,
  type ObjectStore,
  readDamageNotices,
  readInventory,
  timelineOf,
  timelineOfObject,
} from "../../../storage/mod.ts";
import { readArchivedPolicy } from "../policy/archived_policy.ts";
import { defaultPolicy } from "../policy/backup_policy.ts";
import { findLostLog, windowThreats } from "./window_threats.ts";

/** Options of {@linkcode readThreats}. */
export interface ThreatOptions {
  /** The timeline; the newest by default. */
  readonly past?: string;
  readonly nowMs: number;
  nextTime(cron: string, afterMs: number): number | undefined;
}

/** Judges a timeline by its last policy, or by the default if it has none. @throws {ArchiveError} */
export async function readThreats(
  store: ObjectStore,
  { past, nowMs, nextTime }: ThreatOptions,
): Promise<string[]> {
  const { keepMs, keepFullCount, full: cron } = await ifReadable(readArchivedPolicy(store, past)) ??
    defaultPolicy;
  const full = (afterMs: number): number | undefined =>
    cron === "never" ? undefined : nextTime(cron, afterMs);
  const prefix = past && `${past}/`;
  const listing = await listArchive(store, prefix);
  const damagedObjects = await readDamageNotices(store);
  const inventory = await ifReadable(readInventory(store, { prefix, listing, damagedObjects })) ??
    [];
  const timeline = inventory.at(-1);
  const lostLog = timeline ? findLostLog(timeline, lastDiscardIn(listing.names)) : [];
  const end = timeline?.restorableSpans.at(-1)?.to;
  if (timeline && end !== undefined && end < timeline.logEnd) {
    lostLog.push({ from: end, to: timeline.logEnd });
  }
  const timelines = timeline?.history.map(({ folder }) => timelineOf(folder)) ?? [];
  const isEmpty = timeline !== undefined && end === undefined;
  return windowThreats({
    schedule: { keepMs, keepFullCount, full, bytesPerSecond: 0 },
    nowMs,
    timeline,
    lostLog,
    damaged: damagedObjects.filter(({ name }) => timelines.includes(timelineOfObject(name))),
    hasKeptBackups: inventory.some(({ folder }) => longTermNameOf(folder) !== undefined),
    lifecycleRule: store.lifecycleRule,
  }).concat(isEmpty ? "nothing can be restored, because there is no usable full backup" : []);
}
