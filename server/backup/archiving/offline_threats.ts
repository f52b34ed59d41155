/**
 * Finds the threats to the recovery window that an archive reveals without its cluster, for `archive check --from`.
 *
 * @module
 */
import {
  ifReadable,
  longTermNameOf,
  type ObjectStore,
  readInventory,
} from "../../../storage/mod.ts";
import { readArchivedPolicy } from "../policy/archived_policy.ts";
import { defaultPolicy } from "../policy/backup_policy.ts";
import { windowThreats } from "./window_threats.ts";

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
  const inventory = await ifReadable(readInventory(store, { prefix: past && `${past}/` })) ?? [];
  return windowThreats({
    schedule: { keepMs, keepFullCount, full, bytesPerSecond: 0 },
    nowMs,
    timeline: inventory.at(-1),
    hasKeptBackups: inventory.some(({ folder }) => longTermNameOf(folder) !== undefined),
    lifecycleRule: store.lifecycleRule,
  });
}
