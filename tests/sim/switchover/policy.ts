/**
 * The backup policy of a simulated cluster, as an operator reads and changes it.
 *
 * @module
 */
import type { Deadline } from "../../../storage/env/mod.ts";
import type { ArchiveAdmin } from "../../../server/backup/archiving/archives.ts";
import type { PolicyView } from "../../../server/backup/archiving/archive_policy.ts";
import type { BackupPolicy } from "../../../sharding/backup/mod.ts";
import { archiveUrl, type Site } from "./sites.ts";

/** Repeats a request on random nodes until the archiver has served it. */
export function onArchiver<Result>(
  site: Site,
  request: (archives: ArchiveAdmin, options: Deadline) => Promise<Result>,
): Promise<Result> {
  return site.insist(({ archives }, options) => request(archives, options));
}

export function policyOf(site: Site, target = archiveUrl): Promise<PolicyView> {
  return onArchiver(site, (archives, options) => archives.policy(target, options));
}

/** Changes the policy, and waits until the archive has the change. */
export function setPolicy(site: Site, set: Partial<BackupPolicy>): Promise<void> {
  return onArchiver(site, async (archives, options) => {
    await archives.changePolicy(archiveUrl, { set, reset: [] }, options);
    await archives.archived(archiveUrl, options);
  });
}
