# Alert rules. `runbook` is a path relative to the repository root.
# `severity: page` needs immediate attention; `ticket` can wait until the next working day.
#
# The labels `cluster`, `job`, `namespace` and `app_kubernetes_io_name` (the Helm chart's pod label)
# identify a cluster, and every alert keeps them. The targets of two clusters must differ in at least one.
groups:
  - name: ankylo
    rules:
      - alert: AnkyloNodeDown
        # Under any other job name, a target counts as a node if it served Ankylo's metrics in the last week.
        expr: |
          up{job="ankylo"} == 0
            or (up == 0 and on (cluster, job, namespace, app_kubernetes_io_name, instance) last_over_time(ankylo_build_info[7d]))
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is down"
          runbook: docs/runbooks/replace_a_node.md

      # No problem was found, but one could have been missed. `ankylo status` gives the reason.
      - alert: AnkyloHealthUnknown
        expr: ankylo_health{state="unknown"} == 1
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot confirm that its cluster is healthy"
          runbook: docs/runbooks/slow_node.md

      - alert: AnkyloMemberLost
        expr: min by (cluster, job, namespace, app_kubernetes_io_name, member) (ankylo_member_alive) == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.member }} is unreachable from another member"
          runbook: docs/runbooks/replace_a_node.md

      - alert: AnkyloMemberRelayed
        expr: max by (cluster, job, namespace, app_kubernetes_io_name, member) (ankylo_member_relayed) == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.member }} has no direct connection to another member"
          runbook: docs/runbooks/broken_link.md

      - alert: AnkyloReplicaLate
        expr: ankylo_replica_lag_seconds > 5
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "A replica on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind its leader"
          runbook: docs/runbooks/slow_node.md

      # A replica that cannot load its first snapshot has no lag in seconds.
      - alert: AnkyloMemberBehind
        expr: |
          max by (cluster, job, namespace, app_kubernetes_io_name, member) (ankylo_member_lag_entries) > 1000
            unless min by (cluster, job, namespace, app_kubernetes_io_name, member) (ankylo_member_alive) == 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.member }} lacks {{ $value }} log entries"
          runbook: docs/runbooks/slow_node.md

      - alert: AnkyloNoLeader
        expr: min by (cluster, job, namespace, app_kubernetes_io_name, instance) (ankylo_raft_leader_known) == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has no leader: writes and linearizable reads fail"
          runbook: docs/runbooks/lost_quorum.md

      - alert: AnkyloDataFilesLost
        expr: ankylo_data_files_lost > 0
        labels: { severity: page }
        annotations:
          summary: "Data files of {{ $labels.instance }} were deleted or replaced: do not restart it yet"
          runbook: docs/runbooks/deleted_files.md

      - alert: AnkyloDataDamaged
        expr: ankylo_data_damaged == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Data on {{ $labels.instance }} is corrupt and has not been repaired from a replica"
          runbook: docs/runbooks/replace_a_node.md#corrupt-data

      - alert: AnkyloDiskAlmostFull
        expr: |
          ankylo_disk_free_bytes < 0.1 * ankylo_disk_total_bytes
            or (predict_linear(ankylo_disk_free_bytes[6h], 86400) < 0
              and ankylo_disk_free_bytes < 0.4 * ankylo_disk_total_bytes)
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "The disk of {{ $labels.instance }} is almost full, or will be in a day"
          runbook: docs/runbooks/disk_full.md

      - alert: AnkyloOldVersionsKept
        expr: ankylo_watermark_age_seconds > 3600 unless on (cluster, job, namespace, app_kubernetes_io_name, instance) ankylo_watermark_holder{kind="retention"} == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Old versions have been pinned on {{ $labels.instance }} for {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/disk_full.md#old-versions

      - alert: AnkyloClockWrong
        expr: abs(ankylo_clock_offset_seconds) > 0.25
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The clock of {{ $labels.instance }} is skewed by {{ $value }} s"
          runbook: docs/runbooks/wrong_clock.md

      - alert: AnkyloCommitTimeOffset
        expr: abs(ankylo_time_offset_seconds) > 0.25
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "Commit times on {{ $labels.instance }} differ from the clocks by {{ $value }} s"
          runbook: docs/runbooks/wrong_clock.md#commit-times-differ-from-the-clocks

      - alert: AnkyloCertificateEnds
        expr: ankylo_certificate_end_time - time() < 14 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/certificates.md#renew

      - alert: AnkyloDiskSlow
        expr: histogram_quantile(0.99, sum by (cluster, job, namespace, app_kubernetes_io_name, instance, le) (rate(ankylo_disk_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "p99 disk sync latency is {{ $value }} s on {{ $labels.instance }}"
          runbook: docs/runbooks/slow_node.md

      - alert: AnkyloOverloaded
        expr: rate(ankylo_admission_shed_total[5m]) > 1 or avg_over_time(ankylo_admission_queue_delay_seconds[5m]) > 0.5
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} delays or sheds requests"
          runbook: docs/runbooks/slow_node.md

      - alert: AnkyloMemoryPressure
        expr: ankylo_admission_memory_pressure == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is near its memory limit and throttles requests"
          runbook: docs/runbooks/slow_node.md

      - alert: AnkyloThreadFull
        expr: >-
          rate(ankylo_thread_cpu_seconds_total[5m]) > 0.8
          or rate(ankylo_thread_cpu_seconds_total[5m]) + avg_over_time(ankylo_thread_wait_ratio[5m]) > 0.8
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Thread {{ $labels.thread }} on {{ $labels.instance }} is saturated"
          runbook: docs/runbooks/slow_node.md

      - alert: AnkyloLeaderChangesOften
        expr: max by (cluster, job, namespace, app_kubernetes_io_name, group) (changes(ankylo_raft_term[15m])) > 5
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} leader elections in 15 minutes"
          runbook: docs/runbooks/slow_node.md

      - alert: AnkyloRequestsFail
        # Probes are excluded: followers normally return 503 for /leader, and successful probes dilute the ratio.
        expr: |
          sum by (cluster, job, namespace, app_kubernetes_io_name, instance) (rate(ankylo_http_requests_total{class="5xx", operation!~"getLive|getReady|getReplicasReady|getLeader|getPrimary|getReplica|getMetrics|etcdHealth|etcdVersion|etcdHealthCheck|etcdHealthWatch"}[5m]))
            > 0.01 * sum by (cluster, job, namespace, app_kubernetes_io_name, instance) (rate(ankylo_http_requests_total{operation!~"getLive|getReady|getReplicasReady|getLeader|getPrimary|getReplica|getMetrics|etcdHealth|etcdVersion|etcdHealthCheck|etcdHealthWatch"}[5m]))
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "More than 1% of requests fail on {{ $labels.instance }}"
          runbook: docs/runbooks/slow_node.md

  # The node reports a job only after 30 s of failures, or the job's own time without progress.
  - name: background
    rules:
      - alert: AnkyloJobFailing
        expr: ankylo_job_failing{kind!~"standby_replay|replica_consistency"} == 1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "The background job {{ $labels.kind }} is failing on {{ $labels.instance }}"
          runbook: docs/runbooks/background_jobs.md#a-job-fails-or-stalls

      - alert: AnkyloJobStalled
        expr: ankylo_job_stalled{kind!="standby_replay"} == 1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "The background job {{ $labels.kind }} makes no progress on {{ $labels.instance }}"
          runbook: docs/runbooks/background_jobs.md#a-job-fails-or-stalls

      - alert: AnkyloReplicasDiffer
        expr: |
          max by (cluster, job, namespace, app_kubernetes_io_name, instance) (ankylo_job_failing{kind="replica_consistency"}) == 1
            or max by (cluster, job, namespace, app_kubernetes_io_name, instance) (increase(ankylo_comparison_differences_total[1h])) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has found a replica with different data"
          runbook: docs/runbooks/background_jobs.md#replicas-differ

      - alert: AnkyloStandbyStalled
        expr: |
          max by (cluster, job, namespace, app_kubernetes_io_name, instance) (ankylo_job_failing{kind="standby_replay"}) == 1
            or max by (cluster, job, namespace, app_kubernetes_io_name, instance) (ankylo_job_stalled{kind="standby_replay"}) == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The standby {{ $labels.instance }} cannot replay its archive"
          runbook: docs/runbooks/background_jobs.md#a-standby-is-stalled-or-late

      # An idle primary archives once a minute.
      - alert: AnkyloStandbyLate
        expr: ankylo_standby_excess_lag_seconds > 120
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The standby {{ $labels.instance }} is {{ $value | humanizeDuration }} behind, beyond its delay"
          runbook: docs/runbooks/background_jobs.md#a-standby-is-stalled-or-late

      - alert: AnkyloSwitchoverUnfinished
        expr: ankylo_switchover_unfinished > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} may refuse writes: a switchover is unfinished"
          runbook: docs/runbooks/background_jobs.md#a-switchover-is-unfinished

      - alert: AnkyloSplitBrain
        expr: ankylo_split_brain > 0
        labels: { severity: page }
        annotations:
          summary: "The cluster of {{ $labels.instance }} and another one both accept writes"
          runbook: docs/runbooks/background_jobs.md#two-clusters-accept-writes

      - alert: AnkyloFenced
        expr: ankylo_fenced > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} refuses writes, because another has taken over"
          runbook: docs/runbooks/background_jobs.md#a-cluster-is-fenced

      - alert: AnkyloQuotaExceeded
        expr: ankylo_quotas_exceeded > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} refuses writes to {{ $value }} prefixes that exceed their quota"
          runbook: docs/runbooks/background_jobs.md#a-quota-is-exceeded

      - alert: AnkyloQuotaAlmostUsed
        expr: ankylo_quota_used_ratio_max > 0.9 and ankylo_quotas_exceeded == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "A prefix on {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota"
          runbook: docs/runbooks/background_jobs.md#a-quota-is-exceeded

      # Every data node reports all queues. Those without a label of their own are summed.
      - alert: AnkyloQueueHasDeadJobs
        expr: max by (cluster, job, namespace, app_kubernetes_io_name, queue) (ankylo_queue_dead_jobs) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: '{{ $value }} jobs of {{ or $labels.queue "some queues" }} have used all their attempts'
          runbook: docs/runbooks/background_jobs.md#a-queue-is-late-or-has-dead-jobs

      - alert: AnkyloQueueHasRefusedJobs
        expr: max by (cluster, job, namespace, app_kubernetes_io_name, queue) (ankylo_queue_refused_jobs) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: 'The database keeps refusing the requests of {{ $value }} jobs of {{ or $labels.queue "some queues" }}'
          runbook: docs/runbooks/background_jobs.md#a-queue-has-refused-jobs

      - alert: AnkyloQueueLate
        expr: max by (cluster, job, namespace, app_kubernetes_io_name, queue) (ankylo_queue_oldest_age_seconds) > 900
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: 'A job of {{ or $labels.queue "some queue" }} has waited {{ $value | humanizeDuration }} for a worker'
          runbook: docs/runbooks/background_jobs.md#a-queue-is-late-or-has-dead-jobs

  # Only the archiving node exports these metrics. Without an archive, the alerts never fire.
  - name: ankylo_archive
    rules:
      - alert: AnkyloArchiveLate
        expr: max by (cluster, job, namespace, app_kubernetes_io_name, target) (ankylo_archive_rpo_seconds) > 120
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "Archiving lags: the last {{ $value | humanizeDuration }} of writes are unprotected"
          runbook: docs/runbooks/restore.md#archiving-lags

      - alert: AnkyloArchiveNotProtected
        expr: |
          max by (cluster, job, namespace, app_kubernetes_io_name, target) (max_over_time(ankylo_archive_protected[7d]))
            unless max by (cluster, job, namespace, app_kubernetes_io_name, target) (ankylo_archive_protected) == 1
        for: 1h
        labels: { severity: page }
        annotations:
          summary: "The cluster cannot be restored from {{ $labels.target }}, or no node is archiving to it"
          runbook: docs/runbooks/restore.md#archiving-lags

      - alert: AnkyloBackupMissing
        expr: |
          time() - max by (cluster, job, namespace, app_kubernetes_io_name, target) (ankylo_archive_last_full_time)
            and max by (cluster, job, namespace, app_kubernetes_io_name, target) (ankylo_archive_full_overdue_seconds) > 86400
        labels: { severity: ticket }
        annotations:
          summary: "The last full backup in {{ $labels.target }} is {{ $value | humanizeDuration }} old"
          runbook: docs/runbooks/restore.md#archiving-lags

      - alert: AnkyloDrillFailed
        expr: max by (cluster, job, namespace, app_kubernetes_io_name, target) (ankylo_archive_drill_failed) == 1
        labels: { severity: page }
        annotations:
          summary: "The restore drill for {{ $labels.target }} failed"
          runbook: docs/runbooks/restore.md#a-drill-failed

  # Every node exports the metrics of all links. Without a link, the alerts never fire.
  - name: links
    rules:
      - alert: AnkyloLinkStopped
        expr: max by (cluster, job, namespace, app_kubernetes_io_name, link) (ankylo_link_state{state=~"down|refused|paused"}) == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Replication with {{ $labels.link }} has stopped"
          runbook: docs/runbooks/links.md

      - alert: AnkyloLinkLate
        expr: |
          max by (cluster, job, namespace, app_kubernetes_io_name, link) (ankylo_link_lag_seconds) > 60
            and max by (cluster, job, namespace, app_kubernetes_io_name, link) (ankylo_link_state{state="running"}) == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Replication to {{ $labels.link }} lags by {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/links.md

      - alert: AnkyloLinkDiffers
        expr: max by (cluster, job, namespace, app_kubernetes_io_name, link) (ankylo_link_differing_keys) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "The last check of the link to {{ $labels.link }} found {{ $value }} differing keys"
          runbook: docs/runbooks/background_jobs.md#linked-clusters-differ

  # Generated by `deno task docs` from server/telemetry/problem_table.ts. Do not edit.
  - name: problems
    rules:
      - alert: AnkyloOracleUnreachable
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="oracle_unreachable"}) == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "A shard leader cannot reach the timestamp oracle"
          runbook: docs/runbooks/broken_link.md

      - alert: AnkyloCertificateExpired
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="certificate_expired"}) == 1
        for: 0m
        labels: { severity: page }
        annotations:
          summary: "A certificate has expired or is not yet valid"
          runbook: docs/runbooks/certificates.md#renew

      - alert: AnkyloNotArchiving
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="not_archiving"}) == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "A promoted cluster cannot begin its timeline, so its writes have no backup"
          runbook: docs/runbooks/restore.md#archiving-lags

      - alert: AnkyloDiskFull
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="disk_full"}) == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "A disk is full"
          runbook: docs/runbooks/disk_full.md

      - alert: AnkyloVotersMissing
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="voters_missing"}) == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "The cluster has fewer voters than expected"
          runbook: docs/runbooks/replace_a_node.md#missing-voters-or-replicas

      - alert: AnkyloReplicasMissing
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="replicas_missing"}) == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "A shard has fewer replicas than expected"
          runbook: docs/runbooks/replace_a_node.md#missing-voters-or-replicas

      - alert: AnkyloStandbyPaused
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="standby_paused"}) == 1
        for: 60m
        labels: { severity: ticket }
        annotations:
          summary: "A standby is paused"
          runbook: docs/runbooks/background_jobs.md#a-standby-is-stalled-or-late

      - alert: AnkyloLinkFirstCopy
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="link_first_copy"}) == 1
        for: 60m
        labels: { severity: ticket }
        annotations:
          summary: "A cluster that was empty when it was linked serves no data yet"
          runbook: docs/runbooks/links.md#a-new-site-is-not-ready

      - alert: AnkyloTokenExpired
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="token_expired"}) == 1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "A client still uses an access token that has expired"
          runbook: docs/runbooks/credentials.md#tokens

      - alert: AnkyloTokenExpiring
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="token_expiring"}) == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "An access token in use expires soon"
          runbook: docs/runbooks/credentials.md#tokens

      - alert: AnkyloClientCertificateExpired
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="client_certificate_expired"}) == 1
        for: 0m
        labels: { severity: ticket }
        annotations:
          summary: "The certificate that an etcd client last presented has expired"
          runbook: docs/runbooks/credentials.md#client-certificates

      - alert: AnkyloClientCertificateExpiring
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="client_certificate_expiring"}) == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "An etcd client has presented a certificate that expires soon"
          runbook: docs/runbooks/credentials.md#client-certificates

      - alert: AnkyloArchiveCredentialsExpiring
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="archive_credentials_expiring"}) == 1
        for: 0m
        labels: { severity: ticket }
        annotations:
          summary: "The credentials for a bucket expire soon, and are not being renewed"
          runbook: docs/runbooks/credentials.md#bucket-credentials

      - alert: AnkyloRootTokenRetired
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="root_token_retired"}) == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "A node is configured with a retired root token, which it rejects"
          runbook: docs/runbooks/settings_differ.md#a-retired-root-token

      - alert: AnkyloSettingsDiffer
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="settings_differ"}) == 1
        for: 60m
        labels: { severity: ticket }
        annotations:
          summary: "Nodes differ in a setting or secret that must be equal"
          runbook: docs/runbooks/settings_differ.md

      - alert: AnkyloSinglePointOfFailure
        expr: max by (cluster, job, namespace, app_kubernetes_io_name) (ankylo_problem{code="single_point_of_failure"}) == 1
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "Losing one node or zone would stop a Raft group, which the expected layout does not allow"
          runbook: docs/runbooks/add_a_zone.md
