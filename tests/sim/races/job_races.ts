/**
 * States for every background job whether it commits with checks, and finds source that does so unnoticed.
 *
 * @module
 */
import type { JobName } from "../../../server/node/background_jobs.ts";
import { marksIn } from "../cluster/coverage_marks.ts";
import { raceMarkPrefix } from "./race.ts";

const local = "It changes only this node's files or memory";
const readOnly = "It only reads";
const archiveOnly = "It changes only objects of the archive";
const unconditional =
  "Its command has no check: applying it reads what it needs, or only raises a value";

/** The races of each job, or why it has none. A new job does not compile without a row. */
export const jobRaces: Readonly<Record<JobName, readonly string[] | string>> = {
  flush: local,
  compaction: local,
  vacuum: local,
  table_removal: local,
  key_rotation: local,
  log_apply: local,
  snapshot_fetch: local,
  log_truncation: local,
  metadata_checkpoint: local,
  announcement: "It commits the node's own addresses, which it has not read from the cluster",
  removal_record: local,
  clock_history: local,
  scrub: readOnly,
  statistics: readOnly,
  ttl_expiry: unconditional,
  retention: unconditional,
  lease_expiry: ["lease sweep", "lease removal"],
  index_build: [
    "index build step",
    "index build claim",
    "index build end",
  ],
  index_upgrade: ["index upgrade"],
  index_cleanup: ["claim sweep"],
  partition_drop: ["partition drop"],
  transaction_recovery: "It proposes an abort, and takes whichever decision was committed first",
  replica_comparison: readOnly,
  replica_consistency: readOnly,
  membership: ["replacement", "move plan"],
  resharding: ["resharding"],
  replica_setup: local,
  replica_move: ["move end"],
  reconciliation: ["reconciliation", "lease repair"],
  log_shipping: ["archive state"],
  timeline_start: ["archive state"],
  backup_policy: readOnly,
  recovery_window: readOnly,
  archive_survey: readOnly,
  archive_continuity: readOnly,
  full_backup: archiveOnly,
  incremental_backup: archiveOnly,
  differential_backup: archiveOnly,
  backup_verification: archiveOnly,
  backup_expiry: archiveOnly,
  segment_merge: archiveOnly,
  restore_drill: archiveOnly,
  standby_replay: ["standby import"],
  standby_registration: archiveOnly,
  fencing: ["fence"],
  archive_ownership: readOnly,
  promotion_readiness: archiveOnly,
  link_copy: ["link state"],
  link_upkeep: ["link state"],
  link_cleanup: ["link cleanup"],
  audit_log: local,
  audit_seal: ["audit seal"],
  audit_integrity: readOnly,
  token_reload: local,
  token_naming: unconditional,
  jwt_keys: readOnly,
  secret_reload: local,
  certificate_reload: local,
  http_workers: local,
};

/** Queues are maintained beside their requests, and have no job that is monitored. */
export const queueMaintenanceRaces: readonly string[] = [
  "queue record sweep",
  "queue burial",
  "queue marker sweep",
];

/** Source that handles checks for a client's request, or evaluates them. A new folder or file is not exempt. */
const requestPaths: readonly RegExp[] = [
  /^server\/(cli|formats|api\/(dashboard|etcd|kv_connect|openapi|routes))\//,
  /^server\/requests\/access\/gate\.ts$/,
  /^server\/queues\/(acknowledgement|adoption|deliveries|enqueue|id_changes|leasing|moves|store|transaction)\.ts$/,
  /^sharding\/router\//,
  /^sharding\/shard\/(commands|model|reads|writes)\//,
];

/** A transaction that is built with checks, or the result of a failed check. */
const checkedCommit = /"(check|condition)_failed"|kind: "transaction",\s+checks(?!: \[\])/;

/** Returns whether a source file commits with checks outside a request, but has no mark of a lost race. */
export function lacksRaceMark(path: string, text: string): boolean {
  return checkedCommit.test(text) && !requestPaths.some((pattern) => pattern.test(path)) &&
    !marksIn(text, path).some((name) => name.startsWith(raceMarkPrefix));
}
