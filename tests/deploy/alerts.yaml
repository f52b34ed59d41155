# Cases for the alerts: promtool test rules tests/deploy/alerts.yaml
rule_files: [../../deploy/prometheus/alerts.yaml]
evaluation_interval: 1m
tests:
  # A job shared with other applications, and a quiet node behind a load balancer.
  - interval: 1m
    input_series:
      - { series: 'up{instance="a",job="kubernetes-pods"}', values: "1x5 0x25" }
      - { series: 'ankylo_build_info{instance="a",job="kubernetes-pods"}', values: "1x5 stale" }
      - { series: 'up{instance="other",job="kubernetes-pods"}', values: "1x5 0x25" }
      - series: 'ankylo_http_requests_total{instance="b",class="5xx",operation="putKey"}'
        values: "0+1x30"
      - series: 'ankylo_http_requests_total{instance="b",class="2xx",operation="getLive"}'
        values: "0+120x30"
      - series: 'ankylo_http_requests_total{instance="b",class="2xx",operation="getLeader"}'
        values: "0+300x30"
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { value: 1, labels: '{alertname="AnkyloNodeDown",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloRequestsFail",instance="b"}' }
  - interval: 1m
    input_series:
      - { series: 'ankylo_archive_protected{instance="a",target="t"}', values: "1x30 _x200" }
      - { series: 'ankylo_archive_protected{instance="b",target="u"}', values: "1x230" }
      - { series: 'ankylo_watermark_age_seconds{instance="a"}', values: "4000x230" }
      - { series: 'ankylo_watermark_holder{instance="a",kind="retention"}', values: "1x230" }
      - { series: 'ankylo_watermark_age_seconds{instance="b"}', values: "4000x230" }
      - { series: 'ankylo_watermark_holder{instance="b",kind="retention"}', values: "0x230" }
      - { series: 'ankylo_disk_free_bytes{instance="a"}', values: "5x230" }
      - { series: 'ankylo_disk_total_bytes{instance="a"}', values: "100x230" }
      - { series: 'ankylo_disk_free_bytes{instance="b"}', values: "50x230" }
      - { series: 'ankylo_disk_total_bytes{instance="b"}', values: "100x230" }
      - { series: 'ankylo_raft_leader_known{instance="a",group="data"}', values: "0x230" }
      - { series: 'ankylo_raft_leader_known{instance="a",group="meta"}', values: "1x230" }
    alert_rule_test:
      - {
          eval_time: 200m,
          alertname: AnkyloArchiveNotProtected,
          exp_alerts: [
            {
              exp_labels: { severity: page, target: t },
              exp_annotations: {
                summary: "The cluster cannot be restored from t, or no node is archiving to it",
                runbook: "docs/runbooks/restore.md#archiving-lags",
              },
            },
          ],
        }
      - {
          eval_time: 200m,
          alertname: AnkyloOldVersionsKept,
          exp_alerts: [
            {
              exp_labels: { severity: ticket, instance: b },
              exp_annotations: {
                summary: "Old versions have been pinned on b for 1h 6m 40s",
                runbook: "docs/runbooks/disk_full.md#old-versions",
              },
            },
          ],
        }
      - {
          eval_time: 200m,
          alertname: AnkyloDiskAlmostFull,
          exp_alerts: [
            {
              exp_labels: { severity: page, instance: a },
              exp_annotations: {
                summary: "The disk of a is almost full, or will be in a day",
                runbook: "docs/runbooks/disk_full.md",
              },
            },
          ],
        }
      - {
          eval_time: 200m,
          alertname: AnkyloNoLeader,
          exp_alerts: [
            {
              exp_labels: { severity: page, instance: a },
              exp_annotations: {
                summary: "a has no leader: writes and linearizable reads fail",
                runbook: "docs/runbooks/lost_quorum.md",
              },
            },
          ],
        }

  # Node a has every trouble, and node b is as near to each as a healthy one may be.
  - interval: 1m
    input_series:
      - { series: 'up{instance="a",job="ankylo"}', values: "0x30" }
      - { series: 'up{instance="b",job="ankylo"}', values: "1x29 0" }
      - { series: 'ankylo_member_alive{instance="b",member="a"}', values: "0x30" }
      - { series: 'ankylo_member_alive{instance="c",member="a"}', values: "1x30" }
      - { series: 'ankylo_member_alive{instance="c",member="b"}', values: "1x27 0x2" }
      - { series: 'ankylo_member_relayed{instance="c",member="a"}', values: "1x30" }
      - { series: 'ankylo_member_relayed{instance="c",member="b"}', values: "0x27 1x2" }
      - { series: 'ankylo_data_files_lost{instance="a"}', values: "1x30" }
      - { series: 'ankylo_data_damaged{instance="a"}', values: "1x30" }
      - { series: 'ankylo_data_damaged{instance="b"}', values: "0x20 1x9" }
      - { series: 'ankylo_clock_offset_seconds{instance="a"}', values: "-1x30" }
      - { series: 'ankylo_clock_offset_seconds{instance="b"}', values: "0.2x30" }
      - { series: 'ankylo_time_offset_seconds{instance="a"}', values: "-8x30" }
      - { series: 'ankylo_time_offset_seconds{instance="b"}', values: "0.2x30" }
      - series: 'ankylo_disk_sync_duration_seconds_bucket{instance="a",le="0.05"}'
        values: "0+90x30"
      - series: 'ankylo_disk_sync_duration_seconds_bucket{instance="a",le="1"}'
        values: "0+100x30"
      - series: 'ankylo_disk_sync_duration_seconds_bucket{instance="a",le="+Inf"}'
        values: "0+100x30"
      - series: 'ankylo_disk_sync_duration_seconds_bucket{instance="b",le="0.05"}'
        values: "0+995x30"
      - series: 'ankylo_disk_sync_duration_seconds_bucket{instance="b",le="1"}'
        values: "0+1000x30"
      - series: 'ankylo_disk_sync_duration_seconds_bucket{instance="b",le="+Inf"}'
        values: "0+1000x30"
      - { series: 'ankylo_raft_term{instance="a",group="a"}', values: "1+1x30" }
      - { series: 'ankylo_raft_term{instance="b",group="b"}', values: "1x27 2 3 4" }
      - series: 'ankylo_http_requests_total{instance="a",class="5xx",operation="putKey"}'
        values: "0+10x30"
      - series: 'ankylo_http_requests_total{instance="a",class="2xx",operation="putKey"}'
        values: "0+100x30"
      - series: 'ankylo_http_requests_total{instance="b",class="5xx",operation="getLeader"}'
        values: "0+300x30"
      - series: 'ankylo_http_requests_total{instance="b",class="2xx",operation="putKey"}'
        values: "0+100x30"
      - { series: 'ankylo_thread_cpu_seconds_total{instance="a",thread="main"}', values: "0+55x30" }
      - { series: 'ankylo_thread_cpu_seconds_total{instance="b",thread="main"}', values: "0+40x30" }
      - { series: 'ankylo_admission_shed_total{instance="a"}', values: "0+600x30" }
      - { series: 'ankylo_admission_shed_total{instance="b"}', values: "0x25 9000x4" }
      - { series: 'ankylo_admission_queue_delay_seconds{instance="b"}', values: "0.3x30" }
      - { series: 'ankylo_admission_memory_pressure{instance="a"}', values: "1x30" }
      - { series: 'ankylo_admission_memory_pressure{instance="b"}', values: "0x27 1x2" }
      - { series: 'ankylo_certificate_end_time{instance="a",use="api"}', values: "1000000x30" }
      - { series: 'ankylo_certificate_end_time{instance="b",use="api"}', values: "2000000x30" }
      - { series: 'ankylo_archive_rpo_seconds{target="a"}', values: "300x30" }
      - { series: 'ankylo_archive_rpo_seconds{target="b"}', values: "60x30" }
      - { series: 'ankylo_archive_last_full_time{target="a"}', values: "-700000x30" }
      - { series: 'ankylo_archive_full_overdue_seconds{target="a"}', values: "95000x30" }
      - { series: 'ankylo_archive_last_full_time{target="b"}', values: "-610000x30" }
      - { series: 'ankylo_archive_full_overdue_seconds{target="b"}', values: "5000x30" }
      - { series: 'ankylo_archive_last_full_time{target="daily"}', values: "-180000x30" }
      - { series: 'ankylo_archive_full_overdue_seconds{target="daily"}', values: "90000x30" }
      - { series: 'ankylo_archive_last_full_time{target="yearly"}', values: "-9000000x30" }
      - { series: 'ankylo_archive_full_overdue_seconds{target="yearly"}', values: "0x30" }
      - { series: 'ankylo_archive_drill_failed{target="a"}', values: "1x30" }
      - { series: 'ankylo_archive_drill_failed{target="b"}', values: "0x30" }
      - { series: 'ankylo_link_state{link="a",state="refused"}', values: "1x30" }
      - { series: 'ankylo_link_lag_seconds{link="a"}', values: "900x30" }
      - { series: 'ankylo_link_state{link="b",state="down"}', values: "0x30" }
      - { series: 'ankylo_link_state{link="b",state="running"}', values: "1x30" }
      - { series: 'ankylo_link_lag_seconds{link="b"}', values: "90x30" }
    promql_expr_test:
      - expr: sum by (alertname, instance, member, group, target, link, thread) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { value: 1, labels: '{alertname="AnkyloNodeDown",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloMemberLost",member="a"}' }
          - { value: 1, labels: '{alertname="AnkyloMemberRelayed",member="a"}' }
          - { value: 1, labels: '{alertname="AnkyloDataFilesLost",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloDataDamaged",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloClockWrong",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloCommitTimeOffset",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloCertificateEnds",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloOverloaded",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloMemoryPressure",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloDiskSlow",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloThreadFull",instance="a",thread="main"}' }
          - { value: 1, labels: '{alertname="AnkyloLeaderChangesOften",group="a"}' }
          - { value: 1, labels: '{alertname="AnkyloRequestsFail",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloArchiveLate",target="a"}' }
          - { value: 1, labels: '{alertname="AnkyloBackupMissing",target="a"}' }
          - { value: 1, labels: '{alertname="AnkyloBackupMissing",target="daily"}' }
          - { value: 1, labels: '{alertname="AnkyloDrillFailed",target="a"}' }
          - { value: 1, labels: '{alertname="AnkyloLinkStopped",link="a"}' }
          - { value: 1, labels: '{alertname="AnkyloLinkLate",link="b"}' }
  # Background work. In each pair, `a` needs attention and `b` does not.
  - interval: 1m
    input_series:
      - series: 'ankylo_job_failing{instance="a",kind="flush"}'
        values: "1x30"
      - series: 'ankylo_job_failing{instance="b",kind="flush"}'
        values: "1x20 0x9"
      - series: 'ankylo_job_stalled{instance="a",kind="full_backup"}'
        values: "1x30"
      - series: 'ankylo_job_stalled{instance="b",kind="full_backup"}'
        values: "0x30"
      - series: 'ankylo_job_failing{instance="a",kind="standby_replay"}'
        values: "1x30"
      - series: 'ankylo_job_stalled{instance="c",kind="standby_replay"}'
        values: "1x30"
      - series: 'ankylo_job_failing{instance="a",kind="replica_consistency"}'
        values: "1x30"
      - series: 'ankylo_comparison_differences_total{instance="b"}'
        values: "0x30"
      - series: 'ankylo_comparison_differences_total{instance="c"}'
        values: "0x9 1x20"
      - series: 'ankylo_standby_excess_lag_seconds{instance="a"}'
        values: "0+60x30"
      - series: 'ankylo_standby_excess_lag_seconds{instance="b"}'
        values: "65x30"
      - series: 'ankylo_split_brain{instance="a"}'
        values: "0x29 1"
      - series: 'ankylo_split_brain{instance="b"}'
        values: "1x29 0"
      - series: 'ankylo_fenced{instance="a"}'
        values: "0x29 1"
      - series: 'ankylo_fenced{instance="b"}'
        values: "1x29 0"
      - series: 'ankylo_switchover_unfinished{instance="a"}'
        values: "1x30"
      - series: 'ankylo_switchover_unfinished{instance="b"}'
        values: "0x29 1"
      - series: 'ankylo_standby_lag_seconds{instance="b"}'
        values: "3665x30"
      - series: 'ankylo_replica_lag_seconds{instance="a"}'
        values: "30x30"
      - series: 'ankylo_replica_lag_seconds{instance="b"}'
        values: "0x29 30"
      - series: 'ankylo_member_lag_entries{instance="a",member="a"}'
        values: "5000x30"
      - series: 'ankylo_member_lag_entries{instance="a",member="b"}'
        values: "20x30"
      - series: 'ankylo_quotas_exceeded{instance="a"}'
        values: "1x30"
      - series: 'ankylo_quota_used_ratio_max{instance="a"}'
        values: "1.2x30"
      - series: 'ankylo_quotas_exceeded{instance="b"}'
        values: "0x30"
      - series: 'ankylo_quota_used_ratio_max{instance="b"}'
        values: "0.5x30"
      - series: 'ankylo_quotas_exceeded{instance="c"}'
        values: "0x30"
      - series: 'ankylo_quota_used_ratio_max{instance="c"}'
        values: "0.95x30"
      - series: 'ankylo_link_differing_keys{instance="a",link="a"}'
        values: "2x30"
      - series: 'ankylo_link_differing_keys{instance="a",link="b"}'
        values: "0x30"
    promql_expr_test:
      - expr: sum by (alertname, instance, kind, member, link) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { value: 1, labels: '{alertname="AnkyloJobFailing",instance="a",kind="flush"}' }
          - { value: 1, labels: '{alertname="AnkyloJobStalled",instance="a",kind="full_backup"}' }
          - { value: 1, labels: '{alertname="AnkyloStandbyStalled",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloStandbyStalled",instance="c"}' }
          - { value: 1, labels: '{alertname="AnkyloReplicasDiffer",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloReplicasDiffer",instance="c"}' }
          - { value: 1, labels: '{alertname="AnkyloStandbyLate",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloSwitchoverUnfinished",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloSplitBrain",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloFenced",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloReplicaLate",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloMemberBehind",member="a"}' }
          - { value: 1, labels: '{alertname="AnkyloQuotaExceeded",instance="a"}' }
          - { value: 1, labels: '{alertname="AnkyloQuotaAlmostUsed",instance="c"}' }
          - { value: 1, labels: '{alertname="AnkyloLinkDiffers",link="a"}' }
  # Queues, which several nodes report.
  - interval: 1m
    input_series:
      - series: 'ankylo_queue_dead_jobs{instance="a",queue="pay"}'
        values: "2x30"
      - series: 'ankylo_queue_dead_jobs{instance="b",queue="pay"}'
        values: "2x30"
      - series: 'ankylo_queue_dead_jobs{instance="a",queue="mail"}'
        values: "0x30"
      - series: 'ankylo_queue_refused_jobs{instance="a",queue="pay"}'
        values: "1x30"
      - series: 'ankylo_queue_refused_jobs{instance="a",queue="mail"}'
        values: "0x20 5x10"
      - series: 'ankylo_queue_oldest_age_seconds{instance="a",queue="pay"}'
        values: "5x30"
      - series: 'ankylo_queue_oldest_age_seconds{instance="a",queue="mail"}'
        values: "1000x30"
    promql_expr_test:
      - expr: sum by (alertname, queue) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { value: 1, labels: '{alertname="AnkyloQueueHasDeadJobs",queue="pay"}' }
          - { value: 1, labels: '{alertname="AnkyloQueueHasRefusedJobs",queue="pay"}' }
          - { value: 1, labels: '{alertname="AnkyloQueueLate",queue="mail"}' }
  # A pod that is not ready, while no client request fails.
  - interval: 1m
    input_series:
      - series: 'ankylo_http_requests_total{instance="a",class="5xx",operation="getReplicasReady"}'
        values: "0+30x30"
      - series: 'ankylo_http_requests_total{instance="a",class="5xx",operation="etcdHealth"}'
        values: "0+30x30"
      - series: 'ankylo_http_requests_total{instance="a",class="2xx",operation="getKey"}'
        values: "0+60x30"
    alert_rule_test:
      - { eval_time: 30m, alertname: AnkyloRequestsFail, exp_alerts: [] }
  - interval: 1m
    input_series:
      - { series: 'ankylo_health{instance="a",state="unknown"}', values: "1x40" }
      - { series: 'ankylo_health{instance="b",state="unknown"}', values: "1x20 0x20" }
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { value: 1, labels: '{alertname="AnkyloHealthUnknown",instance="a"}' }
