/**
 * The table of all problems that a cluster reports about its health. The overview, `ankylo_problem` and the
 * dashboard read it, and `deno task docs` generates the reference and alert rules from it.
 *
 * @module
 */

/** What an operator should do about a problem. */
export interface Remedy {
  /** A page of docs/runbooks/, optionally with an anchor. */
  readonly runbook: string;
  /** One or two sentences, without a full stop. */
  readonly nextStep: string;
}

/** A problem has an alert of either kind, or a reason for having none. Names omit the prefix `Ankylo`. */
type Alerting =
  | {
    /** A generated rule, which fires once the problem has lasted for the delay. */
    readonly alert: { readonly name: string; readonly delayMinutes: number };
    readonly metricAlerts?: readonly string[];
    readonly whyNoAlert?: never;
  }
  | {
    readonly alert?: never;
    /** Rules in deploy/prometheus/alerts.yaml that detect the condition from other metrics. */
    readonly metricAlerts: readonly [string, ...string[]];
    readonly whyNoAlert?: never;
  }
  | { readonly alert?: never; readonly metricAlerts?: never; readonly whyNoAlert: string };

/** A row of the table. */
export type ProblemDefinition = Remedy & Alerting & {
  readonly severity: "critical" | "warning";
  /** Markdown for the reference, without a full stop. */
  readonly condition: string;
  /** A metric with details, without `ankylo_`. Every problem also has a series of `ankylo_problem`. */
  readonly metric?: string;
  /** True if the verdict on the backups reports it too. */
  readonly isAboutBackups?: boolean;
};

const table = {
  no_quorum: {
    severity: "critical",
    condition: "A shard has no leader",
    metric: "raft_leader_known",
    metricAlerts: ["NoLeader"],
    runbook: "lost_quorum.md",
    nextStep: "Restart the unreachable nodes; writes resume once there is a quorum",
  },
  oracle_unreachable: {
    severity: "critical",
    condition: "A shard leader cannot reach the timestamp oracle",
    alert: { name: "OracleUnreachable", delayMinutes: 1 },
    runbook: "broken_link.md",
    nextStep: "If this persists, restore the network between the nodes",
  },
  split_brain: {
    severity: "critical",
    condition:
      "[Another cluster](standbys.md#other-primaries) with the same history accepts writes too",
    metric: "split_brain",
    metricAlerts: ["SplitBrain"],
    runbook: "background_jobs.md#two-clusters-accept-writes",
    nextStep: "Send all clients to one cluster, and stop the other",
  },
  fenced: {
    severity: "critical",
    condition: "The cluster refuses writes, because another has taken over",
    metric: "fenced",
    metricAlerts: ["Fenced"],
    runbook: "background_jobs.md#a-cluster-is-fenced",
    nextStep: "Save the lost writes with ankylo fencing export, and redirect all clients",
  },
  data_damaged: {
    severity: "critical",
    condition: "Data is corrupt and not yet repaired, or files were lost",
    metric: "data_damaged",
    metricAlerts: ["DataDamaged", "DataFilesLost"],
    runbook: "replace_a_node.md#corrupt-data",
    nextStep:
      "The node repairs itself from other replicas. Keep its data, which may be the last copy; without a healthy replica, restore a backup",
  },
  replicas_differ: {
    severity: "critical",
    condition: "A replica's data differs from its leader's",
    metric: "job_failing",
    metricAlerts: ["ReplicasDiffer"],
    runbook: "background_jobs.md#replicas-differ",
    nextStep: "Run ankylo check on each replica, and replace the node that differs",
  },
  certificate_expired: {
    severity: "critical",
    condition: "A certificate has expired or is not yet valid",
    metric: "certificate_end_time",
    alert: { name: "CertificateExpired", delayMinutes: 0 },
    runbook: "certificates.md#renew",
    nextStep: "Renew it now, because new connections fail. Nodes reload changed files",
  },
  switchover_unfinished: {
    severity: "critical",
    condition: "A [switchover](../standby.md#after-an-interruption) or its abort has not completed",
    metric: "switchover_unfinished",
    metricAlerts: ["SwitchoverUnfinished"],
    runbook: "background_jobs.md#a-switchover-is-unfinished",
    nextStep: "Repeat ankylo switchover, or run it with --abort",
  },
  not_archiving: {
    severity: "critical",
    isAboutBackups: true,
    condition: "A promoted cluster cannot begin its timeline, so its writes have no backup",
    metric: "job_failing",
    alert: { name: "NotArchiving", delayMinutes: 1 },
    metricAlerts: ["JobFailing"],
    runbook: "restore.md#archiving-lags",
    nextStep: "Restore write access to the archive",
  },
  disk_full: {
    severity: "critical",
    condition: "A disk is full",
    metric: "disk_free_bytes",
    alert: { name: "DiskFull", delayMinutes: 1 },
    runbook: "disk_full.md",
    nextStep: "Free up disk space. Deletes and VACUUM still work",
  },
  switched_over: {
    severity: "warning",
    condition: "The cluster is read-only after a switchover",
    whyNoAlert: "An operator has requested this state",
    runbook: "background_jobs.md#a-switchover-is-unfinished",
    nextStep: "Redirect all clients; standby_waits in the log says why it is not a standby yet",
  },
  node_silent: {
    severity: "warning",
    condition: "A node is unreachable",
    metric: "member_alive",
    metricAlerts: ["NodeDown", "MemberLost"],
    runbook: "replace_a_node.md",
    nextStep: "Restart the node. Replace it only while every shard has a leader without it",
  },
  voters_missing: {
    severity: "warning",
    condition: "The cluster has fewer voters than [expected](membership.md#expected-layout)",
    alert: { name: "VotersMissing", delayMinutes: 15 },
    runbook: "replace_a_node.md#missing-voters-or-replicas",
    nextStep: "Add a node, or run `ankylo cluster-settings --accept-layout` if fewer are intended",
  },
  replicas_missing: {
    severity: "warning",
    condition: "A shard has fewer replicas than [expected](membership.md#expected-layout)",
    alert: { name: "ReplicasMissing", delayMinutes: 15 },
    runbook: "replace_a_node.md#missing-voters-or-replicas",
    nextStep: "Wait for the copies in progress. If there are none, add a node or accept the layout",
  },
  peer_link_down: {
    severity: "warning",
    condition: "Two running nodes have no direct connection",
    metric: "member_relayed",
    metricAlerts: ["MemberRelayed"],
    runbook: "broken_link.md",
    nextStep: "Check the firewall, routes and DNS between the two nodes",
  },
  disk_slow: {
    severity: "warning",
    condition: "Syncs take 200 ms or more",
    metric: "disk_sync_duration_seconds",
    metricAlerts: ["DiskSlow"],
    runbook: "slow_node.md",
    nextStep: "Check the disk for other workloads, throttling or hardware errors",
  },
  shard_lagging: {
    severity: "warning",
    condition: "A replica is over a second behind",
    metric: "replica_lag_seconds",
    metricAlerts: ["ReplicaLate", "MemberBehind"],
    runbook: "slow_node.md",
    nextStep: "Check the disk and the network of that node",
  },
  disk_filling: {
    severity: "warning",
    condition: "Less than 10% of a disk is free",
    metric: "disk_free_bytes",
    metricAlerts: ["DiskAlmostFull"],
    runbook: "disk_full.md",
    nextStep: "Free up disk space, or shorten the retention of old versions",
  },
  standby_stalled: {
    severity: "warning",
    condition: "A standby or a restore cannot replay its archive",
    metric: "job_failing",
    metricAlerts: ["StandbyStalled"],
    runbook: "background_jobs.md#a-standby-is-stalled-or-late",
    nextStep: "Check that the standby can read the archive; see /v1/admin/standby",
  },
  standby_paused: {
    severity: "warning",
    condition: "A standby is paused",
    alert: { name: "StandbyPaused", delayMinutes: 60 },
    metricAlerts: ["StandbyLate"],
    runbook: "background_jobs.md#a-standby-is-stalled-or-late",
    nextStep: "Run ankylo standby resume, or promote it",
  },
  standby_late: {
    severity: "warning",
    condition: "A standby is over 2 minutes behind, beyond its `--delay`",
    metric: "standby_excess_lag_seconds",
    metricAlerts: ["StandbyLate"],
    runbook: "background_jobs.md#a-standby-is-stalled-or-late",
    nextStep: "Check that the primary is archiving, and that the standby can read the archive",
  },
  archive_late: {
    severity: "warning",
    isAboutBackups: true,
    condition: "Archiving is stalled or over a minute behind",
    metric: "archive_rpo_seconds",
    metricAlerts: ["JobFailing", "ArchiveLate"],
    runbook: "restore.md#archiving-lags",
    nextStep: "Check the archive storage; see ankylo archive status",
  },
  archive_unprotected: {
    severity: "warning",
    isAboutBackups: true,
    condition: "The archive has a gap after its last full backup",
    metric: "archive_protected",
    metricAlerts: ["JobFailing", "ArchiveNotProtected"],
    runbook: "restore.md#archiving-lags",
    nextStep: "Run ankylo backup full now",
  },
  archive_has_other_cluster: {
    severity: "warning",
    isAboutBackups: true,
    condition: "The cluster began without the data of an earlier one in its archive",
    metric: "job_failing",
    metricAlerts: ["JobFailing"],
    runbook: "background_jobs.md#the-archive-has-another-cluster",
    nextStep: "Restore its data, or run ankylo fencing dismiss",
  },
  drill_failed: {
    severity: "warning",
    isAboutBackups: true,
    condition: "The last restore drill failed",
    metric: "archive_drill_failed",
    metricAlerts: ["DrillFailed"],
    runbook: "restore.md#a-drill-failed",
    nextStep: "Read the reason in ankylo archive status, and take a new full backup",
  },
  job_failing: {
    severity: "warning",
    condition: "A [background job](../monitoring.md#background-jobs) keeps failing",
    metric: "job_failing",
    metricAlerts: ["JobFailing"],
    runbook: "background_jobs.md#a-job-fails-or-stalls",
    nextStep: "Correct the cause; most jobs then retry by themselves",
  },
  job_stalled: {
    severity: "warning",
    condition: "A background job makes no progress",
    metric: "job_stalled",
    metricAlerts: ["JobStalled"],
    runbook: "background_jobs.md#a-job-fails-or-stalls",
    nextStep: "Check the node's disk and network, and the archive storage if the job uses it",
  },
  quota_exceeded: {
    severity: "warning",
    condition: "A prefix exceeds its quota, as measured every 10 s",
    metric: "quotas_exceeded",
    metricAlerts: ["QuotaExceeded", "QuotaAlmostUsed"],
    runbook: "background_jobs.md#a-quota-is-exceeded",
    nextStep: "Raise the quota, or lower the live or retained usage that ankylo quota lists",
  },
  clock_wrong: {
    severity: "warning",
    condition: "A node's clock is skewed",
    metric: "clock_offset_seconds",
    metricAlerts: ["ClockWrong"],
    runbook: "wrong_clock.md",
    nextStep: "Synchronize the machine's clock with NTP",
  },
  link_stopped: {
    severity: "warning",
    condition: "A link is down, refused or paused",
    metric: "link_state",
    metricAlerts: ["LinkStopped"],
    runbook: "links.md",
    nextStep: "Both clusters keep running; see ankylo link list",
  },
  link_late: {
    severity: "warning",
    condition: "A link is over a minute behind",
    metric: "link_lag_seconds",
    metricAlerts: ["LinkLate"],
    runbook: "links.md",
    nextStep: "Check the link's rate limit and the network between the clusters",
  },
  link_first_copy: {
    severity: "warning",
    condition: "A cluster that was empty when it was linked serves no data yet",
    metric: "link_first_copy",
    alert: { name: "LinkFirstCopy", delayMinutes: 60 },
    runbook: "links.md#a-new-site-is-not-ready",
    nextStep: "Use the other cluster meanwhile; ankylo link list shows the progress",
  },
  link_differs: {
    severity: "warning",
    condition: "The last `ankylo link check` on this cluster found differing keys",
    metric: "link_differing_keys",
    metricAlerts: ["LinkDiffers"],
    runbook: "background_jobs.md#linked-clusters-differ",
    nextStep: "List the keys with ankylo link check, write them again, and repeat the check",
  },
  certificate_rejected: {
    severity: "warning",
    condition: "Changed certificate files cannot be used",
    metric: "job_failing",
    metricAlerts: ["JobFailing"],
    runbook: "certificates.md#renew",
    nextStep: "Correct the files before the node restarts",
  },
  certificate_expiring: {
    severity: "warning",
    condition: "A certificate expires within `--cert-warning`",
    metric: "certificate_end_time",
    metricAlerts: ["CertificateEnds"],
    runbook: "certificates.md#renew",
    nextStep: "Renew it before that time. Nodes reload changed files",
  },
  token_expired: {
    severity: "warning",
    condition: "A client still uses an access token that has expired",
    metric: "token_end_time",
    alert: { name: "TokenExpired", delayMinutes: 1 },
    runbook: "credentials.md#tokens",
    nextStep:
      "Give the client a valid token, or end the report: ankylo token revoke with the expired " +
      "token's ID, or another rotation if a previous secret is named",
  },
  token_expiring: {
    severity: "warning",
    condition: "An access token [in use](#credentials-in-use) expires soon",
    metric: "token_end_time",
    alert: { name: "TokenExpiring", delayMinutes: 5 },
    runbook: "credentials.md#tokens",
    nextStep:
      "Renew it with ankylo token rotate --ttl --keep-old, and give the clients its current secret",
  },
  client_certificate_expired: {
    severity: "warning",
    condition: "The certificate that an etcd client last presented has expired",
    metric: "client_certificate_end_time",
    alert: { name: "ClientCertificateExpired", delayMinutes: 0 },
    runbook: "credentials.md#client-certificates",
    nextStep: "Renew the certificate, and reconnect the client",
  },
  client_certificate_expiring: {
    severity: "warning",
    condition: "An etcd client has presented a certificate that expires soon",
    metric: "client_certificate_end_time",
    alert: { name: "ClientCertificateExpiring", delayMinutes: 5 },
    runbook: "credentials.md#client-certificates",
    nextStep: "Renew the certificate, and reconnect the client",
  },
  archive_credentials_expiring: {
    severity: "warning",
    isAboutBackups: true,
    condition: "The credentials for a bucket expire soon, and are not being renewed",
    metric: "store_credentials_end_time",
    alert: { name: "ArchiveCredentialsExpiring", delayMinutes: 0 },
    runbook: "credentials.md#bucket-credentials",
    nextStep: "Repair the provider of the credentials, or restart the nodes in turn with new ones",
  },
  issuer_unreachable: {
    severity: "warning",
    condition: "A node cannot read the keys of a [JWT issuer](jwt.md#keys)",
    metric: "job_failing",
    metricAlerts: ["JobFailing"],
    runbook: "credentials.md#jwt-issuers",
    nextStep: "Restore access to the keys before the issuer rotates them",
  },
  root_token_retired: {
    severity: "warning",
    condition: "A node is configured with a retired root token, which it rejects",
    alert: { name: "RootTokenRetired", delayMinutes: 15 },
    runbook: "settings_differ.md#a-retired-root-token",
    nextStep: "Give these nodes the current token file",
  },
  settings_differ: {
    severity: "warning",
    condition: "Nodes differ in a setting or secret that must be equal",
    alert: { name: "SettingsDiffer", delayMinutes: 60 },
    runbook: "settings_differ.md",
    nextStep: "Give all nodes the same value; unless it is a token, restart them in turn",
  },
  single_point_of_failure: {
    severity: "warning",
    condition:
      "Losing one node or [zone](../scaling.md#zones) would stop a Raft group, which the [expected layout](membership.md#expected-layout) does not allow",
    alert: { name: "SinglePointOfFailure", delayMinutes: 30 },
    runbook: "add_a_zone.md",
    nextStep: "Add a node in another zone, rebalance with three replicas, or accept the layout",
  },
} as const satisfies Record<string, ProblemDefinition>;

/** The code of a problem, in the API and in metrics: never renamed. */
export type ClusterProblemCode = keyof typeof table;

/** All problems, worst first. */
export const problemTable: Readonly<Record<ClusterProblemCode, ProblemDefinition>> = table;

/** The codes, worst first. */
export const problemCodes = Object.keys(table) as readonly ClusterProblemCode[];

/** Replaces the remedy of `data_damaged` if files were deleted under a running node. */
export const lostFilesRemedy: Remedy = {
  runbook: "deleted_files.md",
  nextStep: "Do not restart the node yet: its open files may be the last copy",
};
