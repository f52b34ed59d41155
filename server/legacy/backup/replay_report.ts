/**
 * The report of a promotion or a restore that an earlier release has ended without storing one.
 *
 * @module
 */
import { neverArchived } from "../../backup/restore/archived_configuration.ts";

/** Such a replay imported no configuration. */
export const notImported: readonly string[] = [
  "quotas, cluster settings and API tokens: a member ran an older version",
  neverArchived,
];
