# Alerts for a cluster. `runbook` names the page that says what to do, from the root of the repository.
# Those with `severity: page` want somebody now, the others on the next working day.
groups:
  - name: ankylo
    rules:
      - alert: AnkyloNodeDown
        expr: up{job="ankylo"} == 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: docs/runbooks/replace_a_node.md

      - alert: AnkyloMemberLost
        expr: min by (member) (ankylo_member_alive) == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.member }} is cut off from another member"
          runbook: docs/runbooks/replace_a_node.md

      - alert: AnkyloNoLeader
        expr: min by (instance) (ankylo_raft_leader_known) == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} knows no leader: it cannot write, nor read what is newest"
          runbook: docs/runbooks/lost_quorum.md

      - alert: AnkyloDataDamaged
        expr: ankylo_data_damaged == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Data of {{ $labels.instance }} is damaged, and no other member has repaired it"
          runbook: docs/runbooks/replace_a_node.md#damaged-data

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
        expr: ankylo_watermark_age_seconds > 3600 unless on (instance) ankylo_watermark_holder{kind="retention"} == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Something keeps old versions on {{ $labels.instance }} for {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/disk_full.md#old-versions

      - alert: AnkyloClockWrong
        expr: abs(ankylo_clock_offset_seconds) > 0.25
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} s away from the others"
          runbook: docs/runbooks/wrong_clock.md

      - alert: AnkyloCertificateEnds
        expr: ankylo_certificate_end_time - time() < 14 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/certificates.md#renew

      - alert: AnkyloDiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(ankylo_disk_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "One sync in a hundred takes {{ $value }} s on {{ $labels.instance }}"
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
        expr: rate(ankylo_thread_cpu_seconds_total[5m]) > 0.8
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "The thread {{ $labels.thread }} of {{ $labels.instance }} is full"
          runbook: docs/runbooks/slow_node.md

      - alert: AnkyloLeaderChangesOften
        expr: max by (group) (changes(ankylo_raft_term[15m])) > 5
        labels: { severity: ticket }
        annotations:
          summary: "Another leader {{ $value }} times in 15 minutes"
          runbook: docs/runbooks/slow_node.md

      - alert: AnkyloRequestsFail
        # Load balancers ask all nodes for the leader, and 503 is the answer of the others.
        expr: |
          sum by (instance) (rate(ankylo_http_requests_total{class="5xx", operation!~"getLeader|getReplica|getReady"}[5m]))
            > 0.01 * sum by (instance) (rate(ankylo_http_requests_total[5m]))
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "More than one request in a hundred fails on {{ $labels.instance }}"
          runbook: docs/runbooks/slow_node.md

  # Only the node that works for an archive has its metrics. Without an archive these are silent.
  - name: ankylo_archive
    rules:
      - alert: AnkyloArchiveLate
        expr: max by (target) (ankylo_archive_rpo_seconds) > 120
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "If the cluster were lost now, {{ $value | humanizeDuration }} of writes would be gone"
          runbook: docs/runbooks/restore.md#the-archive-is-late

      - alert: AnkyloArchiveNotProtected
        expr: |
          max by (target) (max_over_time(ankylo_archive_protected[7d]))
            unless max by (target) (ankylo_archive_protected) == 1
        for: 1h
        labels: { severity: page }
        annotations:
          summary: "The cluster cannot be restored from {{ $labels.target }}, or no node works for it"
          runbook: docs/runbooks/restore.md#the-archive-is-late

      # By default there is one on Sundays.
      - alert: AnkyloBackupMissing
        expr: time() - max by (target) (ankylo_archive_last_full_time) > 8 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "The last full backup in {{ $labels.target }} is {{ $value | humanizeDuration }} old"
          runbook: docs/runbooks/restore.md#the-archive-is-late

      - alert: AnkyloDrillFailed
        expr: max by (target) (ankylo_archive_drill_failed) == 1
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.target }} would not bring back what the cluster has"
          runbook: docs/runbooks/restore.md#a-drill-failed

  # Every node has the metrics of all links. Without a link these are silent.
  - name: links
    rules:
      - alert: AnkyloLinkStopped
        expr: max by (link) (ankylo_link_state{state=~"down|refused|paused"}) == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Nothing travels to or from {{ $labels.link }}"
          runbook: docs/runbooks/links.md

      - alert: AnkyloLinkLate
        expr: |
          max by (link) (ankylo_link_lag_seconds) > 60
            and max by (link) (ankylo_link_state{state="running"}) == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.link }} lacks the writes of {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/links.md
