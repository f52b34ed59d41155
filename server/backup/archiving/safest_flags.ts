/**
 * Combines the members' flags for the expiry of backups, so that it does not matter which of them archives.
 *
 * @module
 */
import type { StoredPolicy } from "../../../sharding/backup/mod.ts";
import type { NodePolicy } from "../policy/backup_policy.ts";
import type { ArchivingSettings } from "./archive_context.ts";

const expirySettings = { keepMs: "backupKeep", keepFullCount: "backupKeepFull" } as const;

/**
 * Replaces each limit of expiry among a node's flags with the largest of all members. A member without the flag, or
 * without a report, counts with the value that is in effect.
 */
export function withSafestFlags(
  { flags: own, urlParameters }: NodePolicy,
  { inherited, settings }: {
    readonly inherited: StoredPolicy;
    readonly settings: Pick<ArchivingSettings, "candidates">;
  },
): NodePolicy {
  const flags = { ...own };
  for (const field of ["keepMs", "keepFullCount"] as const) {
    const values = settings.candidates(expirySettings[field]);
    const given = [own[field], ...values].filter((value) => typeof value === "number");
    if (given.length === 0) continue;
    const largest = Math.max(...given);
    const inEffect = inherited.inEffect[field] ?? Infinity;
    if (values.includes(undefined) && largest < inEffect) delete flags[field];
    else flags[field] = largest;
  }
  return { flags, urlParameters };
}
