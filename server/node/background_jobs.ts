/**
 * The table of all background jobs. Problems, metrics and the tests of the alert rules and of the manual
 * derive from it.
 *
 * To add a job, add a row here and a sample in `job_sources.ts`, or pass a source to `JobMonitor.add`.
 *
 * @module
 */

/** How a background job is reported. */
export interface BackgroundJob {
  /** The subject of a sentence. */
  readonly title: string;
  /** Time without progress after which it is stalled. Absent if it can only fail. */
  readonly stallMs?: number;
  /** Replaces the problem codes `job_failing` and `job_stalled`. */
  readonly problem?:
    | "archive_has_other_cluster"
    | "archive_late"
    | "archive_unprotected"
    | "certificate_rejected"
    | "issuer_unreachable"
    | "not_archiving"
    | "replicas_differ"
    | "standby_stalled";
}

/** Time for which a job must keep failing. Retries outlast an election well within it. */
export const jobFailureMs = 30_000;

const minuteMs = 60_000;

const table = {
  flush: { title: "Flushing", stallMs: 2 * minuteMs },
  // A merge reports no progress until it ends, and may be throttled.
  compaction: { title: "Compaction", stallMs: 30 * minuteMs },
  vacuum: { title: "VACUUM" },
  table_removal: { title: "Deleting obsolete tables" },
  key_rotation: { title: "Re-encryption" },
  log_apply: { title: "Applying the Raft log" },
  snapshot_fetch: { title: "Fetching a Raft snapshot" },
  log_truncation: { title: "Truncating the Raft log" },
  metadata_checkpoint: { title: "Saving the cluster metadata" },
  announcement: { title: "Announcing the node's addresses" },
  removal_record: { title: "Recording the node's removal" },
  clock_history: { title: "Saving the clock history" },
  scrub: { title: "Scrubbing" },
  statistics: { title: "Sampling for query statistics", stallMs: 30 * minuteMs },
  ttl_expiry: { title: "TTL expiry", stallMs: minuteMs },
  retention: { title: "Advancing the retention horizon", stallMs: 5 * minuteMs },
  lease_expiry: { title: "Lease expiry", stallMs: 5 * minuteMs },
  index_build: { title: "An index build", stallMs: 5 * minuteMs },
  index_upgrade: { title: "An index upgrade" },
  index_cleanup: { title: "Unique index cleanup", stallMs: 5 * minuteMs },
  partition_drop: { title: "Dropping old partitions", stallMs: 5 * minuteMs },
  transaction_recovery: { title: "Transaction recovery", stallMs: minuteMs },
  replica_comparison: { title: "Comparing replicas" },
  replica_consistency: { title: "The replica consistency check", problem: "replicas_differ" },
  membership: { title: "Membership maintenance" },
  resharding: { title: "A shard split or merge", stallMs: 5 * minuteMs },
  replica_setup: { title: "Creating or deleting a replica" },
  replica_move: { title: "A replica move", stallMs: 10 * minuteMs },
  reconciliation: { title: "Reconciliation after a forced recovery", stallMs: 5 * minuteMs },
  log_shipping: { title: "Archiving", stallMs: 5 * minuteMs, problem: "archive_late" },
  timeline_start: {
    title: "Archiving after the promotion",
    stallMs: 5 * minuteMs,
    problem: "not_archiving",
  },
  backup_policy: { title: "Applying the backup policy" },
  recovery_window: { title: "The recovery window check" },
  archive_survey: { title: "Listing the archive", stallMs: 10 * minuteMs },
  archive_continuity: { title: "The archive continuity check", problem: "archive_unprotected" },
  full_backup: { title: "The full backup", stallMs: 10 * minuteMs },
  incremental_backup: { title: "The incremental backup", stallMs: 10 * minuteMs },
  differential_backup: { title: "The differential backup", stallMs: 10 * minuteMs },
  backup_verification: { title: "Backup verification", stallMs: 10 * minuteMs },
  // These report no progress, or for a drill none while it hashes placed shards.
  backup_expiry: { title: "Deleting old backups", stallMs: 60 * minuteMs },
  segment_merge: { title: "Merging archive segments", stallMs: 60 * minuteMs },
  restore_drill: { title: "The restore drill", stallMs: 60 * minuteMs },
  standby_replay: { title: "Archive replay", stallMs: 10 * minuteMs, problem: "standby_stalled" },
  standby_registration: { title: "Registering the standby in its archive" },
  fencing: { title: "Fencing" },
  archive_ownership: { title: "The ownership check", problem: "archive_has_other_cluster" },
  promotion_readiness: { title: "The check of the permissions for a promotion" },
  link_copy: { title: "The full copy of a link", stallMs: 10 * minuteMs },
  link_upkeep: { title: "Link maintenance", stallMs: 5 * minuteMs },
  link_cleanup: { title: "Conflict record cleanup", stallMs: 10 * minuteMs },
  audit_log: { title: "Writing the audit log", stallMs: minuteMs },
  audit_seal: { title: "Replicating the audit seal" },
  audit_integrity: { title: "The audit log integrity check" },
  token_reload: { title: "Reloading the token file" },
  token_naming: { title: "Recording the IDs of unnamed tokens" },
  jwt_keys: { title: "Reading the keys of a JWT issuer", problem: "issuer_unreachable" },
  secret_reload: { title: "Reading the cluster secret file" },
  certificate_reload: { title: "Reloading certificates", problem: "certificate_rejected" },
  http_workers: { title: "Restarting an HTTP worker" },
} as const satisfies Record<string, BackgroundJob>;

/** The name of a job, in metrics, in problems and on the wire between nodes: never renamed. */
export type JobName = keyof typeof table;

/** All background jobs. */
export const backgroundJobs: Readonly<Record<JobName, BackgroundJob>> = table;
