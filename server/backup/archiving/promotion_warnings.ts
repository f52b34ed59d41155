/**
 * Tells the operator what a promotion would change about backups, given the flags of one node of the standby.
 *
 * No warning contains "; ", which separates the warnings that a promotion stores.
 *
 * @module
 */
import type { BackupPolicy } from "../../../sharding/backup/mod.ts";
import { timeOf } from "../archive_event.ts";
import { encryptionWarnings } from "../bucket_encryption.ts";
import type { ArchiveTarget, ArchivingNode } from "./archive_context.ts";
import { policyValueText, resolvePolicy } from "../policy/backup_policy.ts";
import { withSafestFlags } from "./safest_flags.ts";
import { missingArchives, readInheritedPolicy, storedHandover } from "../policy/inheritance.ts";

/** Returns the warnings for a node that would archive to `archives`. @throws {ArchiveError} */
export async function promotionWarnings(
  { machine: { state }, clock, settings }: ArchivingNode,
  archives: readonly ArchiveTarget[],
): Promise<string[]> {
  const warnings: string[] = [];
  for (const archive of archives) {
    warnings.push(...encryptionWarnings(archive.url ?? "", storedHandover(state)?.encryption));
    const inherited = await readInheritedPolicy(archive.store, state);
    const previous = inherited.inEffect;
    const next =
      resolvePolicy(inherited, withSafestFlags(archive, { inherited, settings })).inEffect;
    for (const text of expiryWarnings({ previous, next }, clock.wallMicros())) {
      warnings.push(`${archive.target}: ${text}`);
    }
  }
  for (const url of missingArchives(state, archives)) {
    warnings.push(`the primary also archives to ${url}, and this cluster has no --archive for it`);
  }
  for (const [flag, limit] of Object.entries(storedHandover(state)?.historyLimits ?? {})) {
    if (settings.historyLimits[flag] < limit) {
      warnings.push(`${flag} is lower than on the primary, so old versions are discarded sooner`);
    }
  }
  return warnings;
}

function* expiryWarnings(
  { previous, next }: Readonly<Record<"previous" | "next", BackupPolicy>>,
  nowMicros: number,
): Iterable<string> {
  if (next.keepMs === null) {
    yield "the primary has recorded no recovery window, so no backup expires until you run " +
      "ankylo backup policy set --keep DURATION";
    return;
  }
  const window = policyValueText(next, "keepMs");
  const deletes = `deletes the backups of times before ${timeOf(nowMicros - next.keepMs * 1_000)}`;
  if (previous.keepMs === null) {
    yield `the primary has recorded no recovery window, and --backup-keep ${window} ${deletes}`;
  } else if (next.keepMs < previous.keepMs) {
    yield "this cluster's --backup-keep or keep= shortens the recovery window from " +
      `${policyValueText(previous, "keepMs")} to ${window}, which ${deletes}`;
  }
  if (next.keepFullCount < previous.keepFullCount) {
    yield `this cluster's --backup-keep-full or keep_full= keeps ${next.keepFullCount} full backups ` +
      `instead of ${previous.keepFullCount}, and deletes the others outside the recovery window`;
  }
}
